# Puts a Network Load Balancer in front of control plane Machines outside EC2, such as on VMware
# Cloud on AWS. The subnets need a route to the Machines. Link the Cluster to the LoadBalancer:
#
#   kubectl annotate cluster my-cluster loadbalancer.cluster.x-k8s.io/name=my-cluster-api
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
  # The provider's own credentials.
  credentialRef: {kind: AWSClusterControllerIdentity, name: default}
  region: eu-west-1
  subnets: [subnet-aaaa, subnet-bbbb]
  securityGroups: [sg-cccc]
  scheme: internet-facing
  ipAddressType: dualstack
