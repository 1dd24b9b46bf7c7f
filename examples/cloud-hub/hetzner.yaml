# Chart values for hcloud-cloud-controller-manager with a private network. Not run on Hetzner.
externalLoadBalancer:
  enabled: true
  annotations:
    load-balancer.hetzner.cloud/location: fsn1
    load-balancer.hetzner.cloud/use-private-ip: "true"
    load-balancer.hetzner.cloud/disable-private-ingress: "true"
    # A subnet of the network that has no servers.
    load-balancer.hetzner.cloud/private-subnet-ip-range: 10.0.255.0/24
  # The load balancer connects from its own address.
  clientAddress: Hidden
  proxyProtocol:
    annotations:
      load-balancer.hetzner.cloud/uses-proxyprotocol: "true"
    # The subnet above. Every host in it can claim any client address.
    trustedProxies: [10.0.255.0/24]
  shared:
    # The default type, lb11, has five ports.
    portsPerTenant: 2
