# Optional permissions for `fairlead agent --management` to publish Cluster endpoints and reconcile
# ExternalControlPlanes and UnmanagedClusters. Without them, the agent still syncs Machine targets.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-management-endpoints
rules:
# Generate ClusterEndpoints for Clusters that have none.
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterendpoints]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [cluster.x-k8s.io]
  resources: [clusterendpoints/status]
  verbs: [patch]
# Set spec.controlPlaneEndpoint.
- apiGroups: [cluster.x-k8s.io]
  resources: [clusters]
  verbs: [get, list, watch, patch]
# Manage the LoadBalancer that a Cluster requests with the class annotation.
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [create]
# Read spec.controlPlaneEndpoint to find out which object supplied a Cluster's endpoint, and the
# addresses of InfraMachines.
- apiGroups: [controlplane.cluster.x-k8s.io, infrastructure.cluster.x-k8s.io]
  resources: ["*"]
  verbs: [get]
# Copy a ClusterEndpoint to the InfraClusters that require it.
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [awsclusters, azureclusters, hetznerclusters, metal3clusters, openstackclusters, proxmoxclusters]
  verbs: [patch]
# Reconcile ExternalControlPlanes and UnmanagedClusters.
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [externalcontrolplanes]
  verbs: [get, list, watch]
- apiGroups: [controlplane.cluster.x-k8s.io]
  resources: [externalcontrolplanes/status]
  verbs: [patch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [unmanagedclusters]
  verbs: [get, list, watch]
- apiGroups: [infrastructure.cluster.x-k8s.io]
  resources: [unmanagedclusters/status]
  verbs: [patch]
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
  name: fairlead-management-endpoints
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-management-endpoints
subjects:
- kind: ServiceAccount
  name: fairlead-agent
  namespace: fairlead-system
