# Matches of all kinds, weights, timeouts, and the three ways to reach a backend.
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: public}
spec:
  controllerName: fairlead.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: public
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
# This Service needs a companion with a node port.
apiVersion: v1
kind: Service
metadata: {name: cluster-ip, namespace: shop}
spec: {selector: {app: api}, ports: [{port: 8081, appProtocol: kubernetes.io/h2c}]}
---
apiVersion: v1
kind: Service
metadata: {name: pods, namespace: shop, annotations: {fairlead.dev/target-type: Pod}}
spec: {selector: {app: pods}, ipFamilies: [IPv4], ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: pods-1, namespace: shop, labels: {kubernetes.io/service-name: pods}}
addressType: IPv4
ports: [{name: http, port: 8080, protocol: TCP}]
endpoints: [{addresses: [10.244.0.5], conditions: {ready: true}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: shop, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [shop.example.com]
  rules:
  - matches:
    - path: {type: Exact, value: /cart}
      method: POST
    - path: {type: RegularExpression, value: "/items/[0-9]+"}
    backendRefs: [{name: cluster-ip, port: 8081}]
    timeouts: {request: 10s, backendRequest: 2s}
  - matches:
    - path: {type: PathPrefix, value: /search}
      # Only the first match for a header counts.
      headers: [{name: Version, value: "2"}, {name: version, value: "3"}, {type: RegularExpression, name: User-Agent, value: ".*Mobile.*"}]
      queryParams: [{name: lang, value: en}, {type: RegularExpression, name: page, value: "[0-9]+"}]
    backendRefs: [{name: pods, port: 80}]
    timeouts: {request: 0s}
  - backendRefs: [{name: web, port: 80, weight: 9}, {name: pods, port: 80}, {name: cluster-ip, port: 8081, weight: 0}]
