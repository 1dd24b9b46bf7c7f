package contract

// Component names the manager or the agent in error messages about missing RBAC permissions.
type Component struct {
	Name string
	// RBACDir is the directory that contains the component's RBAC manifests.
	RBACDir string
}

// Manager describes the manager, which reconciles Clusters in the hub.
func Manager() Component { return Component{"the manager", "config/rbac/cluster-api"} }

// Agent describes the agent, which reconciles Clusters if the management cluster is not the hub.
func Agent() Component { return Component{"the agent", "config/rbac/management"} }
