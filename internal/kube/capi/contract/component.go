package contract

import "fairlead.dev/fairlead/internal/model/diagnostic"

// Component names the manager or the agent in error messages about missing RBAC permissions.
type Component struct {
	Name string
	// RBACFix is a clause that says how to give the component access to Cluster API's resources.
	RBACFix string
}

// Manager describes the manager, which reconciles Clusters in the hub.
func Manager() Component {
	return Component{Name: "the manager", RBACFix: diagnostic.GrantPermissions("cluster-api")}
}

// Agent describes the agent, which reconciles Clusters if the management cluster is not the hub.
func Agent() Component {
	return Component{Name: "the agent", RBACFix: "apply config/rbac/management from the unpacked Helm chart"}
}
