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
    fairlead.dev/origin: Ingress/shop/allow-list
    fairlead.dev/origin-uid: uid-shop-allow-list
  name: allow-list-luaqap66rm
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
  precedence: 2000-01-01T00:00:02Z/shop/allow-list
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        rank: 7
        tieBreaker: /office
        type: RegularExpression
        value: (?i)(?:/office).*
      sourceRanges:
      - 10.0.0.0/8
      - 192.0.2.7/32
      - 2001:db8::/32
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/invalid-range
    fairlead.dev/origin-uid: uid-shop-invalid-range
  name: invalid-range-jsgwi7xqfv
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:03Z/shop/invalid-range
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rejected: true
    rules:
    - bufferBody: true
      path:
        amongExpressions: Expression
        rank: 8
        tieBreaker: /invalid
        type: RegularExpression
        value: (?i)(?:/invalid).*
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/public
    fairlead.dev/origin-uid: uid-shop-public
  name: public-q7kywrik7m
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
  precedence: 2000-01-01T00:00:01Z/shop/public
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
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/rewrite-variable
    fairlead.dev/origin-uid: uid-shop-rewrite-variable
  name: rewrite-variable-cogn32fbwa
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:06Z/shop/rewrite-variable
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    pathsAreExpressions: true
    rejected: true
    rules:
    - bufferBody: true
      path:
        rank: 8
        tieBreaker: /rewrite
        type: RegularExpression
        value: (?i)(?:/rewrite).*
    strictTransportSecurity: max-age=31536000; includeSubDomains
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/two-lists
    fairlead.dev/origin-uid: uid-shop-two-lists
  name: two-lists-pqz55szrh2
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:04Z/shop/two-lists
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rejected: true
    rules:
    - bufferBody: true
      path:
        amongExpressions: Expression
        rank: 4
        tieBreaker: /two
        type: RegularExpression
        value: (?i)(?:/two).*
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
    fairlead.dev/origin: Ingress/shop/unsupported
    fairlead.dev/origin-uid: uid-shop-unsupported
  name: unsupported-strzo75ttj
  namespace: prod
spec:
  className: default
  loadBalancer: ingress-default
  precedence: 2000-01-01T00:00:05Z/shop/unsupported
  virtualHosts:
  - hostnames:
    - shop.example.com
    owner: shop
    rejected: true
    rules:
    - bufferBody: true
      deniedSourceRanges:
      - 10.0.0.0/8
      path:
        amongExpressions: Expression
        rank: 4
        tieBreaker: /sso
        type: RegularExpression
        value: (?i)(?:/sso).*
    strictTransportSecurity: max-age=31536000; includeSubDomains
