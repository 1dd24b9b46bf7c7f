# Additional manager permissions for DNSZones.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-dns
rules:
- apiGroups: [fairlead.dev]
  resources: [dnsrecords]
  verbs: [create, patch, delete]
- apiGroups: [fairlead.dev]
  resources: [dnsrecords/status]
  verbs: [patch]
# Set the finalizer that blocks deletion while the zone has records.
- apiGroups: [fairlead.dev]
  resources: [dnszones]
  verbs: [patch]
# Request certificates for alternate endpoints.
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-dns
  namespace: fairlead-system
rules:
# Read the credentials for DNS servers.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
  resourceNames: [fairlead-dns]
- apiGroups: [externaldns.k8s.io]
  resources: [dnsendpoints]
  verbs: [get, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-dns
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-dns
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-dns
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-dns
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
