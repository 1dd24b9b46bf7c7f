# One address that several tenants share on different ports. Apply to the hub. A Service must set
# loadBalancerClass: fairlead.dev/shared and request the address in the annotation
# fairlead.dev/addresses.
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: shared
spec:
  ranges: [192.0.2.210/32]
  requestable: true
  sharingPolicy: Any
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: shared
spec:
  proxy:
    pool: edge
  addressPools: [shared]
