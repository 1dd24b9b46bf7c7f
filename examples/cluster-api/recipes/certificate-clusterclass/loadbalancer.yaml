apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata:
  name: my-cluster-api
  namespace: default
spec:
  className: control-planes
  clusterName: my-cluster
  role: ControlPlane
  # Nodes use the IP address and the cluster's CA. People use this name.
  alternateEndpoints: [{host: my-cluster.default.example.com, port: 6443}]
