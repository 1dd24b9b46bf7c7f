# Lets the agent save its renewed token for the hub. The hub's chart omits this, because its agent uses
# the token of its Pod.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-agent-token
  namespace: fairlead-system
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
  resourceNames: [fairlead-hub-token]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-agent-token
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-agent-token
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
