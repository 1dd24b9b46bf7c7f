package ipam

import (
	"maps"
	"math"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

// Hosts holds the addresses of a group of hosts, in ascending order.
type Hosts struct {
	// Trusted addresses are always skipped.
	Trusted []netip.Addr
	// Claimed addresses come from a tenant, which can invent them. Each pool skips only the lowest ones in its
	// ranges, up to Quota and its own MaxPerTenant.
	Claimed []netip.Addr
	// Quota may be Unlimited.
	Quota int
	// InHub is true if the Claimed addresses come from a namespace without a Tenant. Its users can invent
	// them too, but a low MaxPerTenant must not let a pool allocate the address of a real Machine.
	InHub bool
}

// minSkippedInHub is the number of addresses that every pool skips for Hosts with InHub set.
const minSkippedInHub = 32

// limitIn returns how many of the Claimed addresses a pool skips. The result may be Unlimited. A tenant reports its
// own hosts' addresses, so without a limit it could invent enough to block the pool.
func (h Hosts) limitIn(p *poolState) int {
	if h.InHub {
		half := min(max(p.v4.size, p.v6.size)/2, math.MaxInt32)
		return max(minSkippedInHub, int(half))
	}
	if h.Quota == Unlimited || p.MaxPerTenant == Unlimited {
		return max(h.Quota, p.MaxPerTenant) // Unlimited is negative.
	}
	return min(h.Quota, p.MaxPerTenant)
}

// SetOccupied replaces the addresses of a group of hosts, such as the Nodes of one cluster, and returns the
// pools that this affects. occupant describes the group to the hub administrator.
//
// No pool allocates these addresses. Existing allocations stay, because a tenant can list any
// address of its ranges as a Node.
func (l *Allocations) SetOccupied(occupant string, hosts Hosts) (changedPools []string) {
	previous := l.occupants[occupant]
	sameLimit := previous.Quota == hosts.Quota && previous.InHub == hosts.InHub
	if sameLimit && slices.Equal(previous.Trusted, hosts.Trusted) && slices.Equal(previous.Claimed, hosts.Claimed) {
		return nil
	}
	if len(hosts.Trusted)+len(hosts.Claimed) == 0 {
		delete(l.occupants, occupant)
	} else {
		l.occupants[occupant] = hosts
	}

	for name, p := range l.pools {
		removed := p.countOccupied(occupant, previous, -1)
		added := p.countOccupied(occupant, hosts, 1)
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

// countOccupied records that a group of hosts, such as a cluster's Nodes, has addresses in the pool, which
// must then not be allocated. It adds them if sign is 1, and removes them if sign is -1. Addresses that a
// tenant only claims count up to a limit, so that it cannot block the pool. It reports whether the pool
// contains any of them.
func (p *poolState) countOccupied(occupant string, hosts Hosts, sign int) (found bool) {
	trusted, claimed := p.inRanges(hosts.Trusted), p.inRanges(hosts.Claimed)
	accepted := len(claimed)
	if limit := hosts.limitIn(p); limit != Unlimited {
		accepted = min(accepted, limit)
	}

	for _, a := range slices.Concat(trusted, claimed[:accepted]) {
		updateIndex(p.occupied, a, occupant, sign)
	}
	if sign > 0 && accepted < len(claimed) {
		p.overLimit.Insert(occupant)
	} else {
		p.overLimit.Delete(occupant)
	}
	return len(trusted)+len(claimed) > 0
}

// recountOccupied rebuilds the pool's index of occupied addresses.
func (l *Allocations) recountOccupied(p *poolState) {
	p.occupied = map[netip.Addr]map[string]struct{}{}
	p.overLimit = sets.New[string]()
	for occupant, hosts := range l.occupants {
		p.countOccupied(occupant, hosts, 1)
	}
}

// inRanges returns the addresses that are in the pool's ranges, or that its IPAM provider has offered.
func (p *poolState) inRanges(addresses []netip.Addr) (inside []netip.Addr) {
	for _, a := range addresses {
		if p.offered.Has(a) || p.allocator(a).index(a) >= 0 {
			inside = append(inside, a)
		}
	}
	return inside
}

// isOccupied reports whether an address that is not allocated belongs to a known host. pool may be nil.
func (l *Allocations) isOccupied(pool *poolState, a netip.Addr) bool {
	return pool != nil && len(pool.occupied[a]) > 0 && !l.isHeld(a)
}

// occupancy counts the pool's unallocated addresses that belong to Nodes, Machines, proxies or gateways, and
// returns the sorted descriptions of those hosts. CountsOf subtracts them from the free addresses.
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
func (c *chooser) checkVacant(pool *poolState, a netip.Addr) *diagnostic.Problem {
	switch {
	case c.isOccupied(pool, a):
		return diagnostic.Problemf(clusterv1.ReasonAddressInUse,
			"The address %s belongs to a Node, a Machine, a proxy or a gateway. "+
				"Request another address, or ask the hub administrator to check the status of address pool %s.", a, pool.Name)
	case c.search == forReplacement && c.avoids(a):
		return diagnostic.Problemf(clusterv1.ReasonAddressInUse, "Address pool %s has no other address.", pool.Name)
	}
	return nil
}
