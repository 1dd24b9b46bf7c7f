# Serves Services on the proxy hosts' own addresses, so no extra addresses are needed.
# Apply to the hub, and start each proxy with --address. A Service must set
# loadBalancerClass: fairlead.dev/proxy-hosts and use ports in the range below.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: proxy-hosts
spec:
  proxyHosts: {pool: edge, ports: 20000-29999}
  maxPerTenant: 100
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: proxy-hosts
spec:
  proxy:
    pool: edge
  addressPools: [proxy-hosts]
---
# An alternative that allocates the ports of one shared address. To use it, list it in a class's
# addressPools.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: shared-by-port
spec:
  ranges: [192.0.2.220/32]
  granularity: Port
  maxPerTenant: 10
