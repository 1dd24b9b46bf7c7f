# Connectors read their keys and the alias table. They have no credentials for the hub.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-connector
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-connector
  namespace: fairlead-system
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [list, watch]
  resourceNames: [fairlead-connector]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-connector
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-connector
subjects:
- kind: ServiceAccount
  name: fairlead-connector
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-connector-metrics-review
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-metrics-review
subjects:
- kind: ServiceAccount
  name: fairlead-connector
  namespace: fairlead-system
