# Each listener has its own TLS options, and refuses its clients if they are invalid. A policy turns on compression.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80}]}
---
apiVersion: v1
kind: Secret
metadata: {name: site, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  listeners:
  - name: modern
    protocol: HTTPS
    port: 443
    hostname: modern.example.com
    tls: {certificateRefs: [{name: site}], options: {fairlead.dev/min-version: "1.3", fairlead.dev/curves: "X25519, P-384"}}
  - name: legacy
    protocol: HTTPS
    port: 443
    hostname: legacy.example.com
    tls: {certificateRefs: [{name: site}], options: {fairlead.dev/min-version: "1.0"}}
  - name: invalid
    protocol: HTTPS
    port: 443
    hostname: invalid.example.com
    tls: {certificateRefs: [{name: site}], options: {fairlead.dev/cipher-suites: RC4-MD5}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: web, namespace: shop}
spec:
  parentRefs: [{name: edge}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
---
apiVersion: gateway.fairlead.dev/v1alpha1
kind: RoutePolicy
metadata: {name: edge, namespace: shop}
spec:
  targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: edge, sectionName: modern}]
  compression: {encodings: [gzip, br, zstd]}
