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
    fairlead.dev/origin-uid: uid-2
  name: edge-bowh3y5iwy
  namespace: prod
spec:
  className: default
  listeners:
  - port: 80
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
    fairlead.dev/origin-uid: uid-4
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
  precedence: 2000-01-01T00:00:02Z/shop/web
  virtualHosts:
  - listener:
      port: 80
    rules:
    - backend: shop/web:80
      clientLimits:
        concurrentRequests: 4
        requestsPerSecond: 10
      deniedSourceRanges:
      - 198.51.100.7/32
      maxBodyBytes: 1048576
      path:
        type: Prefix
        value: /api
      sourceRanges:
      - 198.51.100.0/25
    - maxBodyBytes: 1048576
      path:
        type: Prefix
        value: /admin
      sourceRanges:
      - 198.51.100.0/24
      split:
      - weight: 1
    - backend: shop/web:80
      maxBodyBytes: 1048576
      path:
        type: Prefix
        value: /
      sourceRanges:
      - 198.51.100.0/24
    wildcardDepth: AnyLabels
