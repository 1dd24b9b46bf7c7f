package contract

// Component describes the program that runs the Cluster API controllers, for use in messages.
type Component struct {
	Name string
	// RBACDir is the directory that contains the component's RBAC manifests.
	RBACDir string
}

// Manager describes the manager, which reconciles Clusters in the hub.
func Manager() Component { return Component{"the manager", "config/rbac/cluster-api"} }

// Agent describes the agent, which reconciles Clusters in a management cluster with a remote hub.
func Agent() Component { return Component{"the agent", "config/rbac/management"} }
