# The minimum permissions that the manager needs in the hub. manager-policy.yaml restricts them further.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: fairlead-manager
rules:
# Set the default class, finalizer, allocated addresses and status.
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [get, list, watch, patch, delete]
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers/status]
  verbs: [patch]
# Watch the objects of classes with spec.service. ../service-backend grants write access.
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
# Exclude the hub's Service networks from the Tenants' targets.
- apiGroups: [networking.k8s.io]
  resources: [servicecidrs]
  verbs: [list]
# Reserve the hub's Nodes for the hub's own Tenant.
- apiGroups: [""]
  resources: [nodes]
  verbs: [list]
# Record address allocations.
- apiGroups: [fairlead.dev]
  resources: [addresses]
  verbs: [get, list, watch, create, update, delete]
- apiGroups: [fairlead.dev]
  resources: [targetgroups, routes, multiclusterservices, proxypools, proxyreports, dnszones, dnsrecords]
  verbs: [get, list, watch]
# A DNSZone also reports that the permissions in ../dns are missing.
- apiGroups: [fairlead.dev]
  resources: [dnszones/status, proxypools/status]
  verbs: [patch]
# Mark proxies as down (spec.fenced), and ask them to renew their Leases.
- apiGroups: [fairlead.dev]
  resources: [proxies]
  verbs: [get, list, watch, patch]
# Mark the status of an unreachable proxy as unknown.
- apiGroups: [fairlead.dev]
  resources: [proxies/status]
  verbs: [patch]
# Check whether the Machine of an unreachable proxy still exists.
- apiGroups: [cluster.x-k8s.io]
  resources: [machines]
  verbs: [get, list]
# Set the finalizer that blocks deletion while the object is in use.
- apiGroups: [fairlead.dev]
  resources: [addresspools, loadbalancerclasses]
  verbs: [get, list, watch, patch]
- apiGroups: [fairlead.dev]
  resources: [addresspools/status, loadbalancerclasses/status, multiclusterservices/status, routes/status, targetgroups/status, tenants/status]
  verbs: [patch]
# Manage each Tenant's finalizer, namespace, and agent ServiceAccount and RBAC.
- apiGroups: [fairlead.dev]
  resources: [tenants]
  verbs: [get, list, watch, patch]
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get, list, watch, create, delete]
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [get, list, watch, create, delete]
- apiGroups: [""]
  resources: [resourcequotas]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [rbac.authorization.k8s.io]
  resources: [rolebindings]
  verbs: [get, list, watch, create, patch, delete]
# Copy each Tenant to its namespace, where its agent can read it.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [create]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch, patch, delete]
  resourceNames: [fairlead-tenant]
# Bind the agent's role in Tenant namespaces, and let proxies read the TLS keys of their pool.
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterroles]
  verbs: [bind]
  resourceNames: [fairlead-agent, fairlead-proxy-keys]
# Watch the heartbeats of proxies and agents. A separate Role covers leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, watch]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: fairlead-manager
  namespace: fairlead-system
rules:
# Write the objects that implement MultiClusterServices and the entry addresses of tunnels.
- apiGroups: [cluster.x-k8s.io]
  resources: [loadbalancers]
  verbs: [create]
- apiGroups: [fairlead.dev]
  resources: [routes, targetgroups]
  verbs: [create, patch, delete]
# Find the Service network with a dry run, in a hub without ServiceCIDRs. manager-policy.yaml prevents other uses.
- apiGroups: [""]
  resources: [services]
  verbs: [create]
# Leader election.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, update, patch]
  resourceNames: [fairlead-manager]
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: fairlead-manager
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: fairlead-manager
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: fairlead-manager
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: fairlead-manager
  namespace: fairlead-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: fairlead-manager
subjects:
- kind: ServiceAccount
  name: fairlead-manager
  namespace: fairlead-system
