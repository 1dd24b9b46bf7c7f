apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  annotations:
    fairlead.dev/origin: Ingresses/default/office
  name: ingress-office-3kreifbggn67xpc2uftc4rp674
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
  loadBalancer: ingress-office-3kreifbggn67xpc2uftc4rp674
  precedence: 2000-01-01T00:00:04Z/shop/solver
  virtualHosts:
  - block:
      referers:
      - ~^https?://spam[0-9]
      sourceRanges:
      - 10.9.0.1
      userAgents:
      - GPTBot
      - ~*GPTBot*
      - Scanner
    hostnames:
    - wiki.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Literal
        type: Exact
        value: /.well-known/acme-challenge/token
      redirectToHTTPS: true
      requestHeaders:
        set:
        - name: X-Site
          value: office
      responseHeaders:
        remove:
        - x-powered-by
        set:
        - name: X-Frame-Options
          value: DENY
    strictTransportSecurity: max-age=600
---
apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata:
  annotations:
    fairlead.dev/class: ""
    fairlead.dev/ignorable-fields: '{"spec.unlistedHosts.requestHeaders.add.inherited":{},"spec.unlistedHosts.requestHeaders.set.inherited":{},"spec.unlistedHosts.responseHeaders.add.inherited":{},"spec.unlistedHosts.responseHeaders.set.inherited":{},"spec.virtualHosts.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.add.inherited":{},"spec.virtualHosts.passthrough.requestHeaders.set.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.add.inherited":{},"spec.virtualHosts.passthrough.responseHeaders.set.inherited":{},"spec.virtualHosts.pathsAreExpressions":{},"spec.virtualHosts.rejected":{},"spec.virtualHosts.rules.errorPages.setHeaders.inherited":{},"spec.virtualHosts.rules.externalAuth.setHeaders.inherited":{},"spec.virtualHosts.rules.grpcWeb":{"value":"true"},"spec.virtualHosts.rules.path.amongExpressions":{},"spec.virtualHosts.rules.path.onlyAmong":{},"spec.virtualHosts.rules.path.wasExact":{},"spec.virtualHosts.rules.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.responseHeaders.set.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.add.inherited":{},"spec.virtualHosts.rules.split.requestHeaders.set.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.add.inherited":{},"spec.virtualHosts.rules.split.responseHeaders.set.inherited":{}}'
    fairlead.dev/origin: Ingress/shop/wiki
    fairlead.dev/origin-uid: uid-shop-wiki
  name: wiki-x4xpe64wpf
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
  loadBalancer: ingress-office-3kreifbggn67xpc2uftc4rp674
  precedence: 2000-01-01T00:00:03Z/shop/wiki
  virtualHosts:
  - block:
      referers:
      - ~^https?://spam[0-9]
      sourceRanges:
      - 10.9.0.1
      userAgents:
      - GPTBot
      - ~*GPTBot*
      - Scanner
    expectsDefaultCertificate: true
    hostnames:
    - wiki.example.com
    owner: shop
    rules:
    - backend: web:80
      bufferBody: true
      path:
        type: Prefix
        value: /
      redirectToHTTPS: true
      requestHeaders:
        set:
        - name: X-Site
          value: office
      responseHeaders:
        remove:
        - x-powered-by
        set:
        - name: X-Frame-Options
          value: SAMEORIGIN
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Literal
        type: Exact
        value: /healthz
      requestHeaders:
        set:
        - name: X-Site
          value: office
      responseHeaders:
        remove:
        - x-powered-by
        set:
        - name: X-Frame-Options
          value: SAMEORIGIN
      sourceRanges:
      - 10.0.0.0/8
    - backend: web:80
      bufferBody: true
      path:
        amongExpressions: Expression
        onlyAmong: Expressions
        type: Exact
        value: /healthz
      redirectToHTTPS: true
      requestHeaders:
        set:
        - name: X-Site
          value: office
      responseHeaders:
        remove:
        - x-powered-by
        set:
        - name: X-Frame-Options
          value: SAMEORIGIN
      sourceRanges:
      - 10.0.0.0/8
    strictTransportSecurity: max-age=600
