# For the default template of Cluster API Provider AWS, which creates no Machines without a load
# balancer of its own. That one stays, internal and unused, and a DNS name leads to Fairlead's.
# The host and the LoadBalancer are those of providers/aws/examples/route53.yaml; change both files together.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
- target: {group: cluster.x-k8s.io, kind: Cluster}
  patch: |
    kind: Cluster
    metadata:
      name: any
      annotations:
        loadbalancer.cluster.x-k8s.io/name: my-cluster-api
    spec:
      controlPlaneEndpoint: {host: my-cluster.default.corp.example.com, port: 6443}
- target: {kind: AWSCluster}
  patch: |
    kind: AWSCluster
    metadata: {name: any}
    spec:
      controlPlaneLoadBalancer:
        scheme: internal
