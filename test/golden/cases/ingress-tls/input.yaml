# An exact entry in spec.tls wins against a wildcard, and that against an entry without hosts.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Secret
metadata: {name: exact, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: wildcard, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: v1
kind: Secret
metadata: {name: others, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop, namespace: shop}
spec:
  tls:
  - {secretName: others}
  - {secretName: wildcard, hosts: ["*.example.com"]}
  - {secretName: exact, hosts: ["shop.example.com"]}
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: /.well-known/acme-challenge/token, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
  - host: blog.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
  - host: a.b.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: no-redirect
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/ssl-redirect: "false"
spec:
  tls:
  - {secretName: wildcard, hosts: ["plain.example.com"]}
  rules:
  - host: plain.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: forced-redirect
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/force-ssl-redirect: "true"
spec:
  rules:
  - host: forced.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
# Connections for this wildcard must not carry requests for the hosts above.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: wildcard, namespace: shop}
spec:
  tls:
  - {secretName: wildcard, hosts: ["*.example.com"]}
  rules:
  - host: "*.example.com"
    http:
      paths:
      - {path: /preview, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
