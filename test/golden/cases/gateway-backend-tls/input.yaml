# A policy for a port wins against one for the Service, and then the oldest wins. An invalid policy stops the traffic.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  tls: {backend: {clientCertificateRef: {name: client}}}
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  - {name: tcp, protocol: TCP, port: 5000}
---
apiVersion: v1
kind: Secret
metadata: {name: client, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ca, namespace: shop}
data: {ca.crt: $(ca)}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: https, port: 443}, {name: admin, port: 8444}]}
---
apiVersion: v1
kind: Service
metadata: {name: no-ca, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 445}]}
---
apiVersion: v1
kind: Service
metadata: {name: system-ca, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{port: 446}]}
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: service, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: web}]
  validation:
    hostname: web.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: port, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: web, sectionName: admin}]
  validation:
    hostname: admin.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
    subjectAltNames: [{type: Hostname, hostname: a.example.com}, {type: URI, uri: "spiffe://example.com/admin"}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: newer, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: web}]
  validation:
    hostname: other.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: no-port, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: web, sectionName: absent}]
  validation:
    hostname: web.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: no-ca, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: no-ca}]
  validation:
    hostname: web.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: absent}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: system-ca, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: system-ca}]
  validation:
    hostname: web.example.com
    wellKnownCACertificates: System
---
apiVersion: gateway.networking.k8s.io/v1
kind: BackendTLSPolicy
metadata: {name: unused, namespace: shop}
spec:
  targetRefs: [{group: "", kind: Service, name: unused}]
  validation:
    hostname: web.example.com
    caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  rules:
  - {matches: [{path: {value: /}}], backendRefs: [{name: web, port: 443}]}
  - {matches: [{path: {value: /admin}}], backendRefs: [{name: web, port: 8444}]}
  - {matches: [{path: {value: /no-ca}}], backendRefs: [{name: no-ca, port: 445}]}
  - {matches: [{path: {value: /system-ca}}], backendRefs: [{name: system-ca, port: 446}]}
---
# Policies do not apply to TCPRoutes.
apiVersion: gateway.networking.k8s.io/v1
kind: TCPRoute
metadata: {name: tcp, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  rules: [{backendRefs: [{name: no-ca, port: 445}]}]
