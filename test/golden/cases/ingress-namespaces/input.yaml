# The namespace "rival" cannot take or close the hosts of "shop". Its wildcard and its rule without a host
# do not reach them. The namespace "docs" has consent for one host.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: rival}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30081}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: docs}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30082}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site
  namespace: shop
  annotations:
    fairlead.dev/sharing-namespaces: docs
spec:
  rules:
  - host: site.example.com
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: blog, namespace: shop}
spec:
  rules:
  - host: blog.example.com
    http:
      paths:
      - {path: "/api", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: docs, namespace: docs}
spec:
  rules:
  - host: site.example.com
    http:
      paths:
      - {path: "/docs", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: take
  namespace: rival
  annotations:
    nginx.ingress.kubernetes.io/use-regex: "true"
spec:
  rules:
  - host: site.example.com
    http:
      paths:
      - {path: "/.*", pathType: ImplementationSpecific, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: close
  namespace: rival
  annotations:
    nginx.ingress.kubernetes.io/use-regex: "true"
    nginx.ingress.kubernetes.io/allowlist-source-range: 192.0.2.0/24
spec:
  rules:
  - host: site.example.com
    http:
      paths:
      - {path: "/(?!z)", pathType: ImplementationSpecific, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hostless, namespace: rival}
spec:
  rules:
  - http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: wildcard, namespace: rival}
spec:
  rules:
  - host: "*.example.com"
    http:
      paths:
      - {path: "/", pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
