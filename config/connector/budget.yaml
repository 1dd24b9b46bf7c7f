apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: fairlead-connector
  namespace: fairlead-system
spec:
  maxUnavailable: 1
  # A connector that reaches no proxy must not block a node drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: fairlead
      app.kubernetes.io/component: connector
