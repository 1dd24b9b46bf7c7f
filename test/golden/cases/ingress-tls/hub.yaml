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
