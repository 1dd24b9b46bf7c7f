# Manager permissions for ExternalControlPlanes and UnmanagedClusters. If the hub runs Cluster API, also
# apply ../cluster-api and bind fairlead-kubeconfig-reader. Otherwise, this role is unused.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager-control-planes
rules:
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [externalcontrolplanes]
  verbs: [get, list, watch]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [externalcontrolplanes/status]
  verbs: [patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [unmanagedclusters]
  verbs: [get, list, watch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [unmanagedclusters/status]
  verbs: [patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-manager-control-planes
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-manager-control-planes
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
