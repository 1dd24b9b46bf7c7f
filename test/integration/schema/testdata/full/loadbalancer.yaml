apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: full-class}
spec:
  role: ControlPlane
  clusterName: my-cluster
  className: edge
  endpoint: {host: test.example.com, port: 443}
  waitForDNS: true
  alternateEndpoints: [{host: 192.0.2.1, port: 6443}]
  targetKind: {apiGroup: cluster.x-k8s.io, kind: Machine}
  selector:
    matchLabels: {a: b}
    matchExpressions: [{key: c, operator: In, values: [d]}]
  ports:
  - {name: https, protocol: TCP, port: 443, targetPort: 6443, mode: HTTPS, tls: {certificateRefs: [{name: cert}]}}
  - {name: dns, protocol: UDP, port: 443, mode: UDP, backends: [{selector: {a: b}, port: 53, weight: 1, priority: 1}]}
  healthCheck: {type: HTTPS, port: 6443, path: /readyz, interval: 2s, timeout: 1s, healthyThreshold: 2, unhealthyThreshold: 2, additionalStatusCodes: [401, 403]}
  failOpen: true
  machineHooks: {type: PreDrain, maxWait: 10m0s, onMaxWait: Release}
  addressTypes: [InternalIP]
  addresses: [192.0.2.9]
  publishedAddresses: [192.0.2.7]
  excludedAddresses: [192.0.2.8]
  sharingKey: dns
  sharingNamespaces: [shop]
  addressPools: [public]
  ipFamilyPolicy: PreferDualStack
  ipFamilies: [IPv4, IPv6]
  sourceRanges: [198.51.100.0/24]
  sessionAffinity: ClientIP
  sessionAffinityTimeout: 3h0m0s
  trafficDistribution: PreferSameZone
  forwarding: ProbeDirect
  proxyProtocol: V2
  proxyProtocolPorts: [443]
  drainTimeout: 5m0s
  idleTimeout: 1h0m0s
status:
  observedGeneration: 1
  announcedBy: edge-1
  addresses: [{type: IP, value: 192.0.2.9, family: IPv4, pool: public}]
  ports: [{port: 443, protocol: TCP, error: NotSupported, message: because}]
  targetKind: Machine.cluster.x-k8s.io
  targetSelector: a=b
  targets: [{name: m, address: 10.0.0.4, state: active, reason: r, message: m, since: "2026-01-02T03:04:05Z"}]
  activeTargets: [m]
  targetSummary: 1/1
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: full-infrastructure}
spec:
  infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: FooLoadBalancer, name: x}
