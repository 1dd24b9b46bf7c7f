# A listener whose clients cannot be verified refuses them.
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: edge, namespace: shop}
spec:
  gatewayClassName: fairlead
  tls:
    frontend:
      default: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: ca}]}}
      perPort:
      - port: 8443
        tls: {validation: {mode: AllowInsecureFallback, caCertificateRefs: [{group: "", kind: Secret, name: site}, {group: "", kind: ConfigMap, name: ca}]}}
      - port: 8444
        tls: {}
      - port: 8445
        tls: {validation: {caCertificateRefs: [{group: "", kind: ConfigMap, name: malformed}, {group: "", kind: ConfigMap, name: ca, namespace: vault}]}}
  listeners:
  - {name: verified, protocol: HTTPS, port: 443, tls: {certificateRefs: [{name: site}]}}
  - {name: optional, protocol: HTTPS, port: 8443, tls: {certificateRefs: [{name: site}]}}
  - {name: public, protocol: HTTPS, port: 8444, tls: {certificateRefs: [{name: site}]}}
  - {name: no-ca, protocol: HTTPS, port: 8445, tls: {certificateRefs: [{name: site}]}}
---
apiVersion: v1
kind: Secret
metadata: {name: site, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ca, namespace: shop}
data: {ca.crt: $(ca)}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: malformed, namespace: shop}
data: {ca.crt: text}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: ca, namespace: vault}
data: {ca.crt: $(ca)}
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
  parentRefs: [{name: edge}]
  rules: [{backendRefs: [{name: web, port: 80}]}]
