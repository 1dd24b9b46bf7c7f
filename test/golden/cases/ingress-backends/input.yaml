# Protocols, passthrough, companion Services and Pod targets. The annotation overrides appProtocol.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: api, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30081}]}
---
apiVersion: v1
kind: Service
metadata: {name: h2c, namespace: shop}
spec: {selector: {app: h2c}, ports: [{port: 8082, appProtocol: kubernetes.io/h2c}]}
---
apiVersion: v1
kind: Service
metadata: {name: pods, namespace: shop}
spec: {selector: {app: pods}, ports: [{name: http, port: 80, targetPort: 8080}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: pods, namespace: shop, labels: {kubernetes.io/service-name: pods}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints: [{addresses: [10.1.0.1]}, {addresses: [10.1.0.2]}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: app-protocol, namespace: shop}
spec:
  rules:
  - host: h2c.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: h2c, port: {number: 8082}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: grpcs
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: "grpcs"
spec:
  rules:
  - host: grpcs.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: h2c, port: {number: 8082}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: https
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: "HTTPS"
spec:
  rules:
  - host: https.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: pods
  namespace: shop
  annotations:
    fairlead.dev/target-type: "Pod"
spec:
  rules:
  - host: pods.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: pods, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: passthrough
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/ssl-passthrough: "true"
spec:
  rules:
  - host: passthrough.example.com
    http:
      paths:
      - {path: /api, pathType: Prefix, backend: {service: {name: api, port: {number: 80}}}}
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: passthrough-ranges
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/ssl-passthrough: "true"
    nginx.ingress.kubernetes.io/allowlist-source-range: "10.0.0.0/8"
spec:
  rules:
  - host: closed.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
