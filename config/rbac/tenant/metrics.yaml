# With --metrics-secure, the agent authenticates and authorizes scrapes through its cluster. Both roles
# are identical to the hub's, so that a cluster can be both hub and tenant.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-metrics-review
rules:
- apiGroups: [authentication.k8s.io]
  resources: [tokenreviews]
  verbs: [create]
- apiGroups: [authorization.k8s.io]
  resources: [subjectaccessreviews]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-agent-metrics-review
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-metrics-review
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
---
# Allows reading metrics. Bind this role to the Prometheus ServiceAccount.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-metrics-reader
rules:
- nonResourceURLs: [/metrics]
  verbs: [get]
