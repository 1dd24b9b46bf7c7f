# For the default template of Cluster API Provider OpenStack.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
components: [../common]
patches:
- target: {kind: OpenStackCluster, version: v1beta2}
  patch: |
    kind: OpenStackCluster
    metadata: {name: any}
    spec:
      apiServer:
        enableFloatingIP: false
        managedLoadBalancer: null
- target: {kind: OpenStackCluster, version: v1beta1}
  patch: |
    kind: OpenStackCluster
    metadata: {name: any}
    spec:
      disableAPIServerFloatingIP: true
      apiServerLoadBalancer: null
