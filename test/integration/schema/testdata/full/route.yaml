apiVersion: fairlead.dev/v1alpha1
kind: Route
metadata: {name: full}
spec:
  className: edge
  loadBalancer: ingress-edge
  precedence: a
  tls: {minVersion: "1.2", maxVersion: "1.3", cipherSuites: [AES128-SHA], curves: [X25519]}
  listeners:
  - {port: 443, hostname: shop.example.com, certificates: [shop], passthrough: true, clientCABundle: a, allowUnverifiedClients: true,
    tls: {minVersion: "1.2", maxVersion: "1.3", cipherSuites: [AES128-SHA], curves: [X25519]}}
  clientAuth: {mode: Optional, caBundle: a, crl: a, maxIntermediates: 1, subject: a, forwardCertificate: true, errorURL: a}
  unlistedHosts:
    certificate: shop
    backend: web
    requestHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: c, value: d, template: true, skipErrors: true, inherited: true}], remove: [e]}
    responseHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: c, value: d, template: true, skipErrors: true, inherited: true}], remove: [e]}
  virtualHosts:
  - listener: {port: 443, hostname: shop.example.com}
    hostnames: [shop.example.com]
    wildcardDepth: AnyLabels
    cipherSuites: [AES128-SHA]
    aliasOf: www.example.com
    inherited: true
    pathsAreExpressions: true
    rejected: true
    owner: shop
    strictTransportSecurity: max-age=60
    expectsDefaultCertificate: true
    certificateIsFallback: true
    block: {sourceRanges: [192.0.2.0/24], userAgents: [bot], referers: [spam]}
    certificate: shop
    passthrough: [{backend: web, priority: 1, weight: 1, requestHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}, responseHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}}]
    rules:
    - path: {type: RegularExpression, value: /(.*), rank: 1, redirectToSlash: true, tieBreaker: /(.*), amongExpressions: Literal, onlyAmong: Expressions, wasExact: true}
      canary: true
      toMain: true
      denyHost: true
      clientAuth: true
      headers: [{name: canary, value: a.*, regularExpression: true}]
      method: GET
      queryParams: [{name: a, value: b, regularExpression: true}]
      split: [{backend: web, weight: 1, priority: 1, requestHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}, responseHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}}]
      redirect: {scheme: https, port: 8443, statusCode: 301}
      mirrors: [{backend: web, perMillion: 10}]
      requestHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}
      responseHeaders: {set: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], add: [{name: a, value: b, template: true, skipErrors: true, inherited: true}], remove: [a]}
      rewritePrefix: /a
      rewriteHostname: a.example.com
      timeout: 30s
      percent: 10
      backend: web
      redirectToHTTPS: true
      rewritePath: /$1
      idleTimeout: 1m0s
      maxBodyBytes: 1024
      deniedSourceRanges: [192.0.2.0/25]
      basicAuth: {realm: shop, credentials: users, credentialsVersion: "7"}
      externalAuth:
        style: Forward
        backend: web
        host: a.example.com
        path: /check
        method: POST
        allowedHeaders: [a]
        setHeaders: [{name: a, value: b, template: true, skipErrors: true, inherited: true}]
        responseHeaders: [b]
        signInURL: /start
        maxBodyBytes: 1024
      satisfyAny: true
      clientLimits: {requestsPerSecond: 1, requestsPerMinute: 2, burstMultiplier: 3, concurrentRequests: 4, exemptRanges: [192.0.2.0/24]}
      bufferBody: true
      grpcWeb: true
      response: {statusCode: 301, location: /a, body: a}
      affinity:
        cookie: {name: a, path: /a, domain: example.com, maxAgeSeconds: 60, sameSite: Lax, secure: true}
        header: a
        hashKey: a
      retry: {attempts: 2, statusCodes: [503], idempotentOnly: true, backoff: 1s, attemptTimeout: 5s}
      mirrorHostname: b.example.com
      responseRewrites: [{target: Location, from: /a, to: /b}]
      lastResort: true
      compression: {encodings: [gzip]}
      errorPages: {backend: web, statusCodes: [404], proxyErrorsOnly: true, includeRefusals: true, setHeaders: [{name: a, value: b, template: true, skipErrors: true, inherited: true}]}
      sourceRanges: [192.0.2.0/24]
      cors: {style: Ingress, allowOrigins: ["*"], allowMethods: GET, allowHeaders: a, exposeHeaders: b, allowCredentials: true, maxAgeSeconds: 60,
        wildcardDepth: AnyLabels, answerAllPreflights: true}
  backends:
  - {name: web, selector: {a: b}, port: 30080, ipFamily: IPv4, protocol: HTTP2, nodePort: true, connectTimeout: 5s, balancing: {algorithm: RoundRobin, slowStart: 1m0s}, serverName: a,
    skipProbes: true, tls: {serverName: a, caBundle: a, subjectAltNames: [a], clientCertificate: a}}
status:
  observedGeneration: 1
  addresses: [192.0.2.1]
  admittedGeneration: 1
  conditions: [{type: Programmed, status: "True", reason: Programmed, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: RouteCertificate
metadata: {name: full}
spec: {certificate: a, privateKey: b, passwords: c}
