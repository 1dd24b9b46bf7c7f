# An Ingress whose restriction cannot be enforced answers with status 503.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: public
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/no-such-annotation: "1"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: allow-list
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/whitelist-source-range: "192.0.2.7, 10.1.2.3/8, 2001:db8::/32, 10.0.0.0/8"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /office, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: invalid-range
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/allowlist-source-range: "10.0.0.0/8,office"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /invalid, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: two-lists
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/allowlist-source-range: "10.0.0.0/8"
    nginx.ingress.kubernetes.io/whitelist-source-range: "10.0.0.0/16"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /two, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: unsupported
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/enable-modsecurity: "true"
    nginx.ingress.kubernetes.io/denylist-source-range: "10.0.0.0/8"
    nginx.ingress.kubernetes.io/server-snippet: "root /srv;"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /sso, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: rewrite-variable
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/rewrite-target: "/$host"
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /rewrite, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
