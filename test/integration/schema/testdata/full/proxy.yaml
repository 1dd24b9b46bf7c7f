apiVersion: fairlead.dev/v1alpha1
kind: Proxy
metadata: {name: edge-1}
spec:
  pool: edge
  zone: eu-1a
  addresses: [192.0.2.20]
  machineRef: {namespace: default, name: m}
  draining: true
  fenced: {by: admin, reason: host failure}
status:
  observedGeneration: 1
  instanceID: b
  sequence: 812
  epoch: 3
  resyncedEpoch: 2
  hubUID: u
  version: v
  dataplane: builtin
  missingKernelFeatures:
  - {name: RouteLookup, needs: nft_fib_inet, effect: load balancers fail, required: true}
  phase: Serving
  appliedResourceVersions: {loadbalancers: "88123", targetgroups: "88140", addresses: "88121", loadbalancerclasses: "70", tenants: "71"}
  reportResourceVersion: "88130"
  unconfirmedNamespaces: [prod-eu]
  frontends: 312
  fitness: Fit
  drainingAddresses: [192.0.2.8]
  impairedAddresses: [{address: 198.19.0.1, faults: 2, unchecked: 1, unusable: true, margin: 2, ofHost: true, cause: c}]
  dhcpLeases: [{clientID: hub-0, address: 192.0.2.7, since: "2026-01-02T03:04:05Z", expired: true, error: e}]
  tunnel:
    endpoint: "edge-1.example.com:7981"
    error: e
    keys: {current: "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", next: "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA="}
  announcement:
    addresses: 7
    publicKey: AAAA
    subnets: [{address: 192.0.2.20/24, interface: eth0, mac: "02:00:00:00:00:01", fallback: true, announcers: [edge-1]}]
    bgpSessions: [{peer: 192.0.2.1, established: true}]
    bgpSummary: 1/1
    incomingTraffic: Arriving
    yieldedAddresses: [192.0.2.7]
    foreignAddresses: [192.0.2.6]
    uniqueAddresses: [192.0.2.5]
    links: [{address: 192.0.2.20/24, mac: "02:00:00:00:00:01"}]
    extraAddresses: [{address: 192.0.2.10/32, mac: "02:00:00:00:00:01"}]
    gateways: [192.0.2.1]
    openConnections: 3
  conditions: [{type: Ready, status: "True", reason: Serving, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
