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
    fairlead.dev/origin: GRPCRoute/shop/rpc
    fairlead.dev/origin-uid: uid-4
  name: rpc-rtyg7xxmkn
  namespace: prod
spec:
  backends:
  - name: shop/rpc:9090
    nodePort: true
    port: 30090
    protocol: HTTP2
    selector:
      fairlead.dev/targets: nodes
  - name: shop/rpc:9443
    nodePort: true
    port: 30443
    protocol: HTTP2TLS
    selector:
      fairlead.dev/targets: nodes
  - name: unavailable
    port: 80
    selector:
      fairlead.dev/pods: none
  className: default
  loadBalancer: edge-bowh3y5iwy
  precedence: 2000-01-01T00:00:02Z/shop/rpc
  virtualHosts:
  - hostnames:
    - rpc.example.com
    listener:
      port: 80
    rules:
    - backend: shop/rpc:9090
      grpcWeb: true
      path:
        type: Exact
        value: /shop.Cart/Add
      requestHeaders:
        add:
        - name: via
          value: edge
    - backend: shop/rpc:9090
      grpcWeb: true
      headers:
      - name: version
        value: "2"
      path:
        type: Prefix
        value: /shop.Search
      requestHeaders:
        add:
        - name: via
          value: edge
    - backend: shop/rpc:9090
      grpcWeb: true
      path:
        type: RegularExpression
        value: /.+/Check
      requestHeaders:
        add:
        - name: via
          value: edge
    - backend: shop/rpc:9090
      grpcWeb: true
      path:
        type: RegularExpression
        value: /(?:shop\.v[0-9]\.Order)/(?:[^/]+)
      requestHeaders:
        add:
        - name: via
          value: edge
    - path:
        type: Prefix
        value: /shop.Gone
    - grpcWeb: true
      path:
        type: Prefix
        value: /shop.Half
      split:
      - backend: shop/rpc:9090
        weight: 1
      - backend: unavailable
        weight: 1
    - grpcWeb: true
      path:
        type: Prefix
        value: /
      split:
      - backend: shop/rpc:9090
        weight: 3
      - backend: shop/rpc:9443
        responseHeaders:
          remove:
          - server
        weight: 1
    wildcardDepth: AnyLabels
