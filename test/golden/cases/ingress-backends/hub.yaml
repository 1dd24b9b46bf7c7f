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
    fairlead.dev/origin: Ingress/shop/app-protocol
    fairlead.dev/origin-uid: uid-shop-app-protocol
  name: app-protocol-laggwf7q5c
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: h2c:8082
    nodePort: true
    port: 30082
    protocol: HTTP2
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:05Z/shop/app-protocol
  virtualHosts:
  - hostnames:
    - h2c.example.com
    owner: shop
    rules:
    - backend: h2c:8082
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
    fairlead.dev/origin: Ingress/shop/grpcs
    fairlead.dev/origin-uid: uid-shop-grpcs
  name: grpcs-2izvmypyia
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: h2c:8082
    nodePort: true
    port: 30082
    protocol: HTTP2TLS
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:06Z/shop/grpcs
  virtualHosts:
  - hostnames:
    - grpcs.example.com
    owner: shop
    rules:
    - backend: h2c:8082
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
    fairlead.dev/origin: Ingress/shop/https
    fairlead.dev/origin-uid: uid-shop-https
  name: https-ntjtzd7get
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: web:80
    nodePort: true
    port: 30080
    protocol: HTTPS
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:07Z/shop/https
  virtualHosts:
  - hostnames:
    - https.example.com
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
    fairlead.dev/origin: Ingress/shop/passthrough
    fairlead.dev/origin-uid: uid-shop-passthrough
  name: passthrough-jrbkdazrms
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
  precedence: 2000-01-01T00:00:09Z/shop/passthrough
  virtualHosts:
  - hostnames:
    - passthrough.example.com
    owner: shop
    passthrough:
    - backend: web:80
      weight: 1
    rules:
    - backend: api:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /api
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
    fairlead.dev/origin: Ingress/shop/passthrough-ranges
    fairlead.dev/origin-uid: uid-shop-passthrough-ranges
  name: passthrough-ranges-ne2nlsaig2
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:10Z/shop/passthrough-ranges
  virtualHosts:
  - hostnames:
    - closed.example.com
    owner: shop
    rejected: true
    rules:
    - path:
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
    fairlead.dev/origin: Ingress/shop/pods
    fairlead.dev/origin-uid: uid-shop-pods
  name: pods-dltk7olk6x
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: pods:80
    port: 8080
    selector:
      fairlead.dev/pods: pods-pods-zfqznl2mx5
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:08Z/shop/pods
  virtualHosts:
  - hostnames:
    - pods.example.com
    owner: shop
    rules:
    - backend: pods:80
      bufferBody: true
      path:
        type: Prefix
        value: /
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata:
  annotations:
    fairlead.dev/origin: Ingress/shop/pods
  labels:
    fairlead.dev/pods: pods-pods-zfqznl2mx5
  name: pods-pods-zfqznl2mx5-0
  namespace: prod
spec:
  healthCheck:
    type: TCP
  targets:
  - addresses:
    - 10.1.0.1
    name: 10.1.0.1
    state: Serving
    uid: 10.1.0.1
  - addresses:
    - 10.1.0.2
    name: 10.1.0.2
    state: Serving
    uid: 10.1.0.2
