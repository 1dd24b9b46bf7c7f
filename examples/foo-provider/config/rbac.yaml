# RBAC for foo-provider, which writes only FooLoadBalancers and Events.
apiVersion: v1
kind: Namespace
metadata:
  name: foo-provider-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: foo-provider
  namespace: foo-provider-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: foo-provider
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fooloadbalancers]
  verbs: [get, list, watch, patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fooloadbalancers/status]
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
# A provider that sets Options.InfraClusters also reads those kinds to find credentials:
# - apiGroups: [infrastructure.cluster.x-k8s.io]
#   resources: [fooclusters]
#   verbs: [get]
#
# For credentialRef. To restrict access, use a Role with resourceNames instead.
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
  name: foo-provider
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: foo-provider
subjects:
- kind: ServiceAccount
  name: foo-provider
  namespace: foo-provider-system
---
# Lets the Fairlead manager create, adopt and delete FooLoadBalancers.
# Aggregated into the ClusterRole fairlead-providers.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager-of-foo
  labels:
    fairlead.dev/aggregate-to-manager: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fooloadbalancers]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fooloadbalancertemplates]
  verbs: [get]
---
# Lets cluster operators edit these kinds, but not their status.
# Aggregated into the ClusterRole fairlead-provider-operator.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-operator-of-foo
  labels:
    fairlead.dev/aggregate-to-operator: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [fooloadbalancers, fooloadbalancertemplates]
  verbs: [get, list, watch, create, update, patch, delete]
