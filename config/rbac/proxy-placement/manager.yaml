# Additional manager permissions for --daemonset.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-proxy-placement
rules:
# Label surplus Nodes. ../hub/manager-policy.yaml restricts the patches to Fairlead's labels and annotations.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch, patch]
# Delete the decommissioned Proxies of those Nodes.
- apiGroups: [fairlead.dev]
  resources: [proxies]
  verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-proxy-placement
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-proxy-placement
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-proxy-placement
  namespace: fairlead-hosts
rules:
- apiGroups: [apps]
  resources: [daemonsets]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-proxy-placement
  namespace: fairlead-hosts
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-proxy-placement
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
