# Advertises addresses to a router by BGP. Apply to the hub. See docs/guides/bgp.md.
# Replace the router's address, the AS numbers and the range.
apiVersion: fairlead.dev/v1alpha1
kind: ProxyPool
metadata:
  # Applies to the proxies that run with --pool=edge.
  name: edge
spec:
  bgp:
    localASN: 65001
    communities: ["65000:100"]
    peers:
    - address: 10.77.0.1
      asn: 65000
      # A Secret in the namespace fairlead-system.
      passwordSecretRef: {name: fairlead-bgp, key: password}
---
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: routed
spec:
  ranges: [10.79.0.0/24]
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: bgp
spec:
  proxy:
    pool: edge
    announce: BGP
  addressPools: [routed]
