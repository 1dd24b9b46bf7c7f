# Additional manager permissions for classes with spec.service. An EndpointSlice can divert the traffic
# of any Service in its namespace. To limit that, replace the ClusterRoleBinding with RoleBindings.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-service-backend
rules:
- apiGroups: [""]
  resources: [services]
  verbs: [create, update, delete]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-service-backend
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-service-backend
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
