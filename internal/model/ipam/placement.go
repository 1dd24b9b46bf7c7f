package ipam

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Settings are the parts of a request that are stored with its allocation, because later decisions
// depend on them.
type Settings struct {
	// ServiceNamespace and Class are set only for the LoadBalancer of a tenant's Service or Gateway.
	ServiceNamespace, Class string
	SharingKey              string
	SharingNamespaces       []string
	// Replaces lists the foreign addresses that the LoadBalancer gave up for this allocation. A request
	// does not set it.
	Replaces []netip.Addr
}

func (s Settings) equal(o Settings) bool {
	return s.ServiceNamespace == o.ServiceNamespace && s.Class == o.Class && s.SharingKey == o.SharingKey &&
		slices.Equal(s.SharingNamespaces, o.SharingNamespaces) && slices.Equal(s.Replaces, o.Replaces)
}

// admits reports whether s consents to sharing an address with o.
func (s Settings) admits(o Settings) bool {
	return s.ServiceNamespace == o.ServiceNamespace || slices.Contains(s.SharingNamespaces, o.ServiceNamespace) || slices.Contains(s.SharingNamespaces, "*")
}

// sharingGroup is a sharing key within a hub namespace.
type sharingGroup struct{ namespace, key string }

// storeSettings updates the steps so that each Address records the LoadBalancer's class, Service namespace and
// sharing settings, on which later decisions depend. An address that has yet to be replaced after a change of
// class keeps its old class, so that the replacement is retried.
func (c *chooser) storeSettings(steps []Step) {
	for i := range steps {
		s, want := &steps[i], c.Settings
		at := slices.IndexFunc(s.Entry.Holders, func(h Holder) bool { return h.Ref == c.Ref })
		have := s.Entry.Holders[at].Settings
		want.Replaces = have.Replaces
		if c.isMisplaced(s.Entry) {
			want.Class = have.Class
		}
		if have.equal(want) || c.checkFrozen(s.Entry.Pool) != nil {
			continue
		}
		s.Entry.Holders = slices.Clone(s.Entry.Holders)
		s.Entry.Holders[at].Settings = want
		if s.Action == Keep {
			s.Action = Update
		}
	}
}

// isMisplaced reports whether a Service's owner has selected a class or pools that cannot provide
// e, or e has lost its DHCP lease. An administrator's edit of the class never makes an address
// misplaced.
func (c *chooser) isMisplaced(e Entry) bool {
	if p := c.pools[e.Pool]; p != nil && p.Leased && !p.contains(e) {
		return true
	}
	h, _ := e.Holder(c.Ref)
	classChanged := h.Settings.Class != "" && h.Settings.Class != c.Settings.Class
	return (classChanged || c.PoolsRequested) && !slices.Contains(c.Pools, e.Pool) || classChanged && e.ProxyPool != c.ProxyPool
}

// tryPublished allocates the address that clients already use for a LoadBalancer that holds none, for example
// after a migration from another load balancer. If that fails, it explains why the address cannot be kept. It
// returns nil, nil if there is no such address in the current IP family.
func (c *chooser) tryPublished() (steps []Step, problem *diagnostic.Problem) {
	for _, a := range c.Published {
		if !c.family.Has(a) {
			continue
		}
		steps, problem = c.tryAddress(a)
		if problem == nil {
			break
		}
		e, held := c.At(a)
		_, mine := e.Holder(c.Ref)
		pool, _, _ := c.poolAt(a)
		switch {
		case c.checkFrozen(e.Pool) != nil:
			problem = c.checkFrozen(e.Pool) // The Address may come from an outdated backup.
		case mine && e.Phase == Releasing:
		case c.isOccupied(pool, a): // The address is not lost, or a tenant could evict it by listing a Node.
		case isInUseReason(problem.Reason), held && (c.isForeign(e) || c.checkPorts(e, c.Ports, 0) != nil) && problem.Reason != clusterv1.ReasonPending:
			problem = diagnostic.Problemf(clusterv1.ReasonAddressLost, "The address %s cannot be kept because it is allocated to another load balancer. Update DNS records and clients when this one has a new address.", a)
		case problem.Reason == clusterv1.ReasonAddressNotInPool:
			problem = diagnostic.Problemf(problem.Reason, "The current address %s is in no available pool (%s). To keep it, select its pool or ask the hub administrator to add it to one. To give it up, request another address or recreate %s.", a, joinOrNone(c.Pools), c.requesterName())
		}
	}
	return steps, problem
}

// isForeign reports whether another hub namespace uses e.
func (c *chooser) isForeign(e Entry) bool {
	return slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.Namespace != c.Namespace })
}

// checkConsent returns a problem unless the Service's namespace already uses e or all holders admit it.
func (c *chooser) checkConsent(pool *poolState, e Entry) *diagnostic.Problem {
	if pool.SharingPolicy == SharingAny ||
		slices.ContainsFunc(e.Holders, func(h Holder) bool { return h.Settings.ServiceNamespace == c.Settings.ServiceNamespace }) ||
		!slices.ContainsFunc(e.Holders, func(h Holder) bool { return !h.Settings.admits(c.Settings) }) {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonAddressInUse, "The address %s is in use in another namespace. Request another address, "+
		"or ask the owners of the Services or Gateways that use it to add this namespace to their annotation %s.",
		e.Address, v1alpha1.AnnotationSharingNamespaces)
}

// withSameKey returns the allocations of other LoadBalancers with the request's sharing key, oldest
// first. Across namespaces, consent must be mutual, so that a guessed key attracts no Service.
func (c *chooser) withSameKey() (out []Entry) {
	for name := range c.byKey[sharingGroup{c.Namespace, c.Settings.SharingKey}] {
		e := c.entries[name]
		if e.Phase == Allocated && c.family.Has(e.Address) && !e.IsHostPort() && slices.ContainsFunc(e.Holders, func(h Holder) bool {
			return h.Ref != c.Ref && h.Namespace == c.Namespace && h.Settings.SharingKey == c.Settings.SharingKey && h.Settings.admits(c.Settings) && c.Settings.admits(h.Settings)
		}) {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, compareAges)
	return out
}

// checkShared returns a problem if the sharing key has no effect on the LoadBalancer's address e.
func (c *chooser) checkShared(e Entry) *diagnostic.Problem {
	others := c.withSameKey()
	if len(others) == 0 || slices.Contains(c.Published, e.Address) || slices.ContainsFunc(others, func(o Entry) bool { return o.Address == e.Address }) {
		return nil
	}
	return diagnostic.Problemf(clusterv1.ReasonAddressNotShared, "This load balancer has the address %s, but another with the sharing key %q has %s. To share that address, use different ports and the same pool, which must allow sharing. Then request the address or recreate %s.", e.Address, c.Settings.SharingKey, others[0].Address, c.requesterName())
}

// allocateAny chooses an address for a LoadBalancer that requests no specific one.
func (c *chooser) allocateAny() ([]Step, *diagnostic.Problem) {
	for _, e := range c.withSameKey() {
		if s, p := c.tryAllocate(e.Address, true); p == nil || p.Reason == clusterv1.ReasonPending {
			return s, p
		}
	}
	for _, e := range c.allReleasing {
		if s := c.tryReclaim(e); len(s) > 0 {
			return s, nil
		}
	}
	if s, p := c.tryReserved(); len(s) > 0 || p != nil {
		return s, p
	}
	return c.allocateNew()
}

// firstFree chooses the address of a pool for a request that names none: the lowest free one that the request
// does not exclude. It returns one that is reserved for a former holder only if there is no other. Suspects,
// the addresses that another host has seemed to use, are tried only in a second search (forAny).
func (c *chooser) firstFree(pool *poolState, a *rangeAllocator) (netip.Addr, bool) {
	inUse := func(at netip.Addr) bool { return c.isHeld(at) || c.isOccupied(pool, at) }
	usable := func(at netip.Addr) bool {
		return !inUse(at) && !c.Excluded.Has(at) && !c.isKeptForHub(at) && !c.avoids(at)
	}
	if c.search == forAny {
		return c.lowestSuspect(a, usable) // The previous search has tried the others.
	}

	at, ok := a.lowestFree(func(at netip.Addr) bool { return inUse(at) || c.suspects.Has(at) || c.isReserved(at) })
	if !ok {
		at, ok = c.nextToYield(pool, a)
	}
	if !ok || usable(at) {
		return at, ok
	}
	return a.find(func(at netip.Addr) bool { return usable(at) && !c.isReserved(at) })
}
