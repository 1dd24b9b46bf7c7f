# An unusable backend answers with status 503. Without a usable Secret, HTTP is not redirected.
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: external, namespace: shop}
spec: {type: ExternalName, externalName: absent.other.svc}
---
apiVersion: v1
kind: Service
metadata: {name: udp, namespace: shop}
spec: {type: NodePort, ports: [{port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: Secret
metadata: {name: broken, namespace: shop}
type: kubernetes.io/tls
stringData: {tls.crt: $(certificate), tls.key: garbage}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: backends, namespace: shop}
spec:
  rules:
  - host: shop.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: /missing, pathType: Prefix, backend: {service: {name: missing, port: {number: 80}}}}
      - {path: /port, pathType: Prefix, backend: {service: {name: web, port: {number: 81}}}}
      - {path: /udp, pathType: Prefix, backend: {service: {name: udp, port: {number: 53}}}}
      - {path: /external, pathType: Prefix, backend: {service: {name: external, port: {number: 80}}}}
      - {path: /bucket, pathType: Prefix, backend: {resource: {apiGroup: example.com, kind: Bucket, name: assets}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: secrets, namespace: shop}
spec:
  tls:
  - {secretName: missing, hosts: ["missing.example.com"]}
  - {secretName: broken, hosts: ["broken.example.com"]}
  rules:
  - host: missing.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
  - host: broken.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
