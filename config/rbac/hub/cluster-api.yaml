# Manager permissions for ClusterEndpoints and Clusters. The manager does not start reconciling until it
# can watch both. If the hub runs Cluster API, also apply ../cluster-api. Otherwise, this role is
# unused.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager-cluster-api
rules:
# Generate ClusterEndpoints for Clusters that have none.
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterendpoints]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterendpoints/status]
  verbs: [patch]
# Set spec.controlPlaneEndpoint.
- apiGroups: [cluster.x-k8s.io]
  resources: [clusters]
  verbs: [get, list, watch, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-manager-cluster-api
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-manager-cluster-api
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
