# For the cloud and bare metal templates of Cluster API Provider Hetzner.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
- target: {kind: HetznerCluster}
  patch: |
    kind: HetznerCluster
    metadata:
      name: any
      annotations:
        capi.syself.com/allow-empty-control-plane-address: "true"
    spec:
      controlPlaneEndpoint: null
      controlPlaneLoadBalancer:
        enabled: false
