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
    fairlead.dev/origin: Ingress/shop/all-splits
    fairlead.dev/origin-uid: uid-shop-all-splits
  name: all-splits-otizi2syjs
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
  precedence: 2000-01-01T00:00:03Z/shop/all-splits
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: api:80
      bufferBody: true
      canary: true
      headers:
      - name: x-canary
        value: always
      path:
        type: Prefix
        value: /
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      canary: true
      headers:
      - name: x-canary
        value: never
      path:
        type: Prefix
        value: /
      sourceRanges:
      - 10.0.0.0/8
      toMain: true
    - backend: api:80
      bufferBody: true
      canary: true
      headers:
      - name: cookie
        regularExpression: true
        value: (?:.*; *)?canary=always(?:;.*)?
      path:
        type: Prefix
        value: /
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      canary: true
      headers:
      - name: cookie
        regularExpression: true
        value: (?:.*; *)?canary=never(?:;.*)?
      path:
        type: Prefix
        value: /
      sourceRanges:
      - 10.0.0.0/8
      toMain: true
    - backend: api:80
      bufferBody: true
      canary: true
      path:
        type: Prefix
        value: /
      percent: 12
      sourceRanges:
      - 10.0.0.0/8
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/header-pattern
    fairlead.dev/origin-uid: uid-shop-header-pattern
  name: header-pattern-6a4lqvjxsp
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: api:80
    nodePort: true
    port: 30081
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:05Z/shop/header-pattern
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: api:80
      bufferBody: true
      canary: true
      headers:
      - name: x-version
        regularExpression: true
        value: .*(?:^v[23]).*
      path:
        amongExpressions: Expression
        type: Prefix
        value: /search
      sourceRanges:
      - 10.0.0.0/8
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/header-value
    fairlead.dev/origin-uid: uid-shop-header-value
  name: header-value-6ipkilpm5o
  namespace: prod
spec:
  backends:
  - ipFamily: IPv4
    name: api:80
    nodePort: true
    port: 30081
    selector:
      fairlead.dev/targets: nodes
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:04Z/shop/header-value
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: api:80
      bufferBody: true
      canary: true
      headers:
      - name: x-version
        value: "2"
      path:
        amongExpressions: Expression
        type: Prefix
        value: /cart
      sourceRanges:
      - 10.0.0.0/8
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/own-ranges
    fairlead.dev/origin-uid: uid-shop-own-ranges
  name: own-ranges-qgfdyuw4pl
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:06Z/shop/own-ranges
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rejected: true
    rules:
    - bufferBody: true
      canary: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /admin
      percent: 50
      sourceRanges:
      - 10.0.0.0/8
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
  precedence: 2000-01-01T00:00:02Z/shop/shop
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
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /cart
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /search
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        type: Prefix
        value: /admin
      sourceRanges:
      - 10.0.0.0/8
    strictTransportSecurity: max-age=31536000; includeSubDomains
