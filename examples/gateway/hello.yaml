# A Gateway, and an Ingress with a password, for the Service of ../hello.yaml. The cluster needs Gateway API's
# CRDs, and must have joined with --ingress.
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata:
  name: fairlead
spec:
  controllerName: fairlead.dev/gateway
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: hello
  namespace: default
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: hello
  namespace: default
spec:
  parentRefs:
  - name: hello
  rules:
  - backendRefs:
    - {name: hello, port: 80}
---
# The user is "ann", and the password is "hello". For your own, use the output of "htpasswd -nB USER".
apiVersion: v1
kind: Secret
metadata:
  name: hello-users
  namespace: default
stringData:
  auth: ann:$apr1$eE2yOj0I$26KcXQd8.W3777pJFA0kT0
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: hello
  namespace: default
  annotations:
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: hello-users
spec:
  ingressClassName: fairlead
  rules:
  - host: hello.example.com
    http:
      paths:
      - path: /
        pathType: Prefix
        backend:
          service:
            name: hello
            port: {number: 80}
