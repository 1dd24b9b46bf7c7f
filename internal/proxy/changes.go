package proxy

import (
	"maps"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// pendingChanges owns the changes from the hub that the loop has received but not yet applied and
// published. Only the loop's goroutine uses it. The zero value is empty.
type pendingChanges struct {
	// latest holds the latest change of each object. since is when the oldest arrived.
	latest map[changeKey]watch.Change
	since  time.Time
	// versions are the resource versions that the proxy acknowledges once it has applied the changes.
	versions watch.Versions
	// widened is true if versions must be acknowledged even without changes. See watch.Update.
	widened bool
}

type changeKey struct {
	resource watch.Resource
	key      watch.Key
}

// add records a change from a batch whose first change arrived at the given time.
func (p *pendingChanges) add(c watch.Change, arrived time.Time) {
	if p.latest == nil {
		p.latest = map[changeKey]watch.Change{}
	}
	p.latest[changeKey{c.Resource, c.Key}] = c
	if p.since.IsZero() {
		p.since = arrived
	}
}

// setVersions records the versions that the changes lead to.
func (p *pendingChanges) setVersions(versions watch.Versions, widened bool) {
	p.versions = versions
	p.widened = p.widened || widened
}

// describe adds the changes and their versions to an Update, which the reporter then saves and acknowledges.
func (p *pendingChanges) describe(update *report.Update) {
	update.State.Versions = p.versions
	update.Changes = slices.Collect(maps.Values(p.latest))
	update.Lazy = len(p.latest) > 0
	update.Urgent = p.widened
}

// reset forgets the changes after they were applied. It keeps the versions.
func (p *pendingChanges) reset() {
	clear(p.latest)
	p.since = time.Time{}
	p.widened = false
}

// servedObjectChanged reports whether a pending change affects a Route or a LoadBalancer in config. The
// manager waits for the proxy to report such a change as applied, even if it has no effect on traffic.
func (p *pendingChanges) servedObjectChanged(config *lb.Config) bool {
	for _, c := range p.latest {
		if c.Resource == watch.Routes {
			return true
		}

		t := config.Tenants[lb.TenantID(c.Key.Namespace)]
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
