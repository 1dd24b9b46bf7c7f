# Agent permissions in the hub. The manager binds this role in each Tenant's namespace. It excludes
# status updates, Secrets and other Leases.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-agent
rules:
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [fairlead.dev]
  resources: [targetgroups, routes, routecertificates]
  verbs: [get, list, watch, create, update, patch, delete]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, update, patch]
  resourceNames: [fairlead-agent]
# Renew its own token.
- apiGroups: [""]
  resources: [serviceaccounts/token]
  verbs: [create]
  resourceNames: [fairlead-agent]
# Follow a rotation of the hub's CA.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get]
  resourceNames: [kube-root-ca.crt]
# Read traffic metrics and access logs. See traffic.yaml.
- apiGroups: [fairlead.dev]
  resources: [traffic]
  verbs: [get]
# Read the manager's copy of the Tenant.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch]
  resourceNames: [fairlead-tenant]
---
# The cluster-scoped objects that every agent reads. Add nothing that an untrusted tenant must not see.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-discovery
rules:
- apiGroups: [fairlead.dev]
  resources: [loadbalancerclasses]
  verbs: [get, list, watch]
# The UID of kube-system identifies the hub.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
  resourceNames: [kube-system]
---
# This is the smallest group that contains all agents. A subject for each one would slow down every
# request to the API server.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-discovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-discovery
subjects:
- apiGroup: rbac.authorization.k8s.io
  kind: Group
  name: system:serviceaccounts
---
# The permission to edit a namespace's ConfigMaps must not suffice to change an agent's settings.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: fairlead-tenant-copy
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
    - apiGroups: [""]
      apiVersions: ["*"]
      operations: [CREATE, UPDATE]
      resources: [configmaps]
      resourceNames: [fairlead-tenant]
  validations:
  - expression: >-
      authorizer.group('fairlead.dev').resource('tenants').check('patch').allowed()
    message: >-
      the ConfigMap fairlead-tenant is a copy of a Tenant; ask a hub administrator to change the Tenant
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: fairlead-tenant-copy
spec:
  policyName: fairlead-tenant-copy
  validationActions: [Deny]
