apiVersion: fairlead.dev/v1alpha1
kind: MultiClusterService
metadata: {name: full-layer4}
spec:
  className: edge
  layer4:
    ports: [{protocol: TCP, port: 80, servicePort: 8080}]
    addresses: [192.0.2.9]
    ipFamilies: [IPv4]
    sourceRanges: [192.0.2.0/24]
    sessionAffinity: ClientIP
    proxyProtocol: V2
  members: [{tenant: prod-eu, kind: Service, namespace: default, name: web, weight: 0, priority: 2}]
  healthCheck: {type: HTTP, port: 8081, path: /healthz, interval: 2s, timeout: 1s, healthyThreshold: 2, unhealthyThreshold: 2, additionalStatusCodes: [401]}
status:
  observedGeneration: 1
  addresses: [192.0.2.9]
  memberSummary: 1/1
  agreedRules: 0123abcd
  members:
  - tenant: prod-eu
    kind: Service
    namespace: default
    name: web
    conditions: [{type: Accepted, status: "True", reason: Accepted, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: MultiClusterService
metadata: {name: full-http}
spec:
  className: edge
  http: {hostnames: [shop.example.com], loadBalancer: ingress, certificate: shop}
  members: [{tenant: prod-eu, kind: Ingress, namespace: default, name: shop, hostname: eu.example.com}]
