apiVersion: infrastructure.cluster.x-k8s.io/v1beta1
kind: UnmanagedClusterTemplate
metadata: {name: full}
spec:
  template:
    metadata: {labels: {a: b}, annotations: {c: d}}
    spec: {}
