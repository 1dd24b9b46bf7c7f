# Puts a Network Load Balancer in front of the control plane of a Cluster that has an AWSCluster.
# The Region, subnets, security group and credentials come from the AWSCluster, which must have
# controlPlaneLoadBalancer.loadBalancerType: disabled. Link the Cluster to the LoadBalancer:
#
#   kubectl annotate cluster my-cluster loadbalancer.cluster.x-k8s.io/name=my-cluster-api
#
# For a Classic Load Balancer, replace both occurrences of the kind with AWSELBClassicLoadBalancer.
apiVersion: cluster.x-k8s.io/v1alpha4
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  clusterName: my-cluster
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: AWSNetworkLoadBalancer
    name: my-cluster-api
---
apiVersion: infrastructure.cluster.x-k8s.io/v1alpha4
kind: AWSNetworkLoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  scheme: internet-facing
  additionalTags:
  - {key: cost-center, value: platform}
