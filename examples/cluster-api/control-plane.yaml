# Puts Fairlead's proxies in front of a Cluster's control plane Machines. The allocated address
# becomes the Cluster's controlPlaneEndpoint.
# Link the Cluster to the LoadBalancer:
#
#   kubectl annotate cluster my-cluster loadbalancer.cluster.x-k8s.io/name=my-cluster-api
apiVersion: fairlead.dev/v1alpha1
kind: AddressPool
metadata:
  name: control-planes
spec:
  ranges: [192.0.2.224/28]
  # By default, only Tenants may use a pool.
  allowedConsumers:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: default}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: control-planes
spec:
  proxy:
    # Add assignAddresses: true if the proxies should configure each address on their hosts.
    pool: edge
  addressPools: [control-planes]
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  className: control-planes
  clusterName: my-cluster
  ports:
  - {port: 6443}
