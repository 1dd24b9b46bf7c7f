apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: full-ranges}
spec:
  ranges: [192.0.2.0/26, 192.0.2.128-192.0.2.140, "fd00::/120"]
  granularity: Address
  allowedConsumers:
    tenants: {matchLabels: {a: b}, matchExpressions: [{key: c, operator: NotIn, values: [d]}]}
    namespaceSelector: {matchLabels: {a: b}, matchExpressions: [{key: c, operator: In, values: [d]}]}
  sharingPolicy: Namespace
  maxPerTenant: 20
  requestable: true
  takeOverOnly: true
  quarantine: 1m0s
  unreachableProxyPolicy: Retain
  restoring: true
status:
  observedGeneration: 1
  free: 40
  allocated: 20
  releasing: 1
  orphaned: 1
  reserved:
  - address: 192.0.2.7
    port: TCP/80
    namespace: prod
    name: web
    serviceNamespace: shop
    hubOnly: true
    since: "2026-01-01T03:04:05Z"
    until: "2026-01-02T03:04:05Z"
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: full-hosts}
spec:
  proxyHosts: {pool: edge, ports: 20000-29999}
  granularity: Port
  nat: [{private: 10.0.0.0/28, public: 203.0.113.0/28}]
  reservedPorts: [20080]
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: full-dhcp}
spec:
  dhcp: {proxyPool: edge, leases: 1, interface: eth0, clientID: hub}
status:
  free: 0
  allocated: 1
  releasing: 0
  leases: [{clientID: hub-0, address: 192.0.2.7, since: "2026-01-02T03:04:05Z", expired: true, error: e}]
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: full-ipam}
spec:
  ipam:
    namespace: fairlead-system
    ipv4PoolRef: {apiGroup: ipam.cluster.x-k8s.io, kind: InClusterIPPool, name: v4}
    ipv6PoolRef: {apiGroup: ipam.cluster.x-k8s.io, kind: InClusterIPPool, name: v6}
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata: {name: full-external}
spec:
  ranges: [198.19.0.0/28]
  externalLoadBalancer:
    loadBalancerClass: example.com/cloud
    annotations: {a: b}
    labels: {a: b}
    clientAddress: Hidden
    proxyProtocol: {annotations: {c: d}, trustedProxies: [10.0.0.0/24]}
    mixedProtocols: true
    deregistrationSeconds: 20
