# Additional manager permissions for LoadBalancers that target the hub's Nodes.
# ../hub/manager-policy.yaml restricts the patches to Fairlead's annotations.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-nodes
rules:
# Annotate Nodes with their state in each LoadBalancer.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list, watch, patch]
# Manage the generated TargetGroups.
- apiGroups: [fairlead.dev]
  resources: [targetgroups]
  verbs: [create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-nodes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-nodes
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
