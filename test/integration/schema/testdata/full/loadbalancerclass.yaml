apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: full-proxy}
spec:
  proxy: {pool: edge, announce: BGP, assignAddresses: true, sourceIP: Preserve, targetRanges: [{namespaces: [team], cidrs: [10.1.0.0/16]}]}
  addressPools: [public]
  ingress:
    domain: lb.example.com
    sharedLoadBalancer: ingress
    trustedProxies: [198.51.100.0/24]
    clientAddressHeader: CF-Connecting-IP
    acceptProxyProtocol: true
    allowUnderscoresInHeaders: true
    tls: {minVersion: "1.2", maxVersion: "1.3", cipherSuites: [AES128-SHA], curves: [X25519]}
  defaults:
    drainTimeout: 5m0s
    healthCheck: {type: HTTP, port: 80, path: /, interval: 2s, timeout: 1s, healthyThreshold: 2, unhealthyThreshold: 2, additionalStatusCodes: [404]}
status:
  inUse: true
  tunnel:
    aliasRange: 240.0.0.0/4
    proxies:
    - name: edge-1
      address: 240.0.0.2
      endpoint: "192.0.2.7:7981"
      hostEndpoint: "192.0.2.20:7981"
      keys: {current: "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", next: "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA="}
  addressRanges: [192.0.2.0/24]
  observedGeneration: 1
  conditions: [{type: Accepted, status: "True", reason: Accepted, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: full-service}
spec:
  service: {type: ClusterIP, loadBalancerClass: x/y, annotations: {a: b}, labels: {c: d}}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: full-infrastructure}
spec:
  infrastructureTemplate: {apiGroup: infrastructure.cluster.x-k8s.io, kind: FooLoadBalancerTemplate, name: x}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: full-hooks}
spec:
  hooksOnly: {infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: FooLoadBalancer, name: x}}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata: {name: full-contour}
spec:
  contour: {ingressClassName: contour, defaultCertificateSecret: projectcontour/default}
