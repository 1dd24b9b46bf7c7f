# Agent permissions in a tenant cluster: read Nodes, Pods and Services, and publish Service addresses.
# The role is distinct from the hub's fairlead-agent ClusterRole, so that a cluster can be both hub and
# tenant. agent-policy.yaml restricts the writes.
apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-agent
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-agent-tenant
rules:
- apiGroups: [""]
  resources: [nodes]
  verbs: [list, watch]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [services/status]
  verbs: [patch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [list, watch]
# Verify that an endpoint is a Pod of its Service's namespace.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create]
# The UID of kube-system identifies the cluster.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
  resourceNames: [kube-system]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-agent
  namespace: fairlead-system
rules:
# Leader election of agents with several replicas.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, update]
  resourceNames: [fairlead-agent]
# Maintain the Service with which proxies test direct forwarding.
- apiGroups: [""]
  resources: [services]
  verbs: [create]
- apiGroups: [""]
  resources: [services]
  verbs: [delete]
  resourceNames: [fairlead-direct-probe]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-agent-tenant
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-agent-tenant
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-agent
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-agent
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
