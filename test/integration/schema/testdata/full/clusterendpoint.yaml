apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterEndpoint
metadata: {name: full}
spec: {cluster: my-cluster, host: my-cluster-123.elb.example, port: 6443, type: ExternalControlPlaneEndpoint, primary: true}
status:
  observedGeneration: 1
  conditions: [{type: Surfaced, status: "True", reason: Surfaced, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
---
apiVersion: cluster.x-k8s.io/v1beta1
kind: ClusterEndpoint
metadata: {name: full-service}
spec: {cluster: my-cluster, serviceRef: {name: my-cluster-api, port: 6443}, type: apiserver}
status:
  host: 192.0.2.20
  port: 6443
  conditions: [{type: Surfaced, status: "False", reason: NotPrimary, message: m, lastTransitionTime: "2026-01-02T03:04:05Z", observedGeneration: 1}]
