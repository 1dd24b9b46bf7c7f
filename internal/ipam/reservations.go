package ipam

import (
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
)

// Reserve keeps Tenants from getting an address while it is free. Clients still send the traffic for a
// deleted LoadBalancer of the hub to its address. Reserve never shortens a reservation.
func (l *Allocations) Reserve(address netip.Addr, until time.Time) {
	if until.After(l.reserved[address]) {
		l.reserved[address] = until
	}
}

// ExpireReservations ends the reservations that are due. It returns how many ended, and when the next
// one does, or the zero time.
func (l *Allocations) ExpireReservations(now time.Time) (ended int, next time.Time) {
	for address, until := range l.reserved {
		if !until.After(now) {
			delete(l.reserved, address)
			ended++
		} else if next.IsZero() || until.Before(next) {
			next = until
		}
	}
	return ended, next
}

// isReserved reports whether a free address is unavailable to the request. A pool that is being restored
// ignores reservations, so that the hub administrator can hand an address over.
func (c *chooser) isReserved(address netip.Addr) bool {
	_, reserved := c.reserved[address]
	if !reserved || c.Owner.Tenant == "" || c.isHeld(address) {
		return false
	}
	pool, _, _ := c.poolAt(address)
	return pool != nil && !pool.Restoring
}

func (c *chooser) checkReserved(address netip.Addr) *diag.Problem {
	if !c.isReserved(address) {
		return nil
	}
	return diag.Problemf(clusterv1.ReasonAddressInUse,
		"The requested address %s is reserved because a load balancer of the hub used it recently. Request another address, "+
			"or recreate %s after %s. The hub administrator can free it sooner with the pool's spec.restoring.",
		address, c.requesterName(), c.reserved[address].UTC().Format(time.RFC3339))
}

// waitedForReserved returns the addresses for [Allocations.Denied] that the request wants during their
// reservation, so that it cannot get them by waiting for the end.
func (c *chooser) waitedForReserved() (out []netip.Addr) {
	for _, address := range slices.Concat(c.Addresses, c.Published) {
		// Denied itself remembers the requested addresses.
		remembered := slices.Contains(c.Request.Denied, address) && !slices.Contains(c.Addresses, address)
		if remembered || c.isReserved(address) {
			out = append(out, address)
		}
	}
	return out
}

func (c *chooser) hasReserved(pool *poolState) bool {
	for address := range c.reserved {
		if pool.allocator(address).index(address) >= 0 && c.isReserved(address) {
			return true
		}
	}
	return false
}
