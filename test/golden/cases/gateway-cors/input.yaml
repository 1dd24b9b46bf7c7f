# A wildcard in an origin stands for any number of labels, and the proxy answers all preflight requests.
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
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: cors, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  rules:
  - matches: [{path: {value: /account}}]
    filters:
    - type: CORS
      cors:
        allowOrigins: ["https://www.example.com", "https://*.example.org"]
        allowMethods: [GET, PUT]
        allowHeaders: [Authorization, X-Token]
        exposeHeaders: [X-Request-Id]
        allowCredentials: true
        maxAge: 600
    backendRefs: [{name: web, port: 80}]
  - filters: [{type: CORS, cors: {allowOrigins: ["*"], allowMethods: ["*"], maxAge: 5}}]
    backendRefs: [{name: web, port: 80}]
