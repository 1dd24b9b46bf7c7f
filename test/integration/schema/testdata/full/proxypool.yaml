apiVersion: fairlead.dev/v1alpha1
kind: ProxyPool
metadata: {name: edge}
spec:
  interfaces: [eth0]
  heartbeat: {interval: 200ms, port: 7981}
  relay: false
  bgp:
    localASN: 65001
    communities: ["65000:100"]
    peers:
    - {address: 192.0.2.1, asn: 65000, zone: eu-1a, passwordSecretRef: {name: fairlead-bgp, key: password}, holdTime: 30s, restartTime: 1m0s}
    - {address: "2001:db8::1", asn: 65000, bfd: {interval: 100ms}}
status:
  observedGeneration: 1
  proxies: 3
  liveProxies: 2
  conditions:
  - {type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}
  - {type: Degraded, status: "True", reason: LeaseExpired, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}
