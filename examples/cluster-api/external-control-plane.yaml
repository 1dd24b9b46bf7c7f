# A Cluster with an existing control plane that Cluster API does not manage.
# Replace the endpoint and the kubeconfig with those of your control plane.
apiVersion: cluster.x-k8s.io/v1beta2
kind: Cluster
metadata:
  name: my-cluster
  namespace: default
spec:
  controlPlaneRef: {apiGroup: controlplane.cluster.x-k8s.io, kind: ExternalControlPlane, name: my-cluster}
---
apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: ExternalControlPlane
metadata:
  name: my-cluster
  namespace: default
spec:
  controlPlaneEndpoint: {host: api.example.com, port: 6443}
---
apiVersion: v1
kind: Secret
metadata:
  name: my-cluster-kubeconfig
  namespace: default
  labels: {cluster.x-k8s.io/cluster-name: my-cluster}
type: cluster.x-k8s.io/secret
stringData:
  value: |
    apiVersion: v1
    kind: Config
    clusters:
    - name: my-cluster
      cluster: {server: "https://api.example.com:6443", certificate-authority-data: ""} # Add the base64-encoded CA certificate.
    users:
    - name: cluster-api
      user: {token: ""} # Add a token or a client certificate.
    contexts:
    - name: my-cluster
      context: {cluster: my-cluster, user: cluster-api}
    current-context: my-cluster
