# Asks Fairlead for the Cluster's endpoint. See docs/guides/cluster-api-recipes.md.
# In all recipes, "target" selects the objects. Kustomize ignores the name and version in a patch.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    kind: Cluster
    metadata:
      name: any
      annotations:
        loadbalancer.cluster.x-k8s.io/class: control-planes
    spec:
      controlPlaneEndpoint: null
