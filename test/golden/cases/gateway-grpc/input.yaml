# Method matches become paths, and backends use HTTP/2.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: v1
kind: Service
metadata: {name: rpc, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 9090}, {port: 9443, appProtocol: https}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: rpc, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [rpc.example.com]
  rules:
  - matches:
    - method: {service: shop.Cart, method: Add}
    - method: {service: shop.Search}
      headers: [{name: version, value: "2"}]
    - method: {method: Check}
    - method: {type: RegularExpression, service: '^shop\.v[0-9]\.Order$'}
    filters: [{type: RequestHeaderModifier, requestHeaderModifier: {add: [{name: via, value: edge}]}}]
    backendRefs: [{name: rpc, port: 9090}]
  # A missing backend answers UNAVAILABLE, which is status 503.
  - matches: [{method: {service: shop.Gone}}]
    backendRefs: [{name: gone, port: 9090}]
  # So does the share of a missing backend.
  - matches: [{method: {service: shop.Half}}]
    backendRefs: [{name: rpc, port: 9090}, {name: gone, port: 9090}]
  - backendRefs:
    - {name: rpc, port: 9090, weight: 3}
    - {name: rpc, port: 9443, filters: [{type: ResponseHeaderModifier, responseHeaderModifier: {remove: [server]}}]}
