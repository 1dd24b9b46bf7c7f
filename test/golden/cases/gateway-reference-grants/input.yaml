# A reference to another namespace needs a grant for its kind, its namespace and its target.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: granted, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: shared, namespace: vault}]}, allowedRoutes: {namespaces: {from: All}}}
  - {name: denied, protocol: HTTPS, port: 8443, tls: {certificateRefs: [{name: private, namespace: vault}]}}
---
apiVersion: v1
kind: Secret
metadata: {name: shared, namespace: vault}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: private, namespace: vault}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: backends}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: certificates, namespace: vault}
spec:
  from: [{group: gateway.networking.k8s.io, kind: Gateway, namespace: shop}]
  to: [{group: "", kind: Secret, name: shared}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: services, namespace: backends}
spec:
  from: [{group: gateway.networking.k8s.io, kind: HTTPRoute, namespace: shop}]
  to: [{group: "", kind: Service}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: ReferenceGrant
metadata: {name: other-target, namespace: backends}
spec:
  from: [{group: gateway.networking.k8s.io, kind: GRPCRoute, namespace: shop}]
  to: [{group: "", kind: Secret}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: granted, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: shop}]
  hostnames: [granted.example.com]
  rules: [{backendRefs: [{name: web, namespace: backends, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: GRPCRoute
metadata: {name: other-kind, namespace: shop}
spec:
  parentRefs: [{name: edge, namespace: shop}]
  hostnames: [other-kind.example.com]
  rules: [{backendRefs: [{name: web, namespace: backends, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: other-namespace, namespace: blog}
spec:
  parentRefs: [{name: edge, namespace: shop}]
  hostnames: [other-namespace.example.com]
  rules: [{backendRefs: [{name: web, namespace: backends, port: 80}]}]
