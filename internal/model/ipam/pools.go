package ipam

import (
	"cmp"
	"maps"
	"math"
	"net/netip"
	"reflect"
	"slices"
)

// poolAt returns the pool, range index and range allocator for addr, or nil, -1, nil if no pool
// contains it. An address from an IPAM provider has a pool, but no range.
func (l *Allocations) poolAt(addr netip.Addr) (*poolState, int, *rangeAllocator) {
	for _, p := range l.pools {
		a := p.allocator(addr)
		if i := a.index(addr); i >= 0 {
			return p, i, a
		}
	}
	return l.supplierOf(addr), -1, nil
}

func (p *poolState) allocator(addr netip.Addr) *rangeAllocator {
	if addr.Is4() {
		return p.v4
	}
	return p.v6
}

// allocators returns the pool's address allocators for IP family f, IPv4 first.
func (p *poolState) allocators(f Family) []*rangeAllocator {
	switch f {
	case IPv4:
		return []*rangeAllocator{p.v4}
	case IPv6:
		return []*rangeAllocator{p.v6}
	}
	return []*rangeAllocator{p.v4, p.v6}
}

// sizeOf returns the total number of addresses in a family, capped at math.MaxInt64. For AnyFamily,
// it returns the size of the larger family.
func (p *poolState) sizeOf(f Family) (size int64) {
	for _, a := range p.allocators(f) {
		size = max(size, a.size)
	}
	return size
}

// SetPools replaces the pools. An address that is in several pools belongs to the oldest usable one. Existing
// allocations are kept, and the new pools' counters and free addresses are rebuilt from them. Reservations
// that the new pools do not allow end.
func (l *Allocations) SetPools(pools []Pool) {
	pools = slices.Clone(pools)
	slices.SortFunc(pools, func(a, b Pool) int {
		if (a.Unusable == "") != (b.Unusable == "") {
			return cmp.Compare(a.Unusable, b.Unusable)
		}
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.Name, b.Name))
	})
	rejectNATConflicts(pools)
	l.pools = make(map[string]*poolState, len(pools))
	var taken []ownedRange
	for _, p := range pools {
		s := &poolState{Pool: p, servedBy: map[string]int{}, portNumbers: map[addressPort]int{}, addressesPerPort: map[familyPort]int{}}
		var own []Range
		var cuts []ownedRange
		for _, r := range p.Ranges {
			// Overlaps within one pool are harmless and are not reported.
			rest, _ := r.subtract(own)
			for _, older := range taken {
				var next []Range
				for _, r := range rest {
					kept, lost := r.subtract([]Range{older.Range})
					next = append(next, kept...)
					for _, c := range lost {
						cuts = append(cuts, ownedRange{c, older.pool})
						if !slices.Contains(s.overlaps, older.pool) {
							s.overlaps = append(s.overlaps, older.pool)
						}
					}
				}
				rest = next
			}
			own = append(own, rest...)
		}
		var v4, v6 []Range
		for _, r := range own {
			taken = append(taken, ownedRange{r, p.Name})
			if r.First.Is4() {
				v4 = append(v4, r)
			} else {
				v6 = append(v6, r)
			}
		}
		s.v4, s.v6 = newRangeAllocator(v4, cuts), newRangeAllocator(v6, cuts)
		s.v4.setSubnets(p.Subnets)
		s.v6.setSubnets(p.Subnets)
		if supply := l.supplies[p.Name]; supply != nil && p.UsesIPAM() {
			s.offered = supply.offered
		}
		l.recountOccupied(s)
		l.pools[p.Name] = s
	}
	l.syncSupplies()
	for pool := range l.reservations {
		l.endReservations(pool, func(r *Reservation) bool { return !l.canReserve(pool, *r) })
	}
	for _, e := range l.entries {
		if p := l.pools[e.Pool]; p != nil {
			p.tally(e, 1)
		}
	}
	counted := map[netip.Addr]struct{}{}
	for _, e := range l.entries {
		if _, again := counted[e.Address]; again {
			continue
		}
		counted[e.Address] = struct{}{}
		if p, i, a := l.poolAt(e.Address); p != nil && i >= 0 {
			a.markUsed(e.Address)
		}
	}
}

// IsLeased reports whether a pool's addresses come from DHCP.
func (l *Allocations) IsLeased(pool string) bool { return l.pools[pool] != nil && l.pools[pool].Leased }

// HasExternalLoadBalancer reports whether a pool's addresses are behind external load balancers.
func (l *Allocations) HasExternalLoadBalancer(pool string) bool {
	return l.pools[pool] != nil && l.pools[pool].ExternalLoadBalancer
}

// PoolsByName returns the arguments of the last call to SetPools.
func (l *Allocations) PoolsByName() map[string]Pool {
	pools := make(map[string]Pool, len(l.pools))
	for name, p := range l.pools {
		pools[name] = p.Pool
	}
	return pools
}

// HoldersInChangedPools returns the LoadBalancers whose pool differs from an earlier result of
// [Allocations.PoolsByName]. The manager reconciles them, for example to publish a new NAT address, or to replace an
// address that has lost its DHCP lease.
func (l *Allocations) HoldersInChangedPools(before map[string]Pool) (holders []Ref) {
	changed := map[string]bool{}
	for name := range before {
		changed[name] = true
	}
	for name, p := range l.pools {
		changed[name] = !reflect.DeepEqual(p.Pool, before[name])
	}

	for _, e := range l.entries {
		if !changed[e.Pool] {
			continue
		}
		for _, h := range e.Holders {
			holders = append(holders, h.Ref)
		}
	}
	return holders
}

// Counts summarizes the state of a pool.
type Counts struct {
	// Free, Allocated and Releasing count addresses, or ports in a per-port pool. Releasing includes
	// those reserved for LoadBalancers that moved to another hub. A port number is free only if no
	// protocol uses it.
	Free, Allocated, Releasing int64
	// OutOfRange counts the allocated addresses and ports that are no longer within the pool's
	// ranges.
	OutOfRange int64
	// NoHosts is true if the pool uses the proxy hosts' own IP addresses but no such address is
	// known.
	NoHosts bool
	// Overlaps lists the older pools that own part of this pool's ranges.
	Overlaps []string
	// Occupied counts the addresses that are not free because they belong to the hosts in Occupants.
	Occupied  int64
	Occupants []string
	// OverLimit lists the occupants that claim more addresses than the pool skips for them.
	OverLimit []string
	// NATProblem says why the pool's NAT is invalid, or is empty.
	NATProblem string
}

// CountsOf returns how many addresses or ports of an address pool are free and in use, and its configuration
// problems, mainly for the AddressPool's status and metrics. It returns zero counts if the pool does not
// exist.
func (l *Allocations) CountsOf(pool string) Counts {
	p := l.pools[pool]
	if p == nil {
		return Counts{}
	}
	c := Counts{
		Allocated: p.allocated, Releasing: p.releasing, OutOfRange: p.outOfRange, Overlaps: slices.Clone(p.overlaps),
		NoHosts: p.Hosts != "" && len(l.hosts[p.Hosts]) == 0,
	}
	if p.NAT.Invalid {
		c.NATProblem = p.Unusable
	}
	if p.UsesIPAM() {
		c.Free = int64(len(l.supplies[pool].spare))
		return c
	}
	c.Occupied, c.Occupants = l.occupancy(p)
	c.OverLimit = slices.Sorted(maps.Keys(p.overLimit))
	if p.ByPort {
		c.Free = max(p.freePorts()-c.Occupied*math.MaxUint16, 0)
		return c
	}
	free := p.v4.free()
	if n := p.v6.free(); free > free+n {
		free = p.v6.size
	} else {
		free += n
	}
	c.Free = max(free-c.Occupied, 0)
	return c
}
