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
    name: api:80
    nodePort: true
    port: 30081
    selector:
      fairlead.dev/targets: nodes
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    selector:
      fairlead.dev/targets: nodes
  className: default
  precedence: 2000-01-01T00:00:02Z/shop/shop
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: api:80
      bufferBody: true
      path:
        type: Prefix
        value: /api
    - backend: web:80
      bufferBody: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
