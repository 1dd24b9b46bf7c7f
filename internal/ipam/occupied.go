package ipam

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/diag"
)

// SetOccupied replaces the addresses of a group of hosts, such as the Nodes of one cluster, and returns the
// pools that this affects. occupant describes the group to the hub administrator.
//
// Range pools do not allocate these addresses. Existing allocations stay, because a tenant can list any
// address of its ranges as a Node.
func (l *Allocations) SetOccupied(occupant string, addresses []netip.Addr) (changedPools []string) {
	previous := l.occupants[occupant]
	if slices.Equal(previous, addresses) {
		return nil
	}
	if len(addresses) == 0 {
		delete(l.occupants, occupant)
	} else {
		l.occupants[occupant] = addresses
	}

	for name, p := range l.pools {
		removed := p.countOccupied(occupant, previous, -1)
		added := p.countOccupied(occupant, addresses, 1)
		if removed {
			p.v4.rewind()
			p.v6.rewind()
		}
		if removed || added {
			changedPools = append(changedPools, name)
		}
	}
	return changedPools
}

// countOccupied adds addresses to p.occupied if sign is 1, and removes them if sign is -1. It reports whether
// the pool has any of them.
func (p *poolState) countOccupied(occupant string, addresses []netip.Addr, sign int) (found bool) {
	if p.Leased {
		return false // The DHCP server decides who has an address.
	}
	for _, a := range addresses {
		if p.allocator(a).index(a) >= 0 {
			updateIndex(p.occupied, a, occupant, sign)
			found = true
		}
	}
	return found
}

// isOccupied reports whether an address that is not allocated belongs to a known host. pool may be nil.
func (l *Allocations) isOccupied(pool *poolState, a netip.Addr) bool {
	return pool != nil && len(pool.occupied[a]) > 0 && !l.isHeld(a)
}

// occupancy counts the addresses that would be free if no host had them, and returns their occupants in order.
func (l *Allocations) occupancy(pool *poolState) (count int64, occupants []string) {
	all := map[string]struct{}{}
	for a, names := range pool.occupied {
		if !l.isHeld(a) && !pool.allocator(a).skips(a) {
			count++
			maps.Copy(all, names)
		}
	}
	return count, slices.Sorted(maps.Keys(all))
}

// checkVacant returns a problem if the LoadBalancer must not get an address because another host has it.
func (c *chooser) checkVacant(pool *poolState, a netip.Addr) *diag.Problem {
	switch {
	case c.isOccupied(pool, a):
		return diag.Problemf(clusterv1.ReasonAddressInUse,
			"The address %s belongs to a Node, a proxy or a gateway. "+
				"Request another address, or ask the hub administrator to check the status of address pool %s.", a, pool.Name)
	case c.search == forReplacement && c.avoids(a):
		return diag.Problemf(clusterv1.ReasonAddressInUse, "Address pool %s has no other address.", pool.Name)
	}
	return nil
}
