# The control relies on health checks. The test removes a target when its Machine is gone.
apiVersion: cluster.x-k8s.io/v1beta1
kind: LoadBalancer
metadata: {name: without-hooks}
spec:
  className: control-planes
  selector:
    matchLabels: {app: without-hooks}
  ports: [{port: 6443}]
  healthCheck: {type: HTTPS, path: /readyz, interval: 3s, timeout: 3s}
  drainTimeout: 15s
---
apiVersion: fairlead.dev/v1alpha1
kind: TargetGroup
metadata:
  name: without-hooks
  labels: {app: without-hooks}
spec: {targets: []}
