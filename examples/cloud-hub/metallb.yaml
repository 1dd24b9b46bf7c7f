# Chart values for a hub that runs MetalLB. To select an IPAddressPool, add the annotation metallb.io/address-pool.
externalLoadBalancer:
  enabled: true
  clientAddress: Preserved
  deregistrationSeconds: 10
  mixedProtocols: true
