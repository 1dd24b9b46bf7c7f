apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Ingresses/default
  name: ingress-default
  namespace: prod
spec:
  className: default
  ipFamilyPolicy: PreferDualStack
  ports:
  - mode: HTTP
    name: http
    port: 80
    protocol: TCP
  - mode: HTTPS
    name: https
    port: 443
    protocol: TCP
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/api
    fairlead.dev/origin-uid: uid-shop-api
  name: api-on5ebopynp
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  clientAuth:
    caBundle: |
      -----BEGIN CERTIFICATE-----
      MIIBbjCCARWgAwIBAgIUQYdNNZZHTTIQ1yJDbiF/cQYflUUwCgYIKoZIzj0EAwIw
      DTELMAkGA1UEAwwCY2EwHhcNMjYxMjI4MDQxMjA4WhcNMjcwMTI3MDQxMjA4WjAN
      MQswCQYDVQQDDAJjYTBZMBMGByqGSM49AgEGCCqGSM49AwEHA0IABCFfDHgjPBMU
      l2NBqWE5P5FBejbj7b1uAX1YL+g2REKx9lYWnMqPXsjSgZGBcJppHRJJ3qg+Epin
      P9F7YJ5i4/ujUzBRMB0GA1UdDgQWBBT0cG9m/MA5DpdixS5NQzUDNoXsxzAfBgNV
      HSMEGDAWgBT0cG9m/MA5DpdixS5NQzUDNoXsxzAPBgNVHRMBAf8EBTADAQH/MAoG
      CCqGSM49BAMCA0cAMEQCIEVqjyooRv2Y/93LH0KwSfiCgX15mwRN7d+m9TeoCzlH
      AiBXZsb84FBWCawecuH9rmndIWsRqGYSGA1rDgUy5XqTmA==
      -----END CERTIFICATE-----
    errorURL: https://example.com/a%20b
    forwardCertificate: true
    maxIntermediates: 1
    mode: Required
    subject: .*(?:CN=(ann|bob)).*
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:03Z/shop/api
  virtualHosts:
  - certificate: server-cqmrxeygf6tkic7a7jij5kjcu6
    hostnames:
    - partners.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      clientAuth: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /api
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/docs
    fairlead.dev/origin-uid: uid-shop-docs
  name: docs-ndzasnwqyd
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:04Z/shop/docs
  virtualHosts:
  - certificate: server-cqmrxeygf6tkic7a7jij5kjcu6
    hostnames:
    - partners.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /docs
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/missing
    fairlead.dev/origin-uid: uid-shop-missing
  name: missing-s6o24j2vv6
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:06Z/shop/missing
  virtualHosts:
  - certificate: server-cqmrxeygf6tkic7a7jij5kjcu6
    hostnames:
    - closed.example.com
    owner: shop
    rejected: true
    rules:
    - bufferBody: true
      clientAuth: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /api
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/neighbor
    fairlead.dev/origin-uid: uid-shop-neighbor
  name: neighbor-uy4osxbar7
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:07Z/shop/neighbor
  virtualHosts:
  - certificate: server-cqmrxeygf6tkic7a7jij5kjcu6
    hostnames:
    - closed.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /docs
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/solver
    fairlead.dev/origin-uid: uid-shop-solver
  name: solver-dhx4tdotd5
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:05Z/shop/solver
  virtualHosts:
  - certificate: server-cqmrxeygf6tkic7a7jij5kjcu6
    hostnames:
    - partners.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Literal
        type: Prefix
        value: /.well-known/acme-challenge/token
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: Secret/shop/server
  name: server-cqmrxeygf6tkic7a7jij5kjcu6
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
