package hybrid

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// split is a Config and its two parts. It is immutable.
type split struct {
	whole, kernel, userSpace *lb.Config
	// assigned holds the addresses that each tenant's user space frontends need on the host.
	assigned map[lb.TenantID][]netip.Addr
}

func emptySplit() *split {
	return &split{whole: &lb.Config{}, kernel: &lb.Config{}, userSpace: &lb.Config{}}
}

// update splits next, which differs from s.whole by changes. It visits only the frontends of tenants
// that have changed. If no frontend needs user space, the kernel's part is next itself.
func (s *split) update(next *lb.Config, changes *lb.Changes) *split {
	out := &split{
		whole:  next,
		kernel: next,
		userSpace: &lb.Config{
			Tenants:      map[lb.TenantID]*lb.Snapshot{},
			Health:       next.Health,
			Disconnected: next.Disconnected,
			Permissions:  next.Permissions,
		},
		assigned: map[lb.TenantID][]netip.Addr{},
	}

	inKernel := map[lb.TenantID]*lb.Snapshot{}
	for id, t := range next.Tenants {
		var parts tenantParts
		if s.whole.Tenants[id] == t {
			parts = tenantParts{kernel: s.kernel.Tenants[id], userSpace: s.userSpace.Tenants[id], assigned: s.assigned[id]}
		} else {
			parts = splitTenant(t)
		}

		if parts.userSpace != nil {
			inKernel[id] = parts.kernel
			out.userSpace.Tenants[id] = parts.userSpace
			out.assigned[id] = parts.assigned
		}
	}
	if len(inKernel) == 0 {
		return out
	}

	kernel := *next
	kernel.Tenants = maps.Clone(next.Tenants)
	maps.Copy(kernel.Tenants, inKernel)
	out.kernel = &kernel

	if len(changes.Listeners)+len(changes.Frontends) == 0 {
		out.kernel.Listeners = s.kernel.Listeners
		out.userSpace.Listeners = s.userSpace.Listeners
	} else {
		out.kernel.Listeners, out.userSpace.Listeners = splitListeners(next.Listeners, out.userSpace.Tenants)
	}
	return out
}

// tenantParts is one tenant's share of a split. userSpace is nil if the tenant has no frontend there.
type tenantParts struct {
	kernel, userSpace *lb.Snapshot
	assigned          []netip.Addr
}

// splitTenant divides a tenant's frontends and their pools between the kernel and user space. The user space
// frontends lose AssignAddress, because the kernel's data plane adds their addresses. All Groups stay in the kernel's
// part, so that connections from before a move still follow the drains of their targets.
func splitTenant(t *lb.Snapshot) tenantParts {
	if !slices.ContainsFunc(t.Frontends, (*lb.Frontend).NeedsUserSpace) {
		return tenantParts{kernel: t}
	}

	kernel := *t
	kernel.Frontends = make([]*lb.Frontend, 0, len(t.Frontends))
	kernel.Pools = make(map[lb.PoolID]*lb.Pool, len(t.Pools))
	userSpace := &lb.Snapshot{Limits: t.Limits, Pools: map[lb.PoolID]*lb.Pool{}, Groups: map[lb.GroupID]*lb.Group{}}
	parts := tenantParts{kernel: &kernel, userSpace: userSpace}

	for _, f := range t.Frontends {
		if !f.NeedsUserSpace() {
			kernel.Frontends = append(kernel.Frontends, f)
			copyPools(&kernel, t, f)
			continue
		}

		if f.AssignAddress {
			parts.assigned = append(parts.assigned, f.ID.Address)
		}
		unassigned := *f
		unassigned.AssignAddress = false
		userSpace.Frontends = append(userSpace.Frontends, &unassigned)
		copyPools(userSpace, t, f)
	}

	for _, p := range userSpace.Pools {
		if g := t.Groups[p.Group]; g != nil {
			userSpace.Groups[p.Group] = g
		}
	}
	return parts
}

func copyPools(to, from *lb.Snapshot, f *lb.Frontend) {
	for _, share := range f.Shares() {
		if p := from.Pools[share.Backend.Pool]; p != nil {
			to.Pools[share.Backend.Pool] = p
		}
	}
}

// splitListeners divides a Config's listeners between the kernel's data plane and the one in the proxy
// process, which serves the frontends in inUserSpace, such as those with the PROXY protocol. all must be
// sorted by socket, and both results keep that order.
func splitListeners(all []*lb.Listener, inUserSpace map[lb.TenantID]*lb.Snapshot) (kernel, userSpace []*lb.Listener) {
	var positions []int
	for _, t := range inUserSpace {
		for _, f := range t.Frontends {
			i, found := slices.BinarySearchFunc(all, f.ID.Socket(), func(l *lb.Listener, s lb.Socket) int { return l.Socket.Compare(s) })
			if found && all[i].Frontends[0] == f.ID {
				positions = append(positions, i)
			}
		}
	}
	slices.Sort(positions)

	kernel = make([]*lb.Listener, 0, len(all)-len(positions))
	start := 0
	for _, i := range positions {
		kernel = append(kernel, all[start:i]...)
		userSpace = append(userSpace, all[i])
		start = i + 1
	}
	return append(kernel, all[start:]...), userSpace
}

// hasFrontend reports whether either part has a frontend.
func (s *split) hasFrontend(id lb.FrontendID) bool {
	t := s.whole.Tenants[id.Tenant]
	if t == nil {
		return false
	}
	_, found := slices.BinarySearchFunc(t.Frontends, id, func(f *lb.Frontend, id lb.FrontendID) int { return f.ID.Compare(id) })
	return found
}

// addresses returns the addresses that the user space frontends need on the host.
func (s *split) addresses() map[netip.Addr]bool {
	all := map[netip.Addr]bool{}
	for _, addresses := range s.assigned {
		for _, a := range addresses {
			all[a] = true
		}
	}
	return all
}
