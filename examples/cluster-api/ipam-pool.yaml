# Claims load balancer addresses from a Cluster API IPAM provider, as they are needed. It requires
# the provider's pool load-balancers in the namespace fairlead-system. See docs/guides/ipam.md.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: ipam
spec:
  ipam:
    namespace: fairlead-system
    ipv4PoolRef: {apiGroup: ipam.cluster.x-k8s.io, kind: InClusterIPPool, name: load-balancers}
  maxPerTenant: 20
  # The provider can give a returned address to any host, so let clients' caches expire first.
  quarantine: 5m
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: ipam
spec:
  proxy: {pool: edge}
  addressPools: [ipam]
