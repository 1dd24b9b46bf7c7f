# The settings of a class apply to its Ingresses, but an ACME solver gets no default annotations.
---
apiVersion: ingress.fairlead.dev/v1alpha1
kind: IngressClassParameters
metadata: {name: office}
spec:
  defaultAnnotations:
    fairlead.dev/hsts: max-age=600
    nginx.ingress.kubernetes.io/force-ssl-redirect: "true"
    nginx.ingress.kubernetes.io/whitelist-source-range: 10.0.0.0/8
  noRedirectPaths: [/healthz]
  headers:
    request: {X-Site: office}
    response: {X-Frame-Options: DENY, X-Powered-By: ""}
  block:
    sourceRanges: [10.9.0.1]
    userAgents: [GPTBot, "~*GPTBot*", Scanner]
    referers: ["~^https?://spam[0-9]"]
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: office}
spec:
  controller: fairlead.dev/ingress
  parameters: {apiGroup: ingress.fairlead.dev, kind: IngressClassParameters, name: office, scope: Cluster}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: NodePort, selector: {app: backend}, ports: [{name: http, port: 80, nodePort: 30080}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: wiki
  namespace: shop
  annotations:
    nginx.ingress.kubernetes.io/configuration-snippet: 'more_set_headers "X-Frame-Options: SAMEORIGIN";'
spec:
  ingressClassName: office
  tls:
  - hosts: [wiki.example.com]
  rules:
  - host: wiki.example.com
    http:
      paths:
      - {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}
      - {path: /healthz, pathType: Exact, backend: {service: {name: web, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: solver, namespace: shop}
spec:
  ingressClassName: office
  rules:
  - host: wiki.example.com
    http:
      paths:
      - {path: /.well-known/acme-challenge/token, pathType: Exact, backend: {service: {name: web, port: {number: 80}}}}
