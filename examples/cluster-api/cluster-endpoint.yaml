# Sets a Cluster's controlPlaneEndpoint to an endpoint that you manage.
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterEndpoint
metadata:
  name: my-cluster
  namespace: default
  labels: {cluster.x-k8s.io/cluster-name: my-cluster}
spec:
  cluster: my-cluster
  # A DNS name or an IP address.
  host: api.example.com
  port: 6443
  type: ExternalControlPlaneEndpoint
