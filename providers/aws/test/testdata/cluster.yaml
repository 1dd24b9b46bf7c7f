apiVersion: infrastructure.cluster.x-k8s.io/v1beta2
kind: AWSCluster
metadata:
  name: my-cluster
  namespace: default
spec:
  region: eu-west-1
  identityRef: {kind: AWSClusterControllerIdentity, name: default}
  controlPlaneLoadBalancer: {loadBalancerType: disabled}
  network:
    subnets:
    - {id: public-a, resourceID: subnet-aaaa, availabilityZone: eu-west-1a, isPublic: true}
    - {id: subnet-bbbb, availabilityZone: eu-west-1b, isPublic: false}
status:
  networkStatus:
    securityGroups:
      apiserver-lb: {id: sg-cccc}
---
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: my-cluster
  namespace: default
  annotations: {loadbalancer.cluster.x-k8s.io/name: my-cluster-api}
spec:
  infrastructureRef: {apiGroup: infrastructure.cluster.x-k8s.io, kind: INFRA_KIND, name: my-cluster}
