# The agent keeps only the certificates, TLS keys and password hashes of Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-agent-secrets
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [list, watch]
---
# With `fairlead agent --secret-namespaces`, replace this with a RoleBinding in each of those namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-agent-secrets
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-agent-secrets
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
