apiVersion: controlplane.cluster.x-k8s.io/v1beta1
kind: ExternalControlPlane
metadata: {name: full, labels: {cluster.x-k8s.io/cluster-name: my-cluster}}
spec:
  controlPlaneEndpoint: {host: api.example.com, port: 6443}
  clusterUID: 0a1b
status:
  observedGeneration: 1
  initialization: {controlPlaneInitialized: true}
  externalManagedControlPlane: true
  version: v1.37.0
  clusterUID: 0a1b
  conditions: [{type: Available, status: "True", reason: Available, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
