package recovery

import (
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// allocationDiff tracks, per Address, how the served allocations differ from the hub's. A claim is
// a served allocation that the hub lacks. An Address stays frozen while it differs.
type disputed struct {
	// These maps index the claims by Address and by namespace.
	addresses map[watch.Key][]string
	within    map[string]map[watch.Key][]v1alpha1.ServedAddress
	// claims is an immutable, sorted copy of claimsByNamespace for reporting.
	serves map[string][]v1alpha1.ServedAddress
	// extra lists the namespaces to which the hub allocates more of an Address than the proxy serves.
	// extraCount counts them. These allocations wait, because another proxy may still claim them.
	more   map[watch.Key][]string
	moreIn map[string]int
}

// canResync reports whether the hub's version of an object may take effect.
func (p *Store) thaws(r watch.Resource, k watch.Key) bool {
	switch r.ResyncScope() {
	case watch.ResyncByAddress:
		return len(p.addresses[k]) == 0 && len(p.more[k]) == 0
	case watch.ResyncByNamespace:
		return p.thawed[k.Namespace] || p.phase == ResyncingNamespaces && !p.still[k.Namespace]
	case watch.ResyncByClass:
		return !p.stillOf(k.Name)
	case watch.ResyncByTenant:
		return !p.stillUnder(p.heard[r][k]) && !p.stillUnder(p.shown[r][k])
	}
	return false
}

// isTenantPending reports whether the Tenant's namespace has yet to resync. o may be nil.
func (p *Store) stillUnder(o watch.Object) bool {
	t, _ := o.(*v1alpha1.Tenant)
	return t != nil && p.still[t.NamespaceName()]
}

// isClassPending reports whether a served LoadBalancer uses the class in a namespace that has yet
// to resync.
func (p *Store) stillOf(class string) bool {
	for k := range p.granted {
		if l, ok := p.shown[watch.LoadBalancers][k].(*clusterv1.LoadBalancer); ok && p.still[k.Namespace] && l.Spec.ClassName == class {
			return true
		}
	}
	return false
}

// resync puts every eligible observed object into effect. changes are the latest watch events.
func (p *Store) thaw(changes []watch.Change) (out []watch.Change) {
	touched := map[string]bool{}
	if p.phase == Listing {
		p.phase = ResyncingAddresses
		p.still, p.thawed = map[string]bool{}, map[string]bool{}
		p.disputed = disputed{addresses: map[watch.Key][]string{}, within: map[string]map[watch.Key][]v1alpha1.ServedAddress{}, more: map[watch.Key][]string{}, moreIn: map[string]int{}}
		for r := range watch.NumResources {
			if r.ResyncScope() != watch.ResyncByNamespace {
				continue
			}
			for k := range p.shown[r] {
				p.still[k.Namespace] = true
			}
		}
		all := maps.Clone(p.shown[watch.Addresses])
		maps.Copy(all, p.heard[watch.Addresses])
		out = p.compareAll(maps.Keys(all), touched)
		out = append(out, p.advance(p.differences(p.thaws), touched)...)
	} else {
		if p.phase == ResyncingAddresses {
			out = p.compareAll(addressesIn(changes), touched)
		}
		var may []watch.Change
		for _, c := range changes {
			if p.thaws(c.Resource, c.Key) {
				may = append(may, c)
			}
		}
		out = append(out, p.advance(may, touched)...)
	}
	for {
		thawed, heard, shown := map[string]bool{}, tenantsByNamespace(&p.heard), tenantsByNamespace(&p.shown)
		for ns := range p.still {
			if len(p.within[ns]) == 0 && p.mayThaw(ns, heard[ns], shown[ns]) {
				thawed[ns] = true
			}
		}
		if len(thawed) == 0 {
			break
		}
		for ns := range thawed {
			delete(p.still, ns)
			p.thawed[ns] = true
		}
		out = append(out, p.advance(p.differences(p.thaws), touched)...)
	}
	if p.phase == ResyncingAddresses && len(p.addresses) == 0 {
		p.phase = ResyncingNamespaces // New namespaces and extra allocations take effect now.
		p.more, p.moreIn = nil, nil
		out = append(out, p.advance(p.differences(p.thaws), touched)...)
	}
	if p.phase == ResyncingNamespaces && len(p.still) == 0 {
		return append(out, p.caughtUp()...)
	}
	p.retell(touched)
	p.describe(len(touched) > 0)
	return out
}

// canResyncNamespace reports whether a namespace without claims may resync, given both versions of
// its Tenant.
func (p *Store) mayThaw(namespace string, heard, shown *v1alpha1.Tenant) bool {
	switch {
	case p.grantedIn[namespace] == 0 && p.moreIn[namespace] == 0: // There is no traffic to protect.
		return true
	case heard != nil:
		return heard.Status.AgentEpoch > p.epoch
	}
	return shown == nil // A namespace without a Tenant has no agent to wait for.
}

// advance applies changes, and then resyncs Addresses whose last claiming LoadBalancer was deleted.
func (p *Store) advance(changes []watch.Change, touched map[string]bool) (out []watch.Change) {
	for len(changes) > 0 {
		done := p.follow(changes)
		out, changes = append(out, done...), nil
		for _, c := range done {
			if c.Resource != watch.LoadBalancers || c.Object != nil {
				continue
			}
			for _, k := range slices.Collect(maps.Keys(p.within[c.Key.Namespace])) {
				if p.compare(k, touched); p.thaws(watch.Addresses, k) {
					changes = append(changes, watch.Change{Resource: watch.Addresses, Key: k, Object: p.heard[watch.Addresses][k]})
				}
			}
		}
	}
	return out
}

func addressesIn(changes []watch.Change) func(func(watch.Key) bool) {
	return func(yield func(watch.Key) bool) {
		for _, c := range changes {
			if c.Resource == watch.Addresses && !yield(c.Key) {
				return
			}
		}
	}
}

// compareAll calls compare for each Address. If the checkpoint may be stale, it first accepts the
// Addresses that the hub has reallocated, and returns those changes.
func (p *Store) compareAll(keys func(func(watch.Key) bool), touched map[string]bool) (out []watch.Change) {
	all := slices.Collect(keys)
	if p.frozen.Stale {
		out = p.follow(p.others(all))
	}
	for _, k := range all {
		p.compare(k, touched)
	}
	return out
}

// compare recomputes the allocationDiff of one Address. It adds namespaces with affected claims to
// touched.
func (p *Store) compare(k watch.Key, touched map[string]bool) {
	for _, ns := range p.addresses[k] {
		touched[ns] = true
		if delete(p.within[ns], k); len(p.within[ns]) == 0 {
			delete(p.within, ns)
		}
	}
	for _, ns := range p.more[k] {
		if p.moreIn[ns]--; p.moreIn[ns] == 0 {
			delete(p.moreIn, ns)
		}
	}
	delete(p.addresses, k)
	delete(p.more, k)
	heard, shown := grants(p.heard[watch.Addresses][k], p.pool), grants(p.shown[watch.Addresses][k], p.pool)
	for _, h := range heard {
		if !granted(shown, h) {
			p.more[k] = append(p.more[k], h.Namespace)
			p.moreIn[h.Namespace]++
		}
	}
	for _, h := range shown {
		if p.shown[watch.LoadBalancers][watch.Key{Namespace: h.Namespace, Name: h.Name}] == nil || granted(heard, h) {
			continue
		}
		touched[h.Namespace] = true
		if p.within[h.Namespace] == nil {
			p.within[h.Namespace] = map[watch.Key][]v1alpha1.ServedAddress{}
		}
		p.within[h.Namespace][k] = append(p.within[h.Namespace][k], v1alpha1.ServedAddress{Address: k.Name, LoadBalancer: h.Name, Ports: h.Ports})
		p.addresses[k] = append(p.addresses[k], h.Namespace)
	}
}

// isAllocated reports whether holders contains h with all of its ports.
func granted(by []v1alpha1.Holder, h v1alpha1.Holder) bool {
	return slices.ContainsFunc(by, func(g v1alpha1.Holder) bool {
		return g.Namespace == h.Namespace && g.Name == h.Name && covers(g.Ports, h.Ports)
	})
}

// updateClaims rebuilds p.claims for the touched namespaces.
func (p *Store) retell(touched map[string]bool) {
	if len(touched) == 0 {
		return
	}
	next := maps.Clone(p.serves)
	if next == nil {
		next = map[string][]v1alpha1.ServedAddress{}
	}
	for ns := range touched {
		delete(next, ns)
		if len(p.within[ns]) > 0 {
			all := slices.Concat(slices.Collect(maps.Values(p.within[ns]))...)
			slices.SortFunc(all, CompareClaims)
			next[ns] = all
		}
	}
	p.serves = next
}

// reallocated returns changes for the Addresses that the hub allocates to a different holder or
// proxy pool.
func (p *Store) others(keys []watch.Key) (out []watch.Change) {
	for _, k := range keys {
		o := p.shown[watch.Addresses][k]
		a, _ := p.heard[watch.Addresses][k].(*v1alpha1.Address)
		if o == nil || a == nil || o == watch.Object(a) {
			continue
		}
		shown := grants(o, p.pool)
		if slices.ContainsFunc(grants(a, a.Spec.ProxyPool), func(g v1alpha1.Holder) bool {
			return a.Spec.ProxyPool != p.pool || !slices.ContainsFunc(shown, func(h v1alpha1.Holder) bool { return g.Namespace == h.Namespace && g.Name == h.Name })
		}) {
			out = append(out, watch.Change{Resource: watch.Addresses, Key: k, Object: a})
		}
	}
	return out
}

// CompareClaims orders claims by address and LoadBalancer.
func CompareClaims(a, b v1alpha1.ServedAddress) int {
	if c := strings.Compare(a.Address, b.Address); c != 0 {
		return c
	}
	return strings.Compare(a.LoadBalancer, b.LoadBalancer)
}
