apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-4
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  ports:
  - mode: HTTP
    name: tcp-80
    port: 80
    protocol: TCP
  - mode: HTTPS
    name: tcp-443
    port: 443
    protocol: TCP
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/no-sets
    fairlead.dev/origin-uid: uid-8
  name: no-sets-5lnjcsh37y
  namespace: prod
spec:
  className: default
  ports:
  - mode: HTTP
    name: tcp-80
    port: 80
    protocol: TCP
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-4
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  listeners:
  - hostname: www.example.com
    port: 80
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:02Z/shop/edge
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Gateway/shop/no-sets
    fairlead.dev/origin-uid: uid-8
  name: no-sets-5lnjcsh37y
  namespace: prod
spec:
  className: default
  listeners:
  - port: 80
  loadBalancer: no-sets-5lnjcsh37y
  precedence: 2000-01-01T00:00:06Z/shop/no-sets
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: ListenerSet/team/older
    fairlead.dev/origin-uid: uid-5
  name: older-cydstpi22y
  namespace: prod
spec:
  className: default
  listeners:
  - certificates:
    - team-l65caevx5fmidxbjaexb375tfh
    hostname: team.example.com
    port: 443
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:03Z/team/older
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/multi-cluster: ""
    fairlead.dev/origin: HTTPRoute/team/web
    fairlead.dev/origin-uid: uid-12
  name: web-prgatm7iq5
  namespace: prod
spec:
  backends:
  - name: team/web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:10Z/team/web
  virtualHosts:
  - hostnames:
    - team.example.com
    listener:
      hostname: team.example.com
      port: 443
    rules:
    - backend: team/web:80
      path:
        type: Prefix
        value: /
    wildcardDepth: AnyLabels
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: GatewaySecret/team/team
  name: team-l65caevx5fmidxbjaexb375tfh
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
