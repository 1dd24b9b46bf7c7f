apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-2
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  ports:
  - mode: HTTPS
    name: tcp-443
    port: 443
    protocol: TCP
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/multi-cluster: ""
    fairlead.dev/origin: TLSRoute/shop/db
    fairlead.dev/origin-uid: uid-9
  name: db-yam423kuax
  namespace: prod
spec:
  backends:
  - name: shop/db:5432
    nodePort: true
    port: 30432
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:07Z/shop/db
  virtualHosts:
  - hostnames:
    - eu.db.example.com
    listener:
      hostname: '*.db.example.com'
      port: 443
    passthrough:
    - backend: shop/db:5432
      weight: 1
    wildcardDepth: AnyLabels
  - hostnames:
    - mq.example.com
    listener:
      hostname: mq.example.com
      port: 443
    passthrough:
    - backend: shop/db:5432
      weight: 1
    wildcardDepth: AnyLabels
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-2
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  listeners:
  - certificates:
    - site-ocg7zh6ojbexe3pr5wwnqncopx
    - second-cj2peb2rpjrs7t64ekuua2vrhv
    hostname: www.example.com
    port: 443
  - hostname: '*.db.example.com'
    passthrough: true
    port: 443
  - certificates:
    - site-ocg7zh6ojbexe3pr5wwnqncopx
    hostname: mq.example.com
    passthrough: true
    port: 443
  - hostname: new.example.com
    port: 443
  - hostname: bad.example.com
    port: 443
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:00Z/shop/edge
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/multi-cluster: ""
    fairlead.dev/origin: HTTPRoute/shop/web
    fairlead.dev/origin-uid: uid-8
  name: web-ljg37vwo3m
  namespace: prod
spec:
  backends:
  - name: shop/web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:06Z/shop/web
  virtualHosts:
  - hostnames:
    - www.example.com
    listener:
      hostname: www.example.com
      port: 443
    rules:
    - backend: shop/web:80
      path:
        type: Prefix
        value: /
    wildcardDepth: AnyLabels
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: GatewaySecret/shop/second
  name: second-cj2peb2rpjrs7t64ekuua2vrhv
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: GatewaySecret/shop/site
  name: site-ocg7zh6ojbexe3pr5wwnqncopx
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
