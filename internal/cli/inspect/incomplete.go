package inspect

import (
	"context"
	"slices"
)

// isEssential reports whether a diagnosis without the resource would be wrong instead of incomplete.
func isEssential(resource string) bool {
	return resource == "loadbalancers" || resource == "routes" || resource == "targetgroups"
}

// tolerate handles the error of a read that a command can do without. If h.Partial is set, it records err in
// h.Failures and returns nil, so that the command can print an incomplete result. Otherwise it returns err.
func (h *Hub) tolerate(err error) error {
	if err == nil || !h.Partial {
		return err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.Failures = append(h.Failures, err)
	return nil
}

// readObjects reads the cluster-wide objects into o, and the LoadBalancers, Routes and TargetGroups of a namespace.
// An empty namespace selects all.
func (h *Hub) readObjects(ctx context.Context, o *Objects, namespace string) error {
	steps := []func() error{
		func() error { return h.readCommon(ctx, o) },
		func() error { return h.readNamespaced(ctx, o, namespace) },
	}
	if h.Partial {
		slices.Reverse(steps) // Read the essential objects before the deadline can pass.
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}

	if o.IsForbidden("tenants") {
		for _, g := range o.TargetGroups {
			g.Status.Tenant = "" // Do not mistake an unreadable Tenant for a deleted one.
		}
	}
	return nil
}

// Cannot says why an action, such as "list Tenants", had no result.
func (o *Objects) Cannot(action string) string {
	if len(o.Failed) > 0 {
		return "could not " + action
	}
	return "no permission to " + action
}

// HasTenantObject reports whether the object being explained was found in the tenant cluster.
func (o *Objects) HasTenantObject() bool {
	return len(o.Services)+len(o.Ingresses)+len(o.Gateways)+len(o.ListenerSets)+len(o.GatewayRoutes)+len(o.Nodes) > 0
}

// AddTenantObjects copies the objects and events that were read from a tenant cluster from other into o, so that one
// Objects describes both the hub and that cluster.
func (o *Objects) AddTenantObjects(other *Objects) {
	o.Services = other.Services
	o.Ingresses = other.Ingresses
	o.Gateways = other.Gateways
	o.ListenerSets = other.ListenerSets
	o.GatewayRoutes = other.GatewayRoutes
	o.RoutePolicies = other.RoutePolicies
	o.UnreadPolicyNamespaces = other.UnreadPolicyNamespaces
	o.Nodes = other.Nodes
	o.Events = append(o.Events, other.Events...)
	o.EventsForbidden = append(o.EventsForbidden, other.EventsForbidden...)
}
