# The objects of TestExternalDNS.
apiVersion: v1
kind: Service
metadata:
  name: direct
  annotations:
    external-dns.kubernetes.io/hostname: direct.example.com
spec:
  type: LoadBalancer
  selector: {app: web}
  ports: [{port: 20001, targetPort: http}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
spec:
  ingressClassName: fairlead
  rules:
  - host: shop.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: rejected
  annotations:
    nginx.ingress.kubernetes.io/configuration-snippet: access_by_lua_file /etc/nginx/check.lua;
spec:
  ingressClassName: fairlead
  rules:
  - host: rejected.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: outlet}
spec:
  gatewayClassName: fairlead
  listeners: [{name: http, protocol: HTTP, port: 80}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: outlet}
spec:
  parentRefs: [{name: outlet}]
  hostnames: [outlet.example.com]
  rules:
  - backendRefs: [{name: shop, port: 80}]
