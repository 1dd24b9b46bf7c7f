package lb

import (
	"fmt"
	"strings"
)

// Changes is the sorted difference between two Configs. It lets a data plane apply updates
// incrementally. In each change, Old is nil for an added object and New is nil for a removed one.
type Changes struct {
	Listeners   []ListenerChange
	Frontends   []FrontendChange
	Pools       []PoolChange
	Groups      []GroupChange
	Health      []HealthChange
	Permissions []PermissionChange
	Limits      []LimitsChange
	// Disconnected lists the targets that were added to Config.Disconnected, or removed from it.
	Disconnected []DisconnectionChange
	// HTTPFrontends and Routes concern only the layer 7 data plane. Routes lists the tenants whose
	// Routes changed.
	HTTPFrontends []FrontendChange
	Routes        []TenantID
}

// Empty reports whether there are no changes.
func (c *Changes) Empty() bool {
	layer4 := len(c.Listeners) + len(c.Frontends) + len(c.Pools) + len(c.Groups)
	health := len(c.Health) + len(c.Disconnected)
	tenants := len(c.Permissions) + len(c.Limits)
	return layer4+health+tenants+len(c.HTTPFrontends)+len(c.Routes) == 0
}

// String returns the number of changes of each kind, or "" if there are none.
func (c *Changes) String() string {
	var parts []string
	for _, part := range []struct {
		n    int
		kind string
	}{
		{len(c.Listeners), "listeners"}, {len(c.Frontends), "frontends"}, {len(c.Pools), "pools"},
		{len(c.Groups), "groups"}, {len(c.Health), "health statuses"}, {len(c.Permissions), "permissions"}, {len(c.Limits), "tenant limits"},
		{len(c.HTTPFrontends), "HTTP frontends"}, {len(c.Routes), "route tables"}, {len(c.Disconnected), "disconnected targets"},
	} {
		if part.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", part.n, part.kind))
		}
	}
	return strings.Join(parts, ", ")
}

// ListenerChange describes a listener that was added or removed, or whose frontends changed.
type ListenerChange struct {
	Socket   Socket
	Old, New *Listener
}

// FrontendChange describes an added, removed or updated frontend.
type FrontendChange struct {
	ID       FrontendID
	Old, New *Frontend
}

// PoolChange describes an added, removed or updated Pool of targets.
type PoolChange struct {
	Tenant   TenantID
	ID       PoolID
	Old, New *Pool
}

// GroupChange describes an added, removed or updated target group and its changed targets.
type GroupChange struct {
	Tenant   TenantID
	ID       GroupID
	Old, New *Group
	Targets  []TargetChange
}

// TargetChange describes an added, removed or updated target.
type TargetChange struct {
	Key      TargetKey
	Old, New *Target
}

// LimitsChange describes a change in a tenant's limits. A missing tenant has zero Limits.
type LimitsChange struct {
	Tenant   TenantID
	Old, New Limits
}

// PermissionChange describes an added, removed or updated Permission.
type PermissionChange struct {
	Tenant   TenantID
	Old, New *Permission
}

// HealthChange describes a change in the health status of a probe.
type HealthChange struct {
	Probe    Probe
	Old, New HealthStatus
}

// DisconnectionChange describes a target that was added to Config.Disconnected, or removed from it.
type DisconnectionChange struct {
	Target PoolTarget
	Added  bool
}
