# A route serves the intersection of its hostnames with those of each listener.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: any, protocol: HTTP, port: 80}
  - {name: wildcard, protocol: HTTP, port: 80, hostname: "*.example.com"}
  - {name: exact, protocol: HTTP, port: 80, hostname: www.example.com}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
# The wildcard covers several labels, but not the domain itself.
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: deep, namespace: shop}
spec:
  parentRefs: [{name: edge, sectionName: wildcard}]
  hostnames: [a.b.example.com, "*.eu.example.com", example.com, example.org]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: wide, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: ["*.com"]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: inherits, namespace: shop}
spec:
  parentRefs: [{name: edge, sectionName: exact}, {name: edge, sectionName: any}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: disjoint, namespace: shop}
spec:
  parentRefs: [{name: edge, sectionName: exact}, {name: edge, sectionName: absent}, {name: edge, port: 81}]
  hostnames: [api.example.com]
  rules: [{backendRefs: [{name: web, port: 80}]}]
