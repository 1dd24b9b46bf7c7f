# HTTPS, TLS passthrough and TLS termination share a port. A listener without a certificate refuses its clients.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: https, protocol: HTTPS, port: 443, hostname: www.example.com, tls: {certificateRefs: [{name: site}, {name: second}, {name: site}]}}
  - {name: passthrough, protocol: TLS, port: 443, hostname: "*.db.example.com", tls: {mode: Passthrough}}
  - {name: terminate, protocol: TLS, port: 443, hostname: mq.example.com, tls: {mode: Terminate, certificateRefs: [{name: unissued}, {name: site}]}}
  - {name: unissued, protocol: HTTPS, port: 443, hostname: new.example.com, tls: {certificateRefs: [{name: unissued}]}}
  - {name: malformed, protocol: HTTPS, port: 443, hostname: bad.example.com, tls: {certificateRefs: [{name: malformed}]}}
---
apiVersion: v1
kind: Secret
metadata: {name: site, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: second, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: malformed, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: text, tls.key: text}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: db, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 5432}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: TLSRoute
metadata: {name: db, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  hostnames: [eu.db.example.com, mq.example.com]
  rules: [{backendRefs: [{name: db, port: 5432}]}]
