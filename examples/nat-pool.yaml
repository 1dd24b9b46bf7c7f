# Addresses behind a router's one-to-one NAT. Apply to the hub. A Service with
# loadBalancerClass: fairlead.dev/nat is served on a private address, and shows the public one.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: nat
spec:
  ranges: [10.0.8.16/28]
  nat:
  - {private: 10.0.8.16/28, public: 203.0.113.16/28}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: nat
spec:
  proxy:
    pool: edge
  addressPools: [nat]
