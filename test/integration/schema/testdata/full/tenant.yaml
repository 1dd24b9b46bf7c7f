apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata: {name: full}
spec:
  namespace: prod-eu
  domain: prod-eu.lb.example.net
  hostnames: ["*.shop.example.com"]
  mergeIngressNamespaces: true
  hostnameExceptions: [eu.shop.example.com]
  defaultCertificateForAllHosts: true
  targetType: Pod
  nodePortBypass: Refuse
  tunnel: true
  targetCIDRs: [10.1.0.0/16]
  classes: [edge, internal]
  defaultClass: edge
  internalClass: edge
  classReplacements: [{from: old, to: edge}]
  exposure: {extern: edge, intern: internal}
  quota: {loadBalancers: 200, addresses: 20, ports: 500, targets: 2000, routes: 100, routeMemoryMiB: 200, connections: 50000, newConnectionsPerSecond: 5000, healthChecksPerSecond: 500}
  maxDrainTimeout: 2h0m0s
  suspend: true
  allowHubNodes: true
  shareTargets: true
  externalEndpointNamespaces: [legacy]
  externalHostNamespaces: [shop]
status:
  inUse: true
  observedGeneration: 1
  namespaceState: Claimed
  hostnames: ["*.shop.example.com"]
  clusterUID: u
  agentVersion: v
  excludedTargetCIDRs: [10.1.2.0/24]
  allowedHubNodeAddresses: [10.1.2.3]
  hubControlPlaneAddresses: [10.1.0.2]
  tunnel:
    aliasCIDR: 240.1.0.0/16
    connectors:
    - ordinal: 1
      keys: {current: "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", next: "BBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBBA="}
  tunnelConnectedClasses: [edge]
  hubEpoch: 3
  agentEpoch: 2
  usage: {loadBalancers: 1, addresses: 1, ports: 1, targets: 3}
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
