# Manager permissions for provider resources, aggregated from ClusterRoles with this label. Each
# provider lists its resources explicitly, so a LoadBalancer cannot make the manager access others in
# the same API group, such as InfraClusters.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-providers
aggregationRule:
  clusterRoleSelectors:
  - matchLabels:
      fairlead.dev/aggregate-to-manager: "true"
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-providers
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-providers
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
