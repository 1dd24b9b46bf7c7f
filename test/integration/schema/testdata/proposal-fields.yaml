# The proposals define these API versions and field names. Do not rename them.
apiVersion: cluster.x-k8s.io/v1alpha4
kind: LoadBalancer
metadata:
  name: load-balancer
spec:
  clusterName: prod
  endpoint: {host: api.example.com, port: 6443}
  targetKind: {apiGroup: cluster.x-k8s.io, kind: Machine}
  selector:
    matchLabels: {cluster.x-k8s.io/cluster-name: prod}
    matchExpressions: [{key: cluster.x-k8s.io/control-plane, operator: Exists}]
  infrastructureRef:
    apiGroup: infrastructure.cluster.x-k8s.io
    kind: FooLoadBalancer
    name: my-cluster-api
status:
  targetKind: Machine.cluster.x-k8s.io
  targetSelector: cluster.x-k8s.io/cluster-name=prod
  targets: [{name: cp-1, state: active}]
  activeTargets: [cp-1]
  conditions: [{type: LBExists, status: "True", reason: AsExpected, message: m, lastTransitionTime: "2026-01-02T03:04:05Z"}]
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterEndpoint
metadata:
  name: dns-endpoint
spec:
  cluster: prod
  host: api.example.com
  port: 6443
  type: ExternalControlPlaneEndpoint
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterEndpoint
metadata:
  name: ip-endpoint
spec:
  cluster: prod
  host: 192.0.2.1
  port: 6443
  type: apiserver
