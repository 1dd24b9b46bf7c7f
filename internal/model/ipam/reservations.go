package ipam

import (
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Reservation keeps an address or port for the LoadBalancer that released it, because clients still
// use it. A shared address has one for each former holder.
type Reservation struct {
	Key    Key
	Holder Ref
	// Settings are the holder's. They say which other Services may request the address.
	Settings     Settings
	Since, Until time.Time
	// HubOnly keeps the address from all Tenants, even if the pool is exhausted.
	HubOnly bool
}

// Reserve records a reservation in place of the holder's previous one for the same key, if the pool
// can keep it. At the pool's limit, firstToYield selects one to end.
func (l *Allocations) Reserve(pool string, r Reservation) {
	if !l.canReserve(pool, r) {
		return
	}
	r.Key.Hosts = l.pools[pool].Hosts // The pool's status does not record it.

	l.reserved[r.Key] = append(l.reserved[r.Key], &r)
	l.endReservations(pool, func(old *Reservation) bool { return old.Key == r.Key && old.Holder == r.Holder })
	l.reservations[pool] = append(l.reservations[pool], &r)
	if all := l.reservations[pool]; len(all) > v1alpha1.MaxReservedAddresses {
		first := firstToYield(all)
		l.endReservations(pool, func(old *Reservation) bool { return old == first })
	}
}

// canReserve reports whether a pool can keep a released address for its former holder. It refuses Tenants what
// is outside the pool's ranges, such as IPAM claims, which they could hoard beyond their quota. The public
// address of an external load balancer ends with its release, unless the load balancer is shared by port.
func (l *Allocations) canReserve(pool string, r Reservation) bool {
	p := l.pools[pool]
	switch {
	case p == nil:
		return false
	case r.HubOnly:
		return true
	case p.Deleting, p.ExternalLoadBalancer && !p.ByPort:
		return false
	}
	return p.Hosts != "" || p.allocator(r.Key.Address).index(r.Key.Address) >= 0
}

// firstToYield chooses the reservation to end when a limit is reached or a pool has no other address. It
// returns the oldest reservation of the tenant that has the most, and within it of the Service namespace that
// has the most. A namespace that churns Services thus displaces its own. The hub's come last. candidates is
// sorted by age, and not empty.
func firstToYield(candidates []*Reservation) *Reservation {
	ofTenants := slices.DeleteFunc(slices.Clone(candidates), func(r *Reservation) bool { return r.HubOnly })
	if len(ofTenants) == 0 {
		return candidates[0]
	}

	ofTenant := largestGroup(ofTenants, func(r *Reservation) string { return r.Holder.Namespace })
	return largestGroup(ofTenant, func(r *Reservation) string { return r.Settings.ServiceNamespace })[0]
}

// largestGroup returns the reservations with the most frequent key. In a tie, the key that appears first wins.
func largestGroup(reservations []*Reservation, key func(*Reservation) string) (largest []*Reservation) {
	groups := map[string][]*Reservation{}
	for _, r := range reservations {
		groups[key(r)] = append(groups[key(r)], r)
	}

	for _, r := range reservations {
		if group := groups[key(r)]; len(group) > len(largest) {
			largest = group
		}
	}
	return largest
}

// TrimReservations ends a tenant's reservations in a pool that exceed what it could hold at once, and reports
// whether any ended. They would let it keep the whole pool from requests for specific addresses or ports.
func (l *Allocations) TrimReservations(pool string, owner Owner) (ended bool) {
	p := l.pools[pool]
	if p == nil || owner.Tenant == "" {
		return false
	}

	var own []*Reservation
	seen := sets.New[Key]()
	for _, r := range l.reservations[pool] {
		if r.Holder.Namespace == owner.Namespace && !r.HubOnly && !l.isKeyHeld(r.Key) && !seen.Has(r.Key) {
			seen.Insert(r.Key)
			own = append(own, r)
		}
	}

	quota := owner.Quota.Addresses
	if p.ByPort {
		quota = owner.Quota.Ports
	}
	exceeds := func(limit int) bool { return limit != Unlimited && len(own) > limit }
	for exceeds(quota) || exceeds(p.MaxPerTenant) {
		key := firstToYield(own).Key
		matches := func(r *Reservation) bool { return r.Key == key && r.Holder.Namespace == owner.Namespace && !r.HubOnly }
		own = slices.DeleteFunc(own, matches)
		l.endReservations(pool, matches)
		ended = true
	}
	return ended
}

// isKeyHeld reports whether a port, or any part of a whole address, is allocated or being released.
func (l *Allocations) isKeyHeld(key Key) bool {
	if key.Port == (Port{}) {
		return l.isHeld(key.Address)
	}
	_, held := l.byPort[key]
	return held
}

// ReservationsOf returns the reservations of a pool, oldest first.
func (l *Allocations) ReservationsOf(pool string) (out []Reservation) {
	for _, r := range l.reservations[pool] {
		out = append(out, *r)
	}
	return out
}

// ReservationFor returns the reservation of the last holder of an entry that is being released.
func (l *Allocations) ReservationFor(e Entry) (Reservation, bool) {
	for _, r := range l.reserved[e.Key()] {
		if _, holds := e.Holder(r.Holder); holds && e.Phase == Releasing {
			return *r, true
		}
	}
	return Reservation{}, false
}

// endReservations removes the matching reservations of a pool, and reports whether there were any. A
// reservation keeps a released address or port for its former holder. After the last one ends, the address
// returns to the search for free ones.
func (l *Allocations) endReservations(pool string, matches func(*Reservation) bool) bool {
	all := l.reservations[pool]
	kept := all[:0]
	for _, r := range all {
		if !matches(r) {
			kept = append(kept, r)
			continue
		}
		l.reserved[r.Key] = slices.DeleteFunc(l.reserved[r.Key], func(other *Reservation) bool { return other == r })
		if len(l.reserved[r.Key]) == 0 {
			delete(l.reserved, r.Key)
			l.offer(r.Key.Address)
		}
	}

	if len(kept) == 0 {
		delete(l.reservations, pool)
	} else {
		l.reservations[pool] = kept
	}
	return len(kept) < len(all)
}

// ConsumeReservations ends the reservations of the holders of a persisted allocation. If its Address
// is new and they had none, the address has changed hands, and all its reservations end. The result
// reports whether any ended.
func (l *Allocations) ConsumeReservations(name string, isNew bool) bool {
	e := l.entries[name]
	key := e.Key()
	if e.Phase != Allocated || len(l.reserved[key]) == 0 {
		return false
	}

	hasReturned := func(r *Reservation) bool {
		_, holds := e.Holder(r.Holder)
		return holds
	}
	changedHands := isNew && !slices.ContainsFunc(l.reserved[key], hasReturned)
	return l.endReservations(e.Pool, func(r *Reservation) bool { return r.Key == key && (changedHands || hasReturned(r)) })
}

// ExpireReservations ends the reservations of a pool that are due. It reports whether any ended, and
// when the next one does, or the zero time.
func (l *Allocations) ExpireReservations(pool string, now time.Time) (ended bool, next time.Time) {
	ended = l.endReservations(pool, func(r *Reservation) bool { return !r.Until.After(now) })
	for _, r := range l.reservations[pool] {
		if next.IsZero() || r.Until.Before(next) {
			next = r.Until
		}
	}
	return ended, next
}

// isReserved reports whether a whole address has a reservation.
func (l *Allocations) isReserved(address netip.Addr) bool {
	return len(l.reserved[Key{Address: address}]) > 0
}

// isKeptForHub reports whether the request cannot get a free address even if there is no other.
func (c *chooser) isKeptForHub(address netip.Addr) bool {
	return c.Owner.Tenant != "" && slices.ContainsFunc(c.reserved[Key{Address: address}], func(r *Reservation) bool { return r.HubOnly })
}

// hasReservedPort reports whether one of the requested ports is reserved on an address.
func (c *chooser) hasReservedPort(address netip.Addr) bool {
	return slices.ContainsFunc(c.Ports, func(p Port) bool { return len(c.reserved[Key{Address: address, Port: p}]) > 0 })
}

// portReservation returns a reservation that keeps a free port from the request, or nil. As with
// checkReserved, a pool that is being restored has none.
func (c *chooser) portReservation(pool *poolState, at netip.Addr, p Port) *Reservation {
	if c.Owner.Tenant == "" || pool.Restoring {
		return nil
	}
	protocols := []string{p.Protocol}
	if pool.ExternalLoadBalancer {
		protocols = allProtocols() // See isForeignNumber.
	}

	for _, protocol := range protocols {
		for _, r := range c.reserved[Key{at, pool.Hosts, Port{Protocol: protocol, Number: p.Number}}] {
			if r.Holder.Namespace != c.Namespace || !c.mayRequest(pool, r) {
				return r
			}
		}
	}
	return nil
}

// tryReserved allocates an address that is reserved for the LoadBalancer. It returns a problem if
// the LoadBalancer should wait for one, and nil, nil if it needs another address.
func (c *chooser) tryReserved() ([]Step, *diagnostic.Problem) {
	for _, address := range c.ownReserved() {
		steps, problem := c.tryAllocate(address, true)
		if problem == nil || problem.Reason == clusterv1.ReasonPending {
			return steps, problem
		}

		e, _ := c.At(address)
		_, mine := e.Holder(c.Ref)
		if problem.Reason == clusterv1.ReasonAddressInUse && e.Phase == Releasing && !mine {
			return nil, diagnostic.Problemf(clusterv1.ReasonPending,
				"Waiting for the previous address %s, which a load balancer that shared it is still releasing.", address)
		}
	}
	return nil, nil
}

// ownReserved returns the LoadBalancer's reserved addresses in the current family, by pool and newest first.
func (c *chooser) ownReserved() (out []netip.Addr) {
	for _, pool := range c.Pools {
		if c.isRestoring(pool) {
			continue // The reservations may come from an outdated backup.
		}
		for _, r := range slices.Backward(c.reservations[pool]) {
			address := r.Key.Address
			if r.Holder == c.Ref && r.Key.Hosts == "" && c.family.Has(address) && !c.avoids(address) && !slices.Contains(out, address) {
				out = append(out, address)
			}
		}
	}
	return out
}

// nextToYield handles a pool whose free addresses are all reserved for former holders. It chooses the reserved
// address in a that the request gets anyway. It ignores Excluded, with which a tenant could select its victim.
func (c *chooser) nextToYield(pool *poolState, a *rangeAllocator) (netip.Addr, bool) {
	if a.free() <= 0 {
		return netip.Addr{}, false
	}

	var all, own []*Reservation
	seen := sets.New[netip.Addr]()
	for _, r := range c.reservations[pool.Name] {
		at := r.Key.Address
		if c.isHeld(at) || seen.Has(at) || a.index(at) < 0 || a.skips(at) || c.isOccupied(pool, at) || c.avoids(at) || c.isKeptForHub(at) {
			continue
		}
		seen.Insert(at)
		all = append(all, r)
		if r.Holder.Namespace == c.Namespace {
			own = append(own, r)
		}
	}

	switch {
	case len(all) == 0:
		return netip.Addr{}, false
	case len(own) > 0 && c.checkQuota(pool, usageDelta{len(own) + 1, len(own) + 1}) != nil:
		// A tenant displaces no more reservations than it could by keeping its addresses.
		return firstToYield(own).Key.Address, true
	}
	return firstToYield(all).Key.Address, true
}

// checkReserved returns a problem if reservations keep a free address from a request for it. A pool that
// is being restored ignores them, so that the hub administrator can hand an address over.
func (c *chooser) checkReserved(pool *poolState, address netip.Addr) *diagnostic.Problem {
	reservations := c.reserved[Key{Address: address}]
	if len(reservations) == 0 || c.Owner.Tenant == "" || pool.Restoring || c.isHeld(address) {
		return nil
	}
	if !c.isKeptForHub(address) && slices.ContainsFunc(reservations, func(r *Reservation) bool { return c.mayRequest(pool, r) }) {
		return nil
	}

	last := slices.MaxFunc(reservations, func(a, b *Reservation) int { return a.Until.Compare(b.Until) })
	return diagnostic.Problemf(clusterv1.ReasonAddressInUse,
		"The requested address %s is reserved until %s for the load balancer that released it. Wait, or request another address. "+
			"The hub administrator can hand it over sooner with the pool's spec.restoring.",
		address, last.Until.UTC().Format(time.RFC3339))
}

// mayRequest reports whether the LoadBalancer may have an address that it requests, although r reserves it for a
// former holder. The former holder may, and so may the load balancers of its tenant that it admits. Other requests
// must be newer than the reservation, and another tenant gets the address only if it is the next free one anyway.
func (c *chooser) mayRequest(pool *poolState, r *Reservation) bool {
	sameTenant := r.Holder.Namespace == c.Namespace
	switch {
	case r.Holder == c.Ref, sameTenant && (c.Settings.ServiceNamespace == "" || r.Settings.admits(c.Settings)):
		return true
	case c.Created.Before(r.Since.Truncate(time.Second)): //wallclock: skew only shifts which requests count as older
		return false // A waiting request must not capture the address of a Service that is being recreated.
	case sameTenant:
		return true
	}
	next, ok := c.firstFree(pool, pool.allocator(r.Key.Address))
	return ok && next == r.Key.Address
}

// hasReserved reports whether a pool has a reserved address of the current family that is otherwise free.
func (c *chooser) hasReserved(pool *poolState) bool {
	hasFree := slices.ContainsFunc(pool.allocators(c.family), func(a *rangeAllocator) bool { return a.free() > 0 })
	return hasFree && slices.ContainsFunc(c.reservations[pool.Name], func(r *Reservation) bool {
		return c.family.Has(r.Key.Address) && !c.isHeld(r.Key.Address)
	})
}
