apiVersion: v1
kind: Namespace
metadata:
  name: fairlead-aws-system
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-aws
  namespace: fairlead-aws-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-aws
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsnetworkloadbalancers, awselbclassicloadbalancers]
  verbs: [get, list, watch, patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsnetworkloadbalancers/status, awselbclassicloadbalancers/status]
  verbs: [patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsclusters, awsclustercontrolleridentities, awsclusterroleidentities, awsclusterstaticidentities]
  verbs: [get]
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers, clusters]
  verbs: [get, list, watch]
- apiGroups: [fairlead.dev]
  resources: [targetgroups, tenants, loadbalancerclasses, dnszones, dnsrecords]
  verbs: [get, list, watch]
- apiGroups: [fairlead.dev]
  resources: [dnsrecords, dnsrecords/status, dnszones/status]
  verbs: [patch]
# An annotation on the control plane object can link a LoadBalancer to its Cluster.
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [get]
# For credentialRef and identities. To restrict access to Secrets, use Roles with resourceNames.
- apiGroups: [""]
  resources: [secrets, namespaces]
  verbs: [get]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-aws
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: fairlead-aws}
subjects:
- {kind: ServiceAccount, name: fairlead-aws, namespace: fairlead-aws-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: leader-election
  namespace: fairlead-aws-system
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
  namespace: fairlead-aws-system
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: leader-election}
subjects:
- {kind: ServiceAccount, name: fairlead-aws, namespace: fairlead-aws-system}
---
# Lets the Fairlead manager create, adopt and delete the provider's objects.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager-of-aws
  labels:
    fairlead.dev/aggregate-to-manager: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsnetworkloadbalancers, awselbclassicloadbalancers]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsnetworkloadbalancertemplates, awselbclassicloadbalancertemplates]
  verbs: [get]
---
# Lets cluster operators edit these kinds, but not their status.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-operator-of-aws
  labels:
    fairlead.dev/aggregate-to-operator: "true"
rules:
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsnetworkloadbalancers, awsnetworkloadbalancertemplates, awselbclassicloadbalancers, awselbclassicloadbalancertemplates]
  verbs: [get, list, watch, create, update, patch, delete]
