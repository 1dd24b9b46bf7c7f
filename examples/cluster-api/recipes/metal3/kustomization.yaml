# For the clusterctl template of Metal3. A Metal3Cluster must be created with its endpoint, so set
# CLUSTER_APIENDPOINT_HOST to a free address of the pool. Fairlead allocates the Cluster's address.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
replacements:
- source: {kind: Metal3Cluster, fieldPath: spec.controlPlaneEndpoint}
  targets:
  - select: {group: cluster.x-k8s.io, kind: Cluster}
    fieldPaths: [spec.controlPlaneEndpoint]
    options: {create: true}
