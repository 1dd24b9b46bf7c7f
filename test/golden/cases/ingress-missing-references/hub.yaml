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
    fairlead.dev/origin: Ingress/shop/backends
    fairlead.dev/origin-uid: uid-shop-backends
  name: backends-hmoroc2f65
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
  precedence: 2000-01-01T00:00:04Z/shop/backends
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
    - bufferBody: true
      path:
        type: Prefix
        value: /missing
    - bufferBody: true
      path:
        type: Prefix
        value: /port
    - bufferBody: true
      path:
        type: Prefix
        value: /udp
    - bufferBody: true
      path:
        type: Prefix
        value: /external
    - bufferBody: true
      path:
        type: Prefix
        value: /bucket
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/origin: Ingress/shop/secrets
    fairlead.dev/origin-uid: uid-shop-secrets
  name: secrets-oybwbenzlj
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
  precedence: 2000-01-01T00:00:05Z/shop/secrets
  virtualHosts:
  - hostnames:
    - missing.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
  - hostnames:
    - broken.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
