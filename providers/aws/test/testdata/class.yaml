apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: AWSNetworkLoadBalancerTemplate
metadata:
  name: nlb
  namespace: fairlead-system
spec:
  template:
    spec: {targetType: instance}
---
apiVersion: fairlead.dev/v1alpha1
kind: LoadBalancerClass
metadata:
  name: nlb
spec:
  infrastructureTemplate: {apiGroup: infrastructure.cluster.x-k8s.io, kind: AWSNetworkLoadBalancerTemplate, name: nlb}
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec: {clusterName: my-cluster, className: nlb}
