# With --metrics-secure, the manager and proxies authenticate and authorize scrapes through the hub.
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
  name: fairlead-metrics-review
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-metrics-review
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: system:serviceaccounts:fairlead-proxies
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: fairlead:proxies
---
# Allows reading metrics. Bind this role to the Prometheus ServiceAccount.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-metrics-reader
rules:
- nonResourceURLs: [/metrics]
  verbs: [get]
