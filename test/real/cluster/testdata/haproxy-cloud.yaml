# Chart values for the cloud of cloud_balancers_test.go.
externalLoadBalancer:
  enabled: true
  deregistrationSeconds: 10
  # Wrong for this cloud, so that it gets a port to refuse.
  mixedProtocols: true
  proxyProtocol:
    annotations: {cloud.test/proxy-protocol: "true"}
    trustedProxies: [10.79.0.3/32]
