# Lets an agent with --tunnel write its connectors' keys and alias table. ../tenant/agent-policy.yaml
# restricts the writes.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-agent-tunnel
  namespace: fairlead-system
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
  resourceNames: [fairlead-connector]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-agent-tunnel
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-agent-tunnel
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
