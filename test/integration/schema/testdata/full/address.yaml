apiVersion: fairlead.dev/v1alpha1
kind: Address
metadata: {name: 192.0.2.7}
spec:
  address: 192.0.2.7
  pool: public
  proxyPool: edge
  holders: [{namespace: prod-eu, name: hello, ports: [TCP/80], replaces: [192.0.2.6]}, {namespace: prod-eu, name: api, ports: [TCP/443], serviceNamespace: default, className: edge, sharingKey: dns, sharingNamespaces: [shop]}]
  phase: Releasing
  releasingSince: "2026-01-02T03:04:05Z"
  public: [{ip: 203.0.113.7, hostname: lb.example.net, routed: true}]
  external:
    serviceName: external
    ports: [{protocol: TCP, port: 80, nodePort: 30080, reason: Pending, message: m}]
    proxyProtocolFrom: [10.0.0.0/24]
    clientUnknown: m
