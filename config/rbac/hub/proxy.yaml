# Proxy permissions in the hub: read the configuration and report status. proxy-identity.yaml restricts
# each proxy's writes to objects with its name.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-proxy
rules:
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [get, list, watch]
- apiGroups: [fairlead.dev]
  resources: [targetgroups, routes, addresses, addresspools, loadbalancerclasses, tenants, proxypools]
  verbs: [get, list, watch]
# Register the Proxy and update its status.
- apiGroups: [fairlead.dev]
  resources: [proxies]
  verbs: [get, list, watch, create, update, patch]
- apiGroups: [fairlead.dev]
  resources: [proxies/status]
  verbs: [get, update, patch]
- apiGroups: [fairlead.dev]
  resources: [proxyreports]
  verbs: [get, list, watch, create, update, patch, delete]
# The UID of kube-system identifies the hub.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
  resourceNames: [kube-system]
---
# The manager binds this role to a pool's proxies in the namespaces that the pool may serve.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-proxy-keys
rules:
- apiGroups: [fairlead.dev]
  resources: [routecertificates]
  verbs: [list, watch]
# Watch the Tenant's own default certificate.
- apiGroups: [""]
  resources: [secrets]
  verbs: [list, watch]
  resourceNames: [fairlead-default-certificate]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-proxy
  namespace: fairlead-system
rules:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, update, patch]
# Follow a rotation of the hub's CA.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get]
  resourceNames: [kube-root-ca.crt]
# Read the BGP passwords.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
  resourceNames: [fairlead-bgp]
# Watch the default TLS certificate.
- apiGroups: [""]
  resources: [secrets]
  verbs: [list, watch]
  resourceNames: [fairlead-default-certificate]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-proxy
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-proxy
subjects:
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: system:serviceaccounts:fairlead-proxies
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: fairlead:proxies
- kind: ServiceAccount
  name: fairlead-proxy
  namespace: fairlead-hosts
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-proxy
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-proxy
subjects:
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: system:serviceaccounts:fairlead-proxies
- kind: Group
  apiGroup: rbac.authorization.k8s.io
  name: fairlead:proxies
- kind: ServiceAccount
  name: fairlead-proxy
  namespace: fairlead-hosts
