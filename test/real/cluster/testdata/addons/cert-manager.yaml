# The objects of TestCertManager. The password of alice is "secret".
apiVersion: v1
kind: Secret
metadata: {name: users}
stringData: {auth: "alice:$apr1$fairlead$t6vvlCQ7SxpycJ3UcbhX50"}
---
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: ingress}
spec:
  acme:
    server: https://127.0.0.1:14000/dir
    skipTLSVerify: true
    privateKeySecretRef: {name: ingress-account}
    solvers:
    - http01:
        ingress: {ingressClassName: fairlead}
---
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata: {name: gateway}
spec:
  acme:
    server: https://127.0.0.1:14000/dir
    skipTLSVerify: true
    privateKeySecretRef: {name: gateway-account}
    solvers:
    - http01:
        gatewayHTTPRoute:
          parentRefs: [{kind: Gateway, namespace: default, name: store}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: basic
  annotations:
    cert-manager.io/cluster-issuer: ingress
    nginx.ingress.kubernetes.io/force-ssl-redirect: "true"
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: users
spec:
  ingressClassName: fairlead
  tls: [{hosts: [basic.example.com], secretName: basic-tls}]
  rules:
  - host: basic.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: allowed
  annotations:
    cert-manager.io/cluster-issuer: ingress
    nginx.ingress.kubernetes.io/whitelist-source-range: 192.0.2.1/32 # The test sets the address of a node.
spec:
  ingressClassName: fairlead
  tls: [{hosts: [allowed.example.com], secretName: allowed-tls}]
  rules:
  - host: allowed.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: in-place
  annotations:
    cert-manager.io/cluster-issuer: ingress
    acme.cert-manager.io/http01-edit-in-place: "true"
    nginx.ingress.kubernetes.io/auth-type: basic
    nginx.ingress.kubernetes.io/auth-secret: users
spec:
  ingressClassName: fairlead
  tls: [{hosts: [in-place.example.com], secretName: in-place-tls}]
  rules:
  - host: in-place.example.com
    http:
      paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: store
  annotations:
    cert-manager.io/cluster-issuer: gateway
spec:
  gatewayClassName: fairlead
  listeners:
  - {name: http, protocol: HTTP, port: 80}
  - {name: https, protocol: HTTPS, port: 443, hostname: store.example.com, tls: {certificateRefs: [{name: store-tls}]}}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: store-redirect}
spec:
  parentRefs: [{name: store, sectionName: http}]
  hostnames: [store.example.com]
  rules:
  - filters: [{type: RequestRedirect, requestRedirect: {scheme: https, statusCode: 301}}]
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: {name: store}
spec:
  parentRefs: [{name: store, sectionName: https}]
  rules:
  - backendRefs: [{name: shop, port: 80}]
