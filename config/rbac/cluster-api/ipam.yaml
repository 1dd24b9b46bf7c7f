# Additional manager permissions, needed only for AddressPools with spec.ipam.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-ipam
rules:
# Claim addresses from an IPAM provider, and return them.
- apiGroups: [ipam.cluster.x-k8s.io]
  resources: [ipaddressclaims]
  verbs: [list, watch, create, delete]
# Read the provider's answers.
- apiGroups: [ipam.cluster.x-k8s.io]
  resources: [ipaddresses]
  verbs: [list, watch]
# The in-cluster IPAM provider reports only here that a pool is exhausted.
- apiGroups: [ipam.cluster.x-k8s.io]
  resources: [inclusterippools, globalinclusterippools]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-ipam
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-ipam
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
