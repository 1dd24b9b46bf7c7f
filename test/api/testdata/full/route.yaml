apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata: {name: full}
spec:
  className: edge
  loadBalancer: ingress-edge
  precedence: a
  virtualHosts:
  - hostnames: [shop.example.com]
    certificate: shop
    passthrough: web
    rules:
    - path: {type: RegularExpression, value: /(.*)}
      headers: [{name: canary, value: a.*, regularExpression: true}]
      percent: 10
      backend: web
      redirectToHTTPS: true
      rewritePath: /$1
      idleTimeout: 1m0s
      maxBodyBytes: 1024
      sourceRanges: [192.0.2.0/24]
      cors: {allowOrigins: ["*"], allowMethods: GET, allowHeaders: a, exposeHeaders: b, allowCredentials: true, maxAgeSeconds: 60}
  backends:
  - {name: web, selector: {a: b}, port: 30080, ipFamily: IPv4, protocol: HTTP2, nodePort: true, connectTimeout: 5s}
status:
  addresses: [192.0.2.1]
  conditions: [{type: Programmed, status: "True", reason: Programmed, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata: {name: full}
spec: {certificate: a, privateKey: b}
