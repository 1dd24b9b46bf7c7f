package returnpath

import (
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// addressCounts holds the number of frontends on each address that has any.
type addressCounts map[netip.Addr]int

// update applies a change of the tenants to the addresses of one family. It reads only the tenants that differ.
func (c addressCounts) update(f family, old, next map[lb.TenantID]*lb.Snapshot) {
	for id, tenant := range next {
		if old[id] != tenant {
			c.add(f, tenant, 1)
		}
	}
	for id, tenant := range old {
		if next[id] != tenant {
			c.add(f, tenant, -1)
		}
	}
}

// add changes by delta the count of each address of family f on which the tenant has a frontend. It skips loopback
// addresses, which need no return path.
func (c addressCounts) add(f family, tenant *lb.Snapshot, delta int) {
	for _, frontend := range slices.Concat(tenant.Frontends, tenant.HTTPFrontends) {
		a := frontend.ID.Address
		if a.BitLen() != f.addressBits() || a.IsLoopback() {
			continue
		}
		c[a] += delta
		if c[a] == 0 {
			delete(c, a)
		}
	}
}
