# Additional manager permissions for AddressPools with spec.externalLoadBalancer.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-external-load-balancer
  namespace: fairlead-system
rules:
# ../hub/manager-policy.yaml restricts the writes to labeled objects.
- apiGroups: [""]
  resources: [services]
  verbs: [create, update, delete]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [create, update, delete]
# Most clouds report only in events whether they accepted a port.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-external-load-balancer
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-external-load-balancer
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
