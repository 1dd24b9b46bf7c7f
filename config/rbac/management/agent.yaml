# Permissions that `fairlead agent --management` needs in addition to ../tenant, in a Cluster API
# management cluster with a remote hub.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-management
rules:
# Copy LoadBalancers to the hub, and their status back.
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [get, list, watch, patch]
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers/status]
  verbs: [patch]
# Set deletion hooks, state annotations and the control plane LoadBalancer label.
- apiGroups: [cluster.x-k8s.io]
  resources: [machines]
  verbs: [get, list, watch, patch]
# Manage the generated TargetGroups that the agent copies to the hub.
- apiGroups: [fairlead.dev]
  resources: [targetgroups]
  verbs: [get, list, watch, create, patch, delete]
# Update the count of repeated events.
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [patch]
# Check whether a Cluster or its control plane is paused or being deleted.
- apiGroups: [cluster.x-k8s.io]
  resources: [clusters]
  verbs: [get, list, watch]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [get]
---
# Detect a manager in this cluster, which would reconcile the same Machines.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-management
  namespace: fairlead-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get]
  resourceNames: [fairlead-manager]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-management
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-management
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-management
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-management
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
