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
    fairlead.dev/origin: Ingress/shop/forced-redirect
    fairlead.dev/origin-uid: uid-shop-forced-redirect
  name: forced-redirect-6r6qacuhpi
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
  precedence: 2000-01-01T00:00:06Z/shop/forced-redirect
  virtualHosts:
  - hostnames:
    - forced.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/no-redirect
    fairlead.dev/origin-uid: uid-shop-no-redirect
  name: no-redirect-zegmpzgvuv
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
  precedence: 2000-01-01T00:00:05Z/shop/no-redirect
  virtualHosts:
  - certificate: wildcard-m5tauoksxsxeyufrbbldebzt4p
    hostnames:
    - plain.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/shop
    fairlead.dev/origin-uid: uid-shop-shop
  name: shop-bnsvh5bsiz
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
  precedence: 2000-01-01T00:00:04Z/shop/shop
  virtualHosts:
  - certificate: exact-4whnyqvbslfsoolnjxcpgolm5n
    hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Literal
        type: Prefix
        value: /.well-known/acme-challenge/token
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
  - certificate: wildcard-m5tauoksxsxeyufrbbldebzt4p
    hostnames:
    - blog.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
  - certificate: others-ecslxryauwahj37nfynqk3s32b
    hostnames:
    - a.b.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/wildcard
    fairlead.dev/origin-uid: uid-shop-wildcard
  name: wildcard-lhzwxorurj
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
  precedence: 2000-01-01T00:00:07Z/shop/wildcard
  virtualHosts:
  - certificate: wildcard-m5tauoksxsxeyufrbbldebzt4p
    hostnames:
    - '*.example.com'
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /preview
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: Secret/shop/exact
  name: exact-4whnyqvbslfsoolnjxcpgolm5n
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: Secret/shop/others
  name: others-ecslxryauwahj37nfynqk3s32b
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: Secret/shop/wildcard
  name: wildcard-m5tauoksxsxeyufrbbldebzt4p
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
