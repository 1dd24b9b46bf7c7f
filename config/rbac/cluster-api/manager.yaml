# Additional manager permissions for a hub that runs Cluster API.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-cluster-api
rules:
# Read spec.controlPlaneEndpoint to find out which object supplied a Cluster's endpoint, and the
# addresses of InfraMachines.
- apiGroups: [controlplane.cluster.x-k8s.io, infrastructure.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [get]
# Copy a ClusterEndpoint to the InfraClusters that require it.
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsclusters, azureclusters, hetznerclusters, metal3clusters, openstackclusters, proxmoxclusters]
  verbs: [patch]
# Manage the LoadBalancer that a Cluster requests with the class annotation.
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [create]
# Resolve the spec.serviceRef of ClusterEndpoints.
- apiGroups: [""]
  resources: [services]
  verbs: [get]
---
# Not bound by default. Bind it with a RoleBinding in each namespace that has ExternalControlPlanes,
# which need their kubeconfig Secrets. Without it, a Cluster's existing endpoint always counts as in
# use, and replacing it requires the fairlead.dev/accept-endpoint annotation.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-kubeconfig-reader
rules:
- apiGroups: [""]
  resources: [secrets]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-cluster-api
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-cluster-api
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
