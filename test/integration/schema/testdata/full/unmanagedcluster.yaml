apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: UnmanagedCluster
metadata: {name: full, labels: {cluster.x-k8s.io/cluster-name: my-cluster}}
spec: {}
status:
  observedGeneration: 1
  initialization: {provisioned: true}
  conditions: [{type: Ready, status: "True", reason: Ready, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
