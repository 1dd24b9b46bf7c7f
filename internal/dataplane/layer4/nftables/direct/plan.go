package direct

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// plan updates the in-memory model of direct forwarding with the changes that lead to m.config, and marks what
// sync must then write to the kernel. A removed frontend drains, but one whose socket an HTTP frontend takes
// over is dropped at once.
func (m *model) plan(changes *lb.Changes, now time.Time) {
	for _, c := range changes.Frontends {
		delete(m.probed, c.ID)
		delete(m.unserved, c.ID)
		if c.New == nil {
			m.closeFrontend(c.ID, now)
		}
	}
	for _, c := range changes.Frontends {
		if c.New != nil {
			m.planFrontend(c.New, now)
		}
	}
	if !m.isInUse() {
		return
	}

	for _, c := range changes.HTTPFrontends {
		if c.New != nil {
			m.dropFrontend(m.frontends[c.ID.Socket()])
		}
	}
	for _, c := range changes.Pools {
		for front := range m.byPool[dataplane.PoolRef{Tenant: c.Tenant, Pool: c.ID}] {
			m.assignProfile(front, now)
		}
	}
	for _, c := range changes.Groups {
		for _, cache := range m.cachesOf(c.Tenant) {
			if g := cache.groups[c.ID]; g != nil {
				m.updateGroup(cache, g, c.New, now)
			}
		}
	}
	for _, c := range changes.Health {
		for g := range m.byTarget[c.Probe.Address] {
			for p := range g.profiles {
				if p.key.Check == c.Probe.Check {
					m.dirty.profiles[p] = struct{}{}
				}
			}
		}
	}
	for _, c := range changes.Disconnected {
		for _, cache := range m.cachesOf(c.Target.Tenant) {
			cache.scanBy(now)
		}
	}
	m.planTenantSettings(changes, now)
}

// planTenantSettings handles changes of a tenant's limits and permissions. New limits need a rebuild of the
// table. New permissions need a scan, which ends the flows that are no longer allowed.
func (m *model) planTenantSettings(changes *lb.Changes, now time.Time) {
	for _, c := range changes.Limits {
		if m.config.Tenants[c.Tenant] == nil {
			continue
		}
		for _, cache := range m.cachesOf(c.Tenant) {
			if cache.limits != c.New {
				cache.setLimits(c.New)
				m.dirty.table = true // Older kernels cannot resize a set.
			}
		}
	}
	for _, c := range changes.Permissions {
		for _, cache := range m.cachesOf(c.Tenant) {
			cache.scanBy(now)
		}
	}
}

func (m *model) cachesOf(tenant lb.TenantID) (caches []*cache) {
	for _, family := range m.layout.families() {
		if c := m.caches[cacheKey{tenant, family}]; c != nil {
			caches = append(caches, c)
		}
	}
	return caches
}

// poolAndGroup returns the pool of a frontend in the current configuration, and its targets. A missing pool or
// group is empty.
func (m *model) poolAndGroup(front *lb.Frontend) (*lb.Pool, *lb.Group) {
	tenant := m.config.Tenants[front.ID.Tenant]
	pool := tenant.Pools[front.Pool]
	if pool == nil {
		pool = &lb.Pool{}
	}
	if g := tenant.Groups[pool.Group]; g != nil {
		return pool, g
	}
	return pool, &lb.Group{ID: pool.Group}
}

// planFrontend updates the model for a new or changed frontend. If the frontend does not use direct
// forwarding, its socket is removed from the table without a drain. Traffic splits and SCTP always use NAT.
func (m *model) planFrontend(next *lb.Frontend, now time.Time) {
	socket := next.ID.Socket()
	front := m.frontends[socket]
	forwarding := next.Forwarding
	if len(next.Split) > 0 || socket.Protocol == lb.SCTP {
		forwarding = lb.ForwardNAT
	}

	if forwarding == lb.ForwardProbeDirect {
		m.probed[next.ID] = next
	}
	if forwarding != lb.ForwardDirect {
		m.dropFrontend(front)
		return
	}

	if front == nil {
		front = &frontend{}
		m.frontends[socket] = front
	} else {
		m.byPool.remove(poolRef(front.Frontend), front)
	}
	front.Frontend = next
	m.dirty.frontends[front] = struct{}{} // Another LoadBalancer can take over the socket with the same profile.
	m.byPool.add(poolRef(next), front)
	m.assignProfile(front, now)
}

func poolRef(f *lb.Frontend) dataplane.PoolRef {
	return dataplane.PoolRef{Tenant: f.ID.Tenant, Pool: f.Pool}
}

// assignProfile gives a configured frontend the profile that matches its settings, and creates the profile
// and the tenant's cache if necessary. If no ID is left for either, it drops the frontend and records it in
// m.unserved.
func (m *model) assignProfile(front *frontend, now time.Time) {
	pool, targets := m.poolAndGroup(front.Frontend)
	key := profileKey{TableKey: pool.Key(front.ID.Tenant), drainTimeout: pool.DrainTimeout, sources: fmt.Sprint(front.Sources)}

	var p *profile
	if c := m.ensureCache(cacheKey{front.ID.Tenant, m.layout.familyOf(front.ID.Address)}); c != nil {
		p = m.ensureProfile(c, key)
	}
	if p == nil {
		m.unserved[front.ID] = front.Frontend
		m.dropFrontend(front)
		return
	}

	if p.group == nil {
		p.pool = pool
		p.sources = front.Sources
		m.joinGroup(p, targets, now)
	}
	m.moveFrontend(front, p)
	front.closed = nil
}

// closeFrontend starts the drain of a frontend that has left the configuration. The frontend stays in the
// table, so that its cached flows continue, but moves to a profile that refuses new flows. recordDrains drops
// it once it has no flows.
func (m *model) closeFrontend(id lb.FrontendID, now time.Time) {
	front := m.frontends[id.Socket()]
	if front == nil || front.ID != id || front.closed != nil {
		return
	}

	c, timeout := front.profile.cache, front.profile.key.drainTimeout
	p := m.ensureProfile(c, profileKey{})
	m.byPool.remove(poolRef(front.Frontend), front)
	m.moveFrontend(front, p)
	front.closed = &drain{since: now, timeout: timeout}
	c.closed[front] = struct{}{}
	m.draining[c] = struct{}{}
}

// dropFrontend deletes a frontend, which may be nil, regardless of its flows.
func (m *model) dropFrontend(front *frontend) {
	if front == nil {
		return
	}
	m.byPool.remove(poolRef(front.Frontend), front)
	m.moveFrontend(front, nil)
	delete(m.frontends, front.ID.Socket())
}

// moveFrontend moves a frontend to another profile, or out of the table if to is nil. It schedules a scan of
// the previous profile's cache, because the frontend's flows may now be displaced or forbidden. If that
// profile has no frontends left, the next sync deletes it.
func (m *model) moveFrontend(front *frontend, to *profile) {
	from := front.profile
	if from == to {
		return
	}

	previousNode := front.localNode()
	front.profile = to
	m.dirty.frontends[front] = struct{}{}
	if front.localNode() != previousNode {
		m.delegationChanges = append(m.delegationChanges, front.ID.Socket())
	}

	if to != nil {
		to.frontends[front] = struct{}{}
	}
	if from != nil {
		delete(from.frontends, front)
		delete(from.cache.closed, front)
		from.cache.scanBy(time.Now())
		if len(from.frontends) == 0 {
			m.dirty.profiles[from] = struct{}{}
		}
	}
}

// ensureCache returns the flow cache of a tenant and IP family, and adds it to the model if necessary. It
// returns nil if all cache IDs are in use.
func (m *model) ensureCache(key cacheKey) *cache {
	if c := m.caches[key]; c != nil {
		return c
	}
	id := m.cacheIDs.allocate()
	if id == 0 {
		return nil
	}

	c := newCache(key, id)
	c.setLimits(m.config.Tenants[key.tenant].Limits)
	m.caches[key] = c
	m.dirty.caches[c] = struct{}{}
	return c
}

// ensureProfile returns the profile for key, which is the table of slots that frontends with the same targets
// and settings share. It adds the profile to the model if necessary, and returns nil if all profile IDs are
// in use. Removed frontends use the zero key, which has a reserved ID. For any other key, the caller must
// complete a new profile with joinGroup.
func (m *model) ensureProfile(c *cache, key profileKey) *profile {
	if p := c.profiles[key]; p != nil {
		return p
	}
	id := closedProfileID
	if key != (profileKey{}) {
		id = c.profileIDs.allocate()
		if id == 0 {
			return nil
		}
	}

	p := &profile{key: key, cache: c, mark: c.mark | mark(id), frontends: map[*frontend]struct{}{}}
	c.profiles[key] = p
	m.dirty.profiles[p] = struct{}{}
	return p
}

// joinGroup completes a new profile, whose pool and sources must be set. It adds the flags to the profile's
// mark, and links the profile to the group for targets, which it creates if necessary.
func (m *model) joinGroup(p *profile, targets *lb.Group, now time.Time) {
	if len(p.sources) > 0 {
		p.mark |= markRestricted
	}
	if p.key.Hash == lb.HashClientIP {
		p.mark |= markHashClientIP
	}

	c := p.cache
	g := c.groups[targets.ID]
	if g == nil {
		g = &group{Group: &lb.Group{ID: targets.ID}, profiles: map[*profile]struct{}{}, drains: map[netip.Addr]*drain{}}
		c.groups[targets.ID] = g
		m.updateGroup(c, g, targets, now)
	}
	p.group = g
	g.profiles[p] = struct{}{}
}

// forgetProfile removes a profile, the table of slots that frontends with the same settings share, from the
// model once no frontend uses it. If it was the last one of the tenant's flow cache, the cache goes too. That
// frees their IDs, which are limited because they must fit into a packet mark.
func (m *model) forgetProfile(p *profile) (cacheRemoved bool) {
	c := p.cache
	if c.profiles[p.key] != p {
		return false // A failed rebuild has left it dirty, and its key and IDs may be in use again.
	}

	delete(c.profiles, p.key)
	c.profileIDs.free(int(p.mark % profileIDs))
	delete(m.unsettled, p)

	if g := p.group; g != nil {
		delete(g.profiles, p)
		if len(g.profiles) == 0 {
			delete(c.groups, g.ID)
			m.clearServing(g)
		}
	}

	if len(c.profiles) == 0 {
		delete(m.caches, c.cacheKey)
		m.cacheIDs.free(int(c.mark >> cacheShift))
		m.dirty.caches[c] = struct{}{}
		delete(m.draining, c)
		return true
	}
	return false
}

// updateGroup replaces the targets of a group, starts or cancels their drains, and marks the group's profiles
// for new slots. next is nil if the group was removed.
func (m *model) updateGroup(c *cache, g *group, next *lb.Group, now time.Time) {
	if next == nil {
		next = &lb.Group{ID: g.ID}
	}
	if next == g.Group {
		return
	}

	previous := g.Targets
	g.Group = next
	m.clearServing(g)
	for _, t := range g.Targets {
		n := m.nodes.ensure(t.Address, now)
		if !t.Draining {
			m.nodes.probeSoon(n)
			g.serving[t.Address] = true
			m.byTarget.add(t.Address, g)
		}
	}
	g.updateDrains(previous, now)
	m.draining[c] = struct{}{}
	m.locateGroup(g)

	for p := range g.profiles {
		m.dirty.profiles[p] = struct{}{}
	}
	c.scanBy(now)
}

func (m *model) clearServing(g *group) {
	for address := range g.serving {
		m.byTarget.remove(address, g)
	}
	g.serving = map[netip.Addr]bool{}
}

// locateGroup records whether this host is itself one of the group's target Nodes. If so, the main nftables
// table must leave the group's connections to the local kube-proxy. When that changes, locateGroup queues the
// group's sockets for TakeDelegationChanges, so that the table is updated.
func (m *model) locateGroup(g *group) {
	isLocal := func(t lb.Target) bool { return m.nodes.byAddress[t.Address].isLocal }
	var localTarget netip.Addr
	if i := slices.IndexFunc(g.Targets, isLocal); i >= 0 {
		localTarget = g.Targets[i].Address
	}

	if localTarget != g.localTarget {
		g.localTarget = localTarget
		for p := range g.profiles {
			for front := range p.frontends {
				m.delegationChanges = append(m.delegationChanges, front.ID.Socket())
			}
		}
	}
}

// chooseNodes fills p.want with the node that should get the new flows of each slot. If no target is
// eligible, the slots refuse clients. If all eligible targets are on other subnets, the slots drop their
// packets.
func (m *model) chooseNodes(p *profile) {
	if p.group == nil { // See closedProfileID.
		return
	}

	eligible := lb.Eligible(p.group.Group, p.pool, m.config.Health)
	fallback := markRefuse
	if len(eligible) > 0 {
		fallback = markUnreachable
	}

	usable := m.nodes.usableTargets(p.group, eligible)
	if len(usable) == 0 {
		for slot := range p.want {
			p.want[slot] = fallback
		}
		return
	}

	marks := make([]mark, len(usable))
	for i, t := range usable {
		marks[i] = m.nodes.byAddress[t.Address].mark
	}
	table := p.key.Hash.NewTable(usable, slotCount)
	for slot := range p.want {
		p.want[slot] = marks[table.Slot(slot)]
	}
}

// relocateNodes handles target addresses that have become, or have ceased to be, addresses of this host.
// Their nodes get new marks, which ends their cached flows. It avoids a rebuild, because a tenant can cause
// such changes with the addresses of its load balancers.
func (m *model) relocateNodes(addresses map[netip.Addr]bool, now time.Time) {
	dirty := m.dirty
	for address := range addresses {
		n := m.nodes.byAddress[address]
		if !slices.Contains(dirty.newNodes, n) {
			written := *n
			dirty.oldNodes = append(dirty.oldNodes, &written)
			dirty.newNodes = append(dirty.newNodes, n)
		}
		m.nodes.locate(n)
	}
	clear(m.nodes.problems)
	m.replanGroupsWith(addresses)

	hasMoved := func(t lb.Target) bool { return addresses[t.Address] }
	for _, c := range m.caches {
		for _, g := range c.groups {
			if slices.ContainsFunc(g.Targets, hasMoved) {
				m.locateGroup(g)
				c.scanBy(now)
			}
		}
	}
}

// replanGroupsWith makes the next transaction recompute the slots that can contain one of the addresses.
func (m *model) replanGroupsWith(addresses map[netip.Addr]bool) {
	for address := range addresses {
		for g := range m.byTarget[address] {
			for p := range g.profiles {
				m.dirty.profiles[p] = struct{}{}
			}
		}
	}
}
