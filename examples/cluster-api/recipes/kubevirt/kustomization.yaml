# For the templates of Cluster API Provider KubeVirt. The provider always creates a Service for the
# control plane and publishes its address, so Fairlead serves that Service instead of the Cluster.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {kind: KubevirtCluster}
  patch: |
    kind: KubevirtCluster
    metadata: {name: any}
    spec:
      controlPlaneServiceTemplate:
        spec:
          type: LoadBalancer
