# Address pools, classes and two tenants. Apply to the hub.
# Replace 192.0.2.x with unused addresses in the proxy hosts' subnet, and targetCIDRs with
# the Node networks of your clusters.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: public
spec:
  ranges: [192.0.2.0/25]
  # Allow Services to request a specific address.
  requestable: true
---
# A pool with a single address, for pool-exhaustion.yaml.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: scarce
spec:
  ranges: [192.0.2.200/32]
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: edge
  annotations:
    fairlead.dev/is-default-class: "true"
spec:
  proxy:
    # Selects the proxies that run with --pool=edge. They announce each address by ARP. Add
    # announce: None if your network routes the addresses to them.
    pool: edge
  addressPools: [public]
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: scarce
spec:
  proxy:
    pool: edge
  addressPools: [scarce]
---
# Preserves the client's source IP. The proxies must use the nftables data plane, and the Nodes
# must route replies through the proxies.
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: direct
spec:
  proxy:
    pool: edge
    sourceIP: Preserve
  addressPools: [public]
---
apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata:
  name: prod-eu
spec:
  # The proxies forward this tenant's traffic only to these networks.
  targetCIDRs: [10.20.1.0/24]
  defaultClass: edge
---
apiVersion: fairlead.dev/v1alpha1
kind: Tenant
metadata:
  name: prod-us
spec:
  targetCIDRs: [10.20.2.0/24]
  defaultClass: edge
