package proxy

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// servedObjectChanged reports whether a pending change affects a Route or a LoadBalancer in p. The manager
// waits for the proxy to report such a change as applied, even if it has no effect on traffic.
func (l *loop) servedObjectChanged(p *lb.Config) bool {
	for _, c := range l.changes {
		if c.Resource == watch.Routes {
			return true
		}

		t := p.Tenants[lb.TenantID(c.Key.Namespace)]
		// A new control plane has an empty TargetGroup, and gets no Machines until it is programmed.
		if g, ok := c.Object.(*v1alpha1.TargetGroup); ok && len(g.Spec.Targets) == 0 && t != nil && len(t.Frontends) > 0 {
			return true
		}
		if c.Resource != watch.LoadBalancers {
			continue
		}
		if t != nil && (len(frontendsOf(t, c.Key.Name)) > 0 || slices.ContainsFunc(t.HTTPFrontends, func(f *lb.Frontend) bool { return f.ID.LoadBalancer == c.Key.Name })) {
			return true
		}
	}
	return false
}

// frontendsOf returns the frontends of the named LoadBalancer.
func frontendsOf(t *lb.Snapshot, name string) []*lb.Frontend {
	first, _ := slices.BinarySearchFunc(t.Frontends, name, func(f *lb.Frontend, name string) int { return strings.Compare(f.ID.LoadBalancer, name) })
	end := first
	for end < len(t.Frontends) && t.Frontends[end].ID.LoadBalancer == name {
		end++
	}
	return t.Frontends[first:end]
}

// isStructural reports whether c contains anything other than health changes.
func isStructural(c *lb.Changes) bool {
	return len(c.Listeners)+len(c.Frontends)+len(c.Pools)+len(c.Groups)+len(c.Limits)+len(c.HTTPFrontends)+len(c.Routes) > 0
}

// removesOrModifies reports whether c removes or modifies any existing part of the Config.
func removesOrModifies(c *lb.Changes) bool {
	return len(c.HTTPFrontends)+len(c.Routes) > 0 || slices.ContainsFunc(c.Listeners, func(x lb.ListenerChange) bool { return x.Old != nil }) ||
		slices.ContainsFunc(c.Frontends, func(x lb.FrontendChange) bool { return x.Old != nil }) ||
		slices.ContainsFunc(c.Pools, func(x lb.PoolChange) bool { return x.Old != nil }) ||
		slices.ContainsFunc(c.Groups, func(x lb.GroupChange) bool {
			return x.New == nil || slices.ContainsFunc(x.Targets, func(m lb.TargetChange) bool { return m.Old != nil })
		})
}
