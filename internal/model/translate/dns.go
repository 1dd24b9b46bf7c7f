package translate

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/labels"
)

// Names returns the sorted, unique DNS names that each tenant's targets use, as of the last call to Config.
// The map is immutable, and the same map is returned until the names change. The proxy resolves these names,
// and passes the addresses to SetNames.
func (b *Builder) Names() map[lb.TenantID][]string {
	if b.neededNamesChanged {
		b.neededNamesChanged = false
		all := map[lb.TenantID][]string{}
		for _, n := range b.namespaces {
			if len(n.neededNames) > 0 {
				all[lb.TenantID(n.name)] = n.neededNames
			}
		}
		if !maps.EqualFunc(all, b.neededNames, slices.Equal[[]string]) {
			b.neededNames = all
		}
	}
	return b.neededNames
}

// SetNames replaces the resolved addresses of all DNS names. A name that is not in the map counts
// as unresolved. The caller must not modify the map afterwards.
func (b *Builder) SetNames(names map[string][]netip.Addr) {
	old := b.names
	b.names = names
	if maps.EqualFunc(old, names, slices.Equal[[]netip.Addr]) {
		return
	}
	for _, n := range b.namespaces {
		for name, g := range maps.Clone(n.dnsGroups) {
			if slices.ContainsFunc(g.names, func(x string) bool { return !slices.Equal(old[x], names[x]) }) &&
				n.putTargetGroup(name, parseTargetGroup(g.object, allowlistFor(n.tenant), n.admission, names)) {
				b.dirty[n.name] = n
			}
		}
	}
}

// syncNames collects the DNS names of the targets that the namespace's LoadBalancers and Routes select, and
// reports whether they changed. The proxy resolves only those names, so an unused TargetGroup causes no
// lookups.
func (n *namespace) syncNames() bool {
	var now []string
	for _, g := range n.dnsGroups {
		if n.selects(g, func(*targetSelection) bool { return true }) {
			now = append(now, g.names...)
		}
	}
	slices.Sort(now)
	now = slices.Compact(now)
	if slices.Equal(now, n.neededNames) {
		return false
	}
	n.neededNames = now
	return true
}

// unresolvedTargets returns a sorted list of the targets whose DNS name has no usable address,
// or has addresses that are disallowed or exceed the limit. It skips TargetGroups that receive no
// traffic.
func (n *namespace) unresolvedTargets() []lb.UnresolvedTarget {
	var out []lb.UnresolvedTarget
	for _, g := range n.dnsGroups {
		if len(g.unresolved) > 0 && n.selects(g, func(c *targetSelection) bool { return c.served != byFamily[int]{} }) {
			out = append(out, g.unresolved...)
		}
	}
	slices.SortFunc(out, lb.UnresolvedTarget.Compare)
	return out
}

// selects reports whether g matches any LoadBalancer or Route selector for which filter returns true. It is
// used for TargetGroups with DNS names, so that the proxy neither resolves nor reports the names of an unused
// group.
func (n *namespace) selects(g *targetGroup, filter func(*targetSelection) bool) bool {
	any := func(cs map[string]*targetSelection) bool {
		for _, c := range cs {
			if filter(c) && c.selector.Matches(labels.Set(g.object.Labels)) {
				return true
			}
		}
		return false
	}
	if any(n.selectionsByLabel[""]) {
		return true
	}
	for k, v := range g.object.Labels {
		if any(n.selectionsByLabel[k+"="+v]) {
			return true
		}
	}
	return false
}
