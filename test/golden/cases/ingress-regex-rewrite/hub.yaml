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
    fairlead.dev/origin: Ingress/shop/regex
    fairlead.dev/origin-uid: uid-shop-regex
  name: regex-uurq4w43ah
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
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:02Z/shop/regex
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
    - backend: api:80
      bufferBody: true
      path:
        rank: 12
        tieBreaker: /v[12]/items
        type: RegularExpression
        value: (?i)(?:/v[12]/items).*
    - backend: web:80
      bufferBody: true
      path:
        rank: 13
        tieBreaker: /v1/items/new
        type: RegularExpression
        value: (?i)(?:/v1/items/new).*
    - backend: web:80
      bufferBody: true
      path:
        rank: 4
        tieBreaker: /a.b
        type: RegularExpression
        value: (?i)(?:/a.b).*
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/origin: Ingress/shop/rewrite
    fairlead.dev/origin-uid: uid-shop-rewrite
  name: rewrite-7fvz2sjo5e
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
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:03Z/shop/rewrite
  virtualHosts:
  - hostnames:
    - api.example.com
    owner: shop
    rules:
    - backend: api:80
      bufferBody: true
      path:
        rank: 13
        tieBreaker: /api(/|$)(.*)
        type: RegularExpression
        value: (?i)(?:/api(/|$)(.*)).*
      rewritePath: /$2
    - backend: web:80
      bufferBody: true
      path:
        rank: 6
        tieBreaker: /plain
        type: RegularExpression
        value: (?i)(?:/plain).*
      rewritePath: /
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/origin: Ingress/shop/same-path
    fairlead.dev/origin-uid: uid-shop-same-path
  name: same-path-fukl5fmgeo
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
  precedence: 2000-01-01T00:00:04Z/shop/same-path
  virtualHosts:
  - hostnames:
    - same.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
    strictTransportSecurity: max-age=31536000; includeSubDomains
