package recovery

import (
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// allocationDiff tracks how the addresses that the proxy serves differ from those allocated in a
// restored hub. A claim is an address that is served but not allocated.
type allocationDiff struct {
	claimsByAddress   map[watch.Key][]string
	claimsByNamespace map[string]map[watch.Key][]v1alpha1.AddressClaim
	// claims is an immutable, sorted copy of claimsByNamespace for reporting.
	claims map[string][]v1alpha1.AddressClaim
	// extra records allocations that exist in the hub but that this proxy does not serve, as a list
	// of namespaces per Address. extraCount counts them per namespace. The proxy does not serve these
	// allocations yet, because another proxy may serve the address for a different LoadBalancer.
	extra      map[watch.Key][]string
	extraCount map[string]int
}

// canResync reports whether the proxy may replace its copy of an object with the restored hub's
// version.
func (p *Store) canResync(r watch.Resource, k watch.Key) bool {
	switch r.ResyncScope() {
	case watch.ResyncByAddress:
		return len(p.claimsByAddress[k]) == 0 && len(p.extra[k]) == 0
	case watch.ResyncByNamespace:
		return p.resynced[k.Namespace] || p.phase == ResyncingNamespaces && !p.pending[k.Namespace]
	case watch.ResyncByClass:
		return !p.isClassPending(k.Name)
	case watch.ResyncByTenant:
		return !p.isTenantPending(p.observed[r][k]) && !p.isTenantPending(p.effective[r][k])
	}
	return false
}

// isTenantPending reports whether the Tenant's namespace still uses its objects from before the hub
// restore. o may be nil.
func (p *Store) isTenantPending(o watch.Object) bool {
	t, _ := o.(*v1alpha1.Tenant)
	return t != nil && p.pending[t.NamespaceName()]
}

// isClassPending reports whether the class is used in a namespace that has not yet recovered from
// the hub restore.
func (p *Store) isClassPending(class string) bool {
	for k := range p.allocated {
		if l, ok := p.effective[watch.LoadBalancers][k].(*clusterv1.LoadBalancer); ok && p.pending[k.Namespace] && l.Spec.ClassName == class {
			return true
		}
	}
	return false
}

// resync replaces the proxy's copies of objects with the restored hub's versions, as far as that is safe now,
// and advances the phase. resyncState lists the rules. The first call after the relist compares all objects.
// Later calls start from changes, the latest watch events. It returns the changes that took effect.
func (p *Store) resync(changes []watch.Change) (out []watch.Change) {
	touched := map[string]bool{}
	if p.phase == Listing {
		p.phase = ResyncingAddresses
		p.pending, p.resynced = map[string]bool{}, map[string]bool{}
		p.allocationDiff = allocationDiff{claimsByAddress: map[watch.Key][]string{}, claimsByNamespace: map[string]map[watch.Key][]v1alpha1.AddressClaim{}, extra: map[watch.Key][]string{}, extraCount: map[string]int{}}
		for r := range watch.NumResources {
			if r.ResyncScope() != watch.ResyncByNamespace {
				continue
			}
			for k := range p.effective[r] {
				p.pending[k.Namespace] = true
			}
		}
		all := maps.Clone(p.effective[watch.Addresses])
		maps.Copy(all, p.observed[watch.Addresses])
		out = p.compareAll(maps.Keys(all), touched)
		out = append(out, p.advance(p.differences(p.canResync), touched)...)
	} else {
		if p.phase == ResyncingAddresses {
			out = p.compareAll(addressesIn(changes), touched)
		}
		var eligible []watch.Change
		for _, c := range changes {
			if p.canResync(c.Resource, c.Key) {
				eligible = append(eligible, c)
			}
		}
		out = append(out, p.advance(eligible, touched)...)
	}
	for {
		observed := tenancy.TenantsByNamespace(tenantsIn(&p.observed))
		effective := tenancy.TenantsByNamespace(tenantsIn(&p.effective))
		resynced := map[string]bool{}
		for ns := range p.pending {
			if len(p.claimsByNamespace[ns]) == 0 && p.canResyncNamespace(ns, observed[ns], effective[ns]) {
				resynced[ns] = true
			}
		}
		if len(resynced) == 0 {
			break
		}
		for ns := range resynced {
			delete(p.pending, ns)
			p.resynced[ns] = true
		}
		out = append(out, p.advance(p.differences(p.canResync), touched)...)
	}
	if p.phase == ResyncingAddresses && len(p.claimsByAddress) == 0 {
		p.phase = ResyncingNamespaces // The hub has a record of every served address again, so the proxy can accept new ones.
		p.extra, p.extraCount = nil, nil
		out = append(out, p.advance(p.differences(p.canResync), touched)...)
	}
	if p.phase == ResyncingNamespaces && len(p.pending) == 0 {
		return append(out, p.finishResync()...)
	}
	p.updateClaims(touched)
	p.updateState(len(touched) > 0)
	return out
}

// canResyncNamespace reports whether the proxy may replace its copies of a namespace's objects with the
// restored hub's versions. If the namespace carries traffic, its agent must first have rewritten them, which
// it confirms in the Tenant's status.agentEpoch. observed is the namespace's Tenant in the hub, and effective
// is the proxy's copy of that Tenant.
func (p *Store) canResyncNamespace(namespace string, observed, effective *v1alpha1.Tenant) bool {
	switch {
	case p.allocatedIn[namespace] == 0 && p.extraCount[namespace] == 0 && p.routesIn[namespace] == 0: // A resync cannot disrupt traffic.
		return true
	case observed != nil:
		return observed.Status.AgentEpoch > p.epoch
	}
	return effective == nil // A namespace without a Tenant has no agent to wait for.
}

// advance applies changes from a restored hub that are safe to serve, and returns those that took effect. If
// a change deletes the last LoadBalancer that uses an Address, the proxy no longer claims that Address, and
// advance also replaces its copy with the hub's.
func (p *Store) advance(changes []watch.Change, touched map[string]bool) (out []watch.Change) {
	for len(changes) > 0 {
		done := p.applyChanges(changes)
		out, changes = append(out, done...), nil
		for _, c := range done {
			if c.Resource != watch.LoadBalancers || c.Object != nil {
				continue
			}
			for _, k := range slices.Collect(maps.Keys(p.claimsByNamespace[c.Key.Namespace])) {
				if p.compare(k, touched); p.canResync(watch.Addresses, k) {
					changes = append(changes, watch.Change{Resource: watch.Addresses, Key: k, Object: p.observed[watch.Addresses][k]})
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

// compareAll records, for each Address in keys, how the proxy's copy differs from the hub's. If the
// state that the proxy loaded from disk may be older than the hub's, compareAll first applies the
// Addresses that the hub has reallocated, and returns those changes.
func (p *Store) compareAll(keys func(func(watch.Key) bool), touched map[string]bool) (out []watch.Change) {
	all := slices.Collect(keys)
	if p.frozen.Stale {
		out = p.applyChanges(p.reallocated(all))
	}
	for _, k := range all {
		p.compare(k, touched)
	}
	return out
}

// compare records how the proxy's copy of an Address differs from that of a restored hub. A holder that only
// the proxy has becomes a claim, which the ProxyReport lists so that the manager recreates the allocation. A
// holder that only the hub has is extra, and is not served yet. compare sets touched for each namespace whose
// ProxyReport may need an update.
func (p *Store) compare(k watch.Key, touched map[string]bool) {
	for _, ns := range p.claimsByAddress[k] {
		touched[ns] = true
		delete(p.claimsByNamespace[ns], k)
		if len(p.claimsByNamespace[ns]) == 0 {
			delete(p.claimsByNamespace, ns)
		}
	}
	for _, ns := range p.extra[k] {
		p.extraCount[ns]--
		if p.extraCount[ns] == 0 {
			delete(p.extraCount, ns)
		}
	}
	delete(p.claimsByAddress, k)
	delete(p.extra, k)
	observed, effective := holdersInPool(p.observed[watch.Addresses][k], p.pool), holdersInPool(p.effective[watch.Addresses][k], p.pool)
	for _, h := range observed {
		if !isAllocated(effective, h) {
			p.extra[k] = append(p.extra[k], h.Namespace)
			p.extraCount[h.Namespace]++
		}
	}
	described := describesExternalPorts(p.observed[watch.Addresses][k])
	for _, h := range effective {
		if p.effective[watch.LoadBalancers][watch.Key{Namespace: h.Namespace, Name: h.Name}] == nil || described && isAllocated(observed, h) {
			continue
		}
		touched[h.Namespace] = true
		if p.claimsByNamespace[h.Namespace] == nil {
			p.claimsByNamespace[h.Namespace] = map[watch.Key][]v1alpha1.AddressClaim{}
		}
		p.claimsByNamespace[h.Namespace][k] = append(p.claimsByNamespace[h.Namespace][k], v1alpha1.AddressClaim{Address: k.Name, LoadBalancer: h.Name, Ports: h.Ports})
		p.claimsByAddress[k] = append(p.claimsByAddress[k], h.Namespace)
	}
}

// describesExternalPorts reports whether an Address behind an external load balancer lists all of its ports
// in spec.external. It is true for any other Address. After a restore, the manager first recreates the
// Address, and then copies those ports from the Service. Switching to the Address in between would drop the
// node ports.
func describesExternalPorts(o watch.Object) bool {
	a, _ := o.(*v1alpha1.Address)
	if a == nil || a.Spec.External == nil || a.Spec.Phase != v1alpha1.AddressAllocated {
		return true
	}
	held := map[string]bool{}
	for _, h := range a.Spec.Holders {
		for _, port := range h.Ports {
			held[port] = true
		}
	}
	return len(a.Spec.External.Ports) >= min(len(held), v1alpha1.MaxExternalPorts)
}

// isAllocated reports whether holders lists the same LoadBalancer as h, with all of h's ports.
func isAllocated(holders []v1alpha1.Holder, h v1alpha1.Holder) bool {
	return slices.ContainsFunc(holders, func(g v1alpha1.Holder) bool {
		return g.Namespace == h.Namespace && g.Name == h.Name && covers(g.Ports, h.Ports)
	})
}

// updateClaims rebuilds p.claims for the touched namespaces. Claims are the addresses that the proxy serves
// but that a restored hub has not allocated, and ProxyReports pass them to the manager. It copies the map,
// because earlier results of Frozen share it.
func (p *Store) updateClaims(touched map[string]bool) {
	if len(touched) == 0 {
		return
	}
	next := maps.Clone(p.claims)
	if next == nil {
		next = map[string][]v1alpha1.AddressClaim{}
	}
	for ns := range touched {
		delete(next, ns)
		if len(p.claimsByNamespace[ns]) > 0 {
			all := slices.Concat(slices.Collect(maps.Values(p.claimsByNamespace[ns]))...)
			slices.SortFunc(all, CompareClaims)
			next[ns] = all
		}
	}
	p.claims = next
}

// reallocated returns the changes that update the proxy's copies of Addresses that the hub has since
// allocated to another LoadBalancer or proxy pool. It is for a proxy that has started from a checkpoint and
// found its Proxy deleted. That checkpoint may be older than the hub, so the proxy gives up those addresses
// instead of claiming them.
func (p *Store) reallocated(keys []watch.Key) (out []watch.Change) {
	for _, k := range keys {
		o := p.effective[watch.Addresses][k]
		a, _ := p.observed[watch.Addresses][k].(*v1alpha1.Address)
		if o == nil || a == nil || o == watch.Object(a) {
			continue
		}
		effective := holdersInPool(o, p.pool)
		if slices.ContainsFunc(holdersInPool(a, a.Spec.ProxyPool), func(g v1alpha1.Holder) bool {
			return a.Spec.ProxyPool != p.pool || !slices.ContainsFunc(effective, func(h v1alpha1.Holder) bool { return g.Namespace == h.Namespace && g.Name == h.Name })
		}) {
			out = append(out, watch.Change{Resource: watch.Addresses, Key: k, Object: a})
		}
	}
	return out
}

// CompareClaims orders claims by address and LoadBalancer.
func CompareClaims(a, b v1alpha1.AddressClaim) int {
	if c := strings.Compare(a.Address, b.Address); c != 0 {
		return c
	}
	return strings.Compare(a.LoadBalancer, b.LoadBalancer)
}
