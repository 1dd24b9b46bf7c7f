# For the flavor external-loadbalancer of Cluster API Provider vSphere.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
# Remove the whole field. Version v1beta2 rejects an empty one.
- target: {kind: VSphereCluster}
  patch: |
    kind: VSphereCluster
    metadata: {name: any}
    spec:
      controlPlaneEndpoint: null
