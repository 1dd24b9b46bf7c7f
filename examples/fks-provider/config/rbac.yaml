# RBAC for fks-provider, which writes only its own kinds, ClusterEndpoints and Secrets.
apiVersion: v1
kind: Namespace
metadata:
  name: fks-provider-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fks-provider
  namespace: fks-provider-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fks-provider
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fksclusters]
  verbs: [get, list, watch, patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fksclusters/status]
  verbs: [patch]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [fkscontrolplanes]
  verbs: [get, list, watch, patch]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [fkscontrolplanes/status]
  verbs: [patch]
- apiGroups: [cluster.x-k8s.io]
  resources: [clusters]
  verbs: [get, list, watch]
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterendpoints]
  verbs: [get, list, watch, create, patch]
# For kubeconfig Secrets. To restrict access, use a Role in each Cluster namespace instead.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fks-provider
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fks-provider
subjects:
- kind: ServiceAccount
  name: fks-provider
  namespace: fks-provider-system
---
# Lets Cluster API's controllers manage the FKS objects that Clusters refer to.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fks-provider-for-cluster-api
  labels:
    cluster.x-k8s.io/aggregate-to-manager: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fksclusters, fksclustertemplates]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [fkscontrolplanes, fkscontrolplanetemplates]
  verbs: [get, list, watch, create, update, patch, delete]
---
# Lets cluster operators edit these kinds, but not their status.
# Aggregated into the ClusterRole fairlead-provider-operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-operator-of-fks
  labels:
    fairlead.dev/aggregate-to-operator: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fksclusters, fksclustertemplates]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [fkscontrolplanes, fkscontrolplanetemplates]
  verbs: [get, list, watch, create, update, patch, delete]
