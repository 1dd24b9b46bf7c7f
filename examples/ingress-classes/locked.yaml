# An IngressClass whose login, allow list and TLS version no Ingress can weaken, for two namespaces.
# docs/guides/ingress-classes.md explains the prerequisites.
apiVersion: ingress.fairlead.dev/v1alpha1
kind: IngressClassParameters
metadata:
  name: staff
spec:
  namespaces: [payroll, wiki]
  locks: [Authenticator, AllowList, MinTLSVersion]
  tls: {minVersion: "1.3"}
  noAuthPaths: [/health]
  defaultAnnotations:
    nginx.ingress.kubernetes.io/auth-url: http://oauth2-proxy.auth.svc.cluster.local:4180/oauth2/auth
    nginx.ingress.kubernetes.io/auth-signin: https://login.example.com/oauth2/start
    nginx.ingress.kubernetes.io/auth-response-headers: X-Auth-Request-User
    nginx.ingress.kubernetes.io/allowlist-source-range: 10.0.0.0/8
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata:
  name: staff
spec:
  controller: fairlead.dev/ingress
  parameters:
    apiGroup: ingress.fairlead.dev
    kind: IngressClassParameters
    name: staff
