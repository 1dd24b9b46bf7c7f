# The Gateway wins against its ListenerSets, and an older set against a newer one.
---
apiVersion: v1
kind: Namespace
metadata: {name: team, labels: {edge: "true"}}
---
apiVersion: v1
kind: Namespace
metadata: {name: stranger}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  allowedListeners: {namespaces: {from: Selector, selector: {matchLabels: {edge: "true"}}}}
  listeners:
  - {name: http, protocol: HTTP, port: 80, hostname: www.example.com}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: older, namespace: team}
spec:
  parentRef: {name: edge, namespace: shop}
  listeners:
  - {name: team, protocol: HTTPS, port: 443, hostname: team.example.com, tls: {certificateRefs: [{name: team}]}}
  - {name: taken, protocol: HTTP, port: 80, hostname: www.example.com}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: newer, namespace: team}
spec:
  parentRef: {name: edge, namespace: shop}
  listeners: [{name: tcp, protocol: TCP, port: 443}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: not-allowed, namespace: stranger}
spec:
  parentRef: {name: edge, namespace: shop}
  listeners: [{name: http, protocol: HTTP, port: 81}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: no-sets, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: ListenerSet
metadata: {name: uninvited, namespace: shop}
spec:
  parentRef: {name: no-sets}
  listeners: [{name: http, protocol: HTTP, port: 81}]
---
apiVersion: v1
kind: Secret
metadata: {name: team, namespace: team}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: team}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: team}
spec:
  parentRefs: [{kind: ListenerSet, name: older}, {name: edge, namespace: shop}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
