apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Gateway/shop/edge
    fairlead.dev/origin-uid: uid-3
  name: edge-bowh3y5iwy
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
    fairlead.dev/origin-uid: uid-3
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  listeners:
  - port: 80
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:01Z/shop/edge
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/multi-cluster: ""
    fairlead.dev/origin: HTTPRoute/shop/shop
    fairlead.dev/origin-uid: uid-8
  name: shop-hddikht5ig
  namespace: prod
spec:
  backends:
  - name: shop/cluster-ip:8081
    nodePort: true
    port: 30081
    protocol: HTTP2
    selector:
      fairlead.dev/targets: nodes
  - ipFamily: IPv4
    name: shop/pods:80
    port: 8080
    selector:
      fairlead.dev/pods: pods-pods-qmjldq3cwm
  - name: shop/web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:06Z/shop/shop
  virtualHosts:
  - hostnames:
    - shop.example.com
    listener:
      port: 80
    rules:
    - backend: shop/cluster-ip:8081
      method: POST
      path:
        type: Exact
        value: /cart
      timeout: 2s
    - backend: shop/cluster-ip:8081
      path:
        type: RegularExpression
        value: /items/[0-9]+
      timeout: 2s
    - backend: shop/pods:80
      headers:
      - name: Version
        value: "2"
      - name: User-Agent
        regularExpression: true
        value: .*Mobile.*
      path:
        type: Prefix
        value: /search
      queryParams:
      - name: lang
        value: en
      - name: page
        regularExpression: true
        value: '[0-9]+'
    - path:
        type: Prefix
        value: /
      split:
      - backend: shop/web:80
        weight: 9
      - backend: shop/pods:80
        weight: 1
    wildcardDepth: AnyLabels
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata:
  annotations:
    fairlead.dev/origin: GatewayService/shop/pods
  labels:
    fairlead.dev/pods: pods-pods-qmjldq3cwm
  name: pods-pods-qmjldq3cwm-0
  namespace: prod
spec:
  healthCheck:
    type: TCP
  targets:
  - addresses:
    - 10.244.0.5
    name: 10.244.0.5
    state: Serving
    uid: 10.244.0.5
