# Puts a provider's load balancer in front of a Cluster's control plane Machines. The provider
# chooses the endpoint, and Fairlead copies it to the Cluster. Requires ../foo-provider.
# Link the Cluster to the LoadBalancer:
#
#   kubectl annotate cluster my-cluster loadbalancer.cluster.x-k8s.io/name=my-cluster-api
apiVersion: cluster.x-k8s.io/v1alpha4
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  targetKind: {apiGroup: cluster.x-k8s.io, kind: Machine}
  selector:
    matchLabels:
      cluster.x-k8s.io/cluster-name: my-cluster
      # Fairlead adds this label to the control plane Machines.
      loadbalancer.cluster.x-k8s.io/name: my-cluster-api
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: FooLoadBalancer
    name: my-cluster-api
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha4
kind: FooLoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  # A provider-specific setting.
  maxConnections: 1000
