# Client certificates apply to all Ingresses of a host, except for HTTP-01 challenges. A missing Secret
# closes the host. The CA is fixed, because the name of a route table has its hash.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Secret
metadata: {name: server, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: clients, namespace: shop}
stringData:
  ca.crt: |
    -----BEGIN CERTIFICATE-----
    MIIBbjCCARWgAwIBAgIUQYdNNZZHTTIQ1yJDbiF/cQYflUUwCgYIKoZIzj0EAwIw
    DTELMAkGA1UEAwwCY2EwHhcNMjYxMjI4MDQxMjA4WhcNMjcwMTI3MDQxMjA4WjAN
    MQswCQYDVQQDDAJjYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABCFfDHgjPBMU
    l2NBqWE5P5FBejbj7b1uAX1YL+g2REKx9lYWnMqPXsjSgZGBcJppHRJJ3qg+Epin
    P9F7YJ5i4/ujUzBRMB0GA1UdDgQWBBT0cG9m/MA5DpdixS5NQzUDNoXsxzAfBgNV
    HSMEGDAWgBT0cG9m/MA5DpdixS5NQzUDNoXsxzAPBgNVHRMBAf8EBTADAQH/MAoG
    CCqGSM49BAMCA0cAMEQCIEVqjyooRv2Y/93LH0KwSfiCgX15mwRN7d+m9TeoCzlH
    AiBXZsb84FBWCawecuH9rmndIWsRqGYSGA1rDgUy5XqTmA==
    -----END CERTIFICATE-----
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: api
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-secret: shop/clients
    nginx.ingress.kubernetes.io/auth-tls-match-cn: CN=(ann|bob)
    nginx.ingress.kubernetes.io/auth-tls-error-page: https://example.com/a%20b
    nginx.ingress.kubernetes.io/auth-tls-pass-certificate-to-upstream: "true"
spec:
  tls: [{secretName: server, hosts: [partners.example.com]}]
  rules:
  - host: partners.example.com
    http:
      paths:
      - {path: /api, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: docs
  namespace: shop
spec:
  tls: [{secretName: server, hosts: [partners.example.com]}]
  rules:
  - host: partners.example.com
    http:
      paths:
      - {path: /docs, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: solver
  namespace: shop
spec:
  tls: [{secretName: server, hosts: [partners.example.com]}]
  rules:
  - host: partners.example.com
    http:
      paths:
      - {path: /.well-known/acme-challenge/token, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: missing
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/auth-tls-secret: shop/missing
spec:
  tls: [{secretName: server, hosts: [closed.example.com]}]
  rules:
  - host: closed.example.com
    http:
      paths:
      - {path: /api, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: neighbor
  namespace: shop
spec:
  tls: [{secretName: server, hosts: [closed.example.com]}]
  rules:
  - host: closed.example.com
    http:
      paths:
      - {path: /docs, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
