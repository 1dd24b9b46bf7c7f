# For the default template of Cluster API Provider OpenStack.
# The settings of the disabled load balancer stay, because Fairlead applies their allowedCIDRs.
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
        managedLoadBalancer: {enabled: false}
- target: {kind: OpenStackCluster, version: v1beta1}
  patch: |
    kind: OpenStackCluster
    metadata: {name: any}
    spec:
      disableAPIServerFloatingIP: true
      apiServerLoadBalancer: {enabled: false}
