# Additional manager permissions for --auto-join-server. Also bind the ClusterRole
# fairlead-kubeconfig-reader of ../cluster-api in each namespace of --auto-join-namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-auto-join
rules:
- apiGroups: [fairlead.dev]
  resources: [tenants]
  verbs: [create, delete]
# The policy fairlead-manager-tokens limits this to automatically joined Tenants.
- apiGroups: [""]
  resources: [serviceaccounts/token]
  verbs: [create]
  resourceNames: [fairlead-agent]
# Agents get the manager's image.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get]
  resourceNames: [fairlead-manager]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-auto-join
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-auto-join
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
