package ipam

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// supply holds the addresses that an IPAM provider has assigned to a pool.
type supply struct {
	offered   sets.Set[netip.Addr] // addresses, and those that collide with another use
	addresses sets.Set[netip.Addr]
	spare     sets.Set[netip.Addr] // the addresses without an Entry
	status    *SupplyStatus
}

// SupplyStatus describes the claims of a pool that gets its addresses from an IPAM provider. Its
// messages are for the hub administrator. The zero value means that nothing is wrong.
type SupplyStatus struct {
	// Unavailable says why claims cannot be read or written.
	Unavailable diagnostic.Problem
	// IPv4 and IPv6 say why a claim of that family yields no usable address.
	IPv4, IPv6 diagnostic.Problem
	// Unprotected describes allocated addresses that their source may assign again.
	Unprotected diagnostic.Problem
	// Returned is true if the pool is being deleted and has no claims left.
	Returned bool
}

// failure returns the reason why no new address of family f is to be expected, or "".
func (s *SupplyStatus) failure(f Family) string {
	switch {
	case s == nil:
		return ""
	case s.Unavailable.Reason != "":
		return s.Unavailable.Reason
	case f == IPv4:
		return s.IPv4.Reason
	}
	return s.IPv6.Reason
}

// UsesIPAM reports whether the pool gets its addresses from an IPAM provider.
func (p *Pool) UsesIPAM() bool { return len(p.IPAMFamilies) > 0 }

// UsesIPAM reports whether the named pool exists and gets its addresses from an IPAM provider.
func (l *Allocations) UsesIPAM(pool string) bool { return l.supplies[pool] != nil }

// syncSupplies gives each pool that uses IPAM a supply, and drops the supplies of deleted pools.
func (l *Allocations) syncSupplies() {
	supplies := map[string]*supply{}
	for name, p := range l.pools {
		if !p.UsesIPAM() {
			continue
		}
		supplies[name] = l.supplies[name]
		if supplies[name] == nil {
			supplies[name] = &supply{}
		}
	}
	l.supplies = supplies
}

// supplierOf returns the pool to which an IPAM provider has assigned an address, or nil.
func (l *Allocations) supplierOf(address netip.Addr) *poolState {
	for name, s := range l.supplies {
		if s.addresses.Has(address) {
			return l.pools[name]
		}
	}
	return nil
}

// updateSpare keeps track of which addresses from an IPAM provider are spare, that is, claimed by a pool but not
// allocated. Call it after an entry for the address is added or removed.
func (l *Allocations) updateSpare(address netip.Addr) {
	pool := l.supplierOf(address)
	if pool == nil {
		return
	}

	if l.isHeld(address) {
		l.supplies[pool.Name].spare.Delete(address)
	} else {
		l.supplies[pool.Name].spare.Insert(address)
	}
}

// lacksClaim reports whether e is from a pool that uses IPAM, which no longer has its address.
func (l *Allocations) lacksClaim(e Entry) bool {
	s := l.supplies[e.Pool]
	return s != nil && !s.addresses.Has(e.Address)
}

// Collision describes an address from an IPAM provider that has another use in the hub.
type Collision struct {
	// With names the other use, such as "AddressPool public".
	With string
	// Allocated is true if the pool had already allocated the address, and therefore keeps it.
	Allocated bool
	// WithHost is true if a Node or Machine has the address. The provider's next address may be usable.
	WithHost bool
}

// SetSupplied replaces the addresses that an IPAM provider has assigned to a pool. The pool does not
// allocate those in collisions. changed reports whether the pool gained or lost an address.
func (l *Allocations) SetSupplied(pool string, addresses []netip.Addr) (collisions map[netip.Addr]Collision, changed bool) {
	s := l.supplies[pool]
	if s == nil {
		return nil, false
	}

	p := l.pools[pool]
	if offered := sets.New(addresses...); !offered.Equal(s.offered) {
		s.offered, p.offered = offered, offered
		l.recountOccupied(p)
	}

	collisions = map[netip.Addr]Collision{}
	accepted := sets.New[netip.Addr]()
	spare := sets.New[netip.Addr]()
	for _, address := range addresses {
		e, held := l.At(address)
		allocated := held && e.Pool == pool
		if other := l.otherUse(pool, address); other != "" {
			collisions[address] = Collision{With: other, Allocated: allocated}
			if !allocated {
				continue
			}
		} else if l.isOccupied(p, address) {
			occupants := slices.Sorted(maps.Keys(p.occupied[address]))
			collisions[address] = Collision{With: diagnostic.List(occupants, 3), WithHost: true}
			continue
		}

		accepted.Insert(address)
		if !held {
			spare.Insert(address)
		}
	}

	changed = !accepted.Equal(s.addresses)
	s.addresses = accepted
	s.spare = spare
	return collisions, changed
}

// otherUse describes what uses an address apart from the given pool, such as another AddressPool or a proxy's host.
// It returns "" if nothing does.
func (l *Allocations) otherUse(pool string, address netip.Addr) string {
	if e, held := l.At(address); held && e.Pool != pool {
		return "an allocation of AddressPool " + e.Pool
	}
	if owner, _, _ := l.poolAt(address); owner != nil && owner.Name != pool {
		return "AddressPool " + owner.Name
	}
	if l.portEntries[address] > 0 {
		return "allocated ports of another AddressPool"
	}

	for _, hosts := range []map[string][]netip.Addr{l.hosts, l.inactiveHosts} {
		for _, addresses := range hosts {
			if slices.Contains(addresses, address) {
				return "the host address of a Proxy"
			}
		}
	}
	return ""
}

// SetSupplyStatus records the state of a pool's claims, and reports whether it changed.
func (l *Allocations) SetSupplyStatus(pool string, status SupplyStatus) bool {
	s := l.supplies[pool]
	if s == nil || s.status != nil && *s.status == status {
		return false
	}
	s.status = &status
	return true
}

// SupplyStatusOf returns the state of a pool's claims, or nil if they have not been read yet or the
// pool does not use IPAM. The result must not be modified.
func (l *Allocations) SupplyStatusOf(pool string) *SupplyStatus {
	if s := l.supplies[pool]; s != nil {
		return s.status
	}
	return nil
}

// Withdraw takes an address out of a pool, so that it can be returned to the IPAM provider. It
// refuses, and returns false, if the address is allocated, is being released or may still be served.
func (l *Allocations) Withdraw(pool string, address netip.Addr) bool {
	s := l.supplies[pool]
	if s == nil || !s.spare.Has(address) || l.isPaused(pool) {
		return false
	}

	s.addresses.Delete(address)
	s.spare.Delete(address)
	return true
}

// isPaused reports whether proxies may serve addresses of a pool that have no Entry.
func (l *Allocations) isPaused(pool string) bool {
	return l.checkFrozen(pool) != nil || l.isRestoring(pool)
}

// Want is an address that a request needs a pool to hold or get from its IPAM provider.
type Want struct {
	Pool   string
	Family Family
	// Address is a spare address that the pool must keep. It is invalid if a new one is needed.
	Address netip.Addr
}

// allocateSupplied allocates a spare address of a pool that uses IPAM, and records what the request
// needs from the provider. The problem has the reason Pending if an address can be expected soon.
func (c *chooser) allocateSupplied(pool *poolState) ([]Step, *diagnostic.Problem) {
	family := c.family
	if family == AnyFamily {
		family = pool.IPAMFamilies[0]
	}

	s := c.supplies[pool.Name]
	for _, address := range slices.SortedFunc(maps.Keys(s.spare), netip.Addr.Compare) {
		if !family.Has(address) || c.isKeptForHub(address) || c.promised.Has(address) || c.isOccupied(pool, address) {
			continue
		}
		// The pool keeps an excluded address too, because the provider would assign it again.
		c.wants = append(c.wants, Want{Pool: pool.Name, Family: family, Address: address})
		if !c.Excluded.Has(address) {
			return c.create(pool, address), nil
		}
	}

	c.wants = append(c.wants, Want{Pool: pool.Name, Family: family})
	switch s.status.failure(family) {
	case "":
		c.addUsage(pool.Name, usageDelta{1, 1})
		return nil, diagnostic.Problemf(clusterv1.ReasonPending,
			"Waiting for the IPAM provider of address pool %s to assign an %s address.", pool.Name, family)
	case clusterv1.ReasonPoolExhausted:
		c.awaitRelease(clusterv1.ReasonPoolExhausted, Scope{Pool: pool.Name})
		return nil, diagnostic.Problemf(clusterv1.ReasonPoolExhausted,
			"The IPAM provider of address pool %s has no free %s address. Delete an unused %s, or ask the hub administrator "+
				"to extend the provider's pool. Allocation is retried automatically.", pool.Name, family, c.deletableKinds())
	}
	return nil, diagnostic.Problemf(clusterv1.ReasonIPAMFailed,
		"Address pool %s cannot get an %s address from its IPAM provider. Ask the hub administrator to check the "+
			"AddressPool's conditions. Allocation is retried automatically.", pool.Name, family)
}

// Demand compares what a pool has from its IPAM provider with what it needs.
type Demand struct {
	// Missing is the number of additional addresses that requests wait for, by family.
	Missing map[Family]int
	// Unused holds the addresses that are not allocated, being released, reserved or wanted.
	Unused sets.Set[netip.Addr]
	// Unclaimed lists the pool's allocations, in any phase, whose address it no longer has. It is sorted.
	Unclaimed []netip.Addr
	// Paused is true while nothing may be returned, because the hub is being restored.
	Paused bool
}

// promise is the quota that the older waiting requests of a namespace are going to use.
type promise struct {
	loadBalancers, ports, addresses int
	perPool                         map[string]int
}

// DemandOf returns how many more addresses a pool must claim from its IPAM provider, and which it can return.
// waiting holds the requests that lack an address, oldest first. What they want counts against their quotas,
// as if it were allocated.
func (l *Allocations) DemandOf(pool string, waiting []Request) Demand {
	s := l.supplies[pool]
	if s == nil {
		return Demand{Paused: true}
	}

	d := Demand{
		Missing:   map[Family]int{},
		Unused:    sets.New[netip.Addr](),
		Unclaimed: l.unclaimed(pool),
		Paused:    l.isPaused(pool),
	}
	promised := sets.New[netip.Addr]()
	promises := map[string]*promise{}
	for _, n := range waiting {
		if !slices.ContainsFunc(n.Pools, l.UsesIPAM) {
			continue
		}
		if promises[n.Namespace] == nil {
			promises[n.Namespace] = &promise{perPool: map[string]int{}}
		}

		c := l.newChooser(n, nil)
		c.promised = promised
		c.decide()
		for _, w := range c.wantsWithinQuota(promises[n.Namespace]) {
			if w.Address.IsValid() {
				promised.Insert(w.Address)
			} else if w.Pool == pool {
				d.Missing[w.Family]++
			}
		}
	}

	for address := range s.spare {
		// Reservations end with the pool, as they do for a pool of ranges.
		if !promised.Has(address) && (!l.isReserved(address) || l.pools[pool].Deleting) {
			d.Unused.Insert(address)
		}
	}
	return d
}

// wantsWithinQuota returns those of the LoadBalancer's wanted IPAM addresses that its quota allows, so that the pool
// does not claim addresses that it could not allocate. p is the quota that older waiting requests of the namespace
// will use. The result is added to p.
func (c *chooser) wantsWithinQuota(p *promise) []Want {
	c.Owner.Quota.LoadBalancers = reduceLimit(c.Owner.Quota.LoadBalancers, p.loadBalancers)
	c.Owner.Quota.Ports = reduceLimit(c.Owner.Quota.Ports, p.ports)
	c.newAddresses = p.addresses
	c.newEntries = p.perPool

	var out []Want
	for _, w := range c.wants {
		if c.checkQuota(c.pools[w.Pool], usageDelta{1, 1}) != nil {
			break
		}
		c.addUsage(w.Pool, usageDelta{1, 1})
		out = append(out, w)
	}

	p.addresses = c.newAddresses
	if len(out) > 0 && len(c.allAllocated) == 0 {
		p.loadBalancers++
		p.ports += len(c.Ports)
	}
	return out
}

func reduceLimit(limit, used int) int {
	if limit == Unlimited {
		return limit
	}
	return max(limit-used, 0)
}

// unclaimed returns the pool's allocated or releasing addresses that its IPAM provider no longer assigns to it, in
// order. It scans the entries only if the counters show that there are any.
func (l *Allocations) unclaimed(pool string) []netip.Addr {
	p, s := l.pools[pool], l.supplies[pool]
	if p.allocated+p.releasing == int64(len(s.addresses)-len(s.spare)) {
		return nil
	}

	var out []netip.Addr
	for _, e := range l.entries {
		if e.Pool == pool && l.lacksClaim(e) {
			out = append(out, e.Address)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return out
}
