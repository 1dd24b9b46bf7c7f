apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-haproxy-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-haproxy
  namespace: fairlead-haproxy-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-haproxy
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [haproxyloadbalancers]
  verbs: [get, list, watch, patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [haproxyloadbalancers/status]
  verbs: [patch]
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers, clusters]
  verbs: [get, list, watch]
- apiGroups: [fairlead.dev]
  resources: [targetgroups, tenants, loadbalancerclasses]
  verbs: [get, list, watch]
# An annotation on the control plane object can link a LoadBalancer to its Cluster.
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [get]
# For credentialRef. To restrict access to Secrets, use Roles with resourceNames.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-haproxy
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-haproxy}
subjects:
- {kind: ServiceAccount, name: fairlead-haproxy, namespace: fairlead-haproxy-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leader-election
  namespace: fairlead-haproxy-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update]
- apiGroups: [""]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: leader-election
  namespace: fairlead-haproxy-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: leader-election}
subjects:
- {kind: ServiceAccount, name: fairlead-haproxy, namespace: fairlead-haproxy-system}
---
# Lets the Fairlead manager create, adopt and delete the provider's objects.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager-of-haproxy
  labels:
    fairlead.dev/aggregate-to-manager: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [haproxyloadbalancers]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [haproxyloadbalancertemplates]
  verbs: [get]
---
# Lets cluster operators edit these kinds, but not their status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-operator-of-haproxy
  labels:
    fairlead.dev/aggregate-to-operator: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [haproxyloadbalancers, haproxyloadbalancertemplates]
  verbs: [get, list, watch, create, update, patch, delete]
