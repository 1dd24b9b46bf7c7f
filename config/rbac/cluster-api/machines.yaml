# Additional manager permissions, needed only if LoadBalancers have Machine targets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-machines
rules:
# Set deletion hooks, state annotations and the control plane LoadBalancer label.
- apiGroups: [cluster.x-k8s.io]
  resources: [machines]
  verbs: [get, list, watch, patch]
# Manage the generated TargetGroups.
- apiGroups: [fairlead.dev]
  resources: [targetgroups]
  verbs: [create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-machines
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-machines
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
