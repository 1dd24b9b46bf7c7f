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
    fairlead.dev/origin: Ingress/shop/keywords
    fairlead.dev/origin-uid: uid-shop-keywords
  name: keywords-daddoxju3f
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
  precedence: 2000-01-01T00:00:03Z/shop/keywords
  virtualHosts:
  - certificate: site-sfm6hvvs3syii37l2tokrmr2ei
    hostnames:
    - keywords.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      compression:
        encodings:
        - gzip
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
    fairlead.dev/origin: Ingress/shop/names
    fairlead.dev/origin-uid: uid-shop-names
  name: names-guhkdewhdi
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
  precedence: 2000-01-01T00:00:02Z/shop/names
  virtualHosts:
  - certificate: site-sfm6hvvs3syii37l2tokrmr2ei
    cipherSuites:
    - ECDHE-ECDSA-AES256-GCM-SHA384
    - ECDHE-RSA-AES256-GCM-SHA384
    hostnames:
    - names.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      compression:
        encodings:
        - br
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata:
  annotations:
    fairlead.dev/origin: Secret/shop/site
  name: site-sfm6hvvs3syii37l2tokrmr2ei
  namespace: prod
spec:
  certificate: $(certificate)
  privateKey: $(privateKey)
