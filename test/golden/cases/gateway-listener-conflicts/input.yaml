# Neither of two conflicting listeners is served. The others are not affected.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  - {name: twin-a, protocol: HTTP, port: 80, hostname: a.example.com}
  - {name: twin-b, protocol: HTTP, port: 80, hostname: a.example.com}
  - {name: mixed-http, protocol: HTTP, port: 8080}
  - {name: mixed-tcp, protocol: TCP, port: 8080}
  - {name: sctp, protocol: example.com/sctp, port: 9000}
  - {name: some-kinds, protocol: HTTP, port: 81, allowedRoutes: {kinds: [{kind: GRPCRoute}, {kind: TCPRoute}]}}
  - {name: no-kinds, protocol: HTTP, port: 82, allowedRoutes: {kinds: [{kind: TCPRoute}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: unusable, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: a, protocol: TCP, port: 80}
  - {name: b, protocol: TCP, port: 80}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{name: edge, port: 80}, {name: edge, sectionName: twin-a}, {name: edge, sectionName: some-kinds}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
