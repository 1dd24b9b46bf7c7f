# A host with its own ciphers gets its own connections, and keywords cause a warning. Snippets turn on compression.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Secret
metadata: {name: site, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: $(privateKey)}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: names
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/ssl-ciphers: "ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-RSA-AES256-GCM-SHA384:DHE-RSA-AES256-SHA:!aNULL"
    nginx.ingress.kubernetes.io/configuration-snippet: brotli on;
spec:
  tls: [{hosts: [names.example.com], secretName: site}]
  rules:
  - host: names.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: keywords
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/ssl-ciphers: "HIGH:!aNULL"
    nginx.ingress.kubernetes.io/configuration-snippet: gzip on;
spec:
  tls: [{hosts: [keywords.example.com], secretName: site}]
  rules:
  - host: keywords.example.com
    http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}
