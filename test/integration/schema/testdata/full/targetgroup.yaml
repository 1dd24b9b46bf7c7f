apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata: {name: full}
spec:
  healthCheck: {type: HTTP, port: 10256, path: /healthz, interval: 2s, timeout: 1s, healthyThreshold: 2, unhealthyThreshold: 2, additionalStatusCodes: [404]}
  targets: [{name: node, uid: u, addresses: [10.1.0.4], tunneledAddress: 10.244.1.5, virtualIPs: [192.0.2.10], zone: a, weight: 1, ready: true, state: Draining, drainTimeout: 5m0s}]
status:
  observedGeneration: 1
  targets: [{name: node, uid: u, state: draining, message: m, openConnections: 4, since: "2026-01-02T03:04:05Z"}]
  targetSummary: 0/1
  targetCount: 1
  withinQuota: ["u/10.1.0.4"]
  overQuota: 1
  tenant: full
  firstSeen: {"fd00::4": 1000}
  conditions: [{type: Healthy, status: "True", reason: AsExpected, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
