package direct

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// plan updates the in-memory model of direct forwarding with the changes that lead to f.config, and marks what
// sync must then write to the kernel. A removed frontend drains, but one whose socket an HTTP frontend takes
// over is dropped at once.
func (f *Forwarder) plan(changes *lb.Changes, now time.Time) {
	for _, c := range changes.Frontends {
		delete(f.probed, c.ID)
		delete(f.unserved, c.ID)
		if c.New == nil {
			f.closeFrontend(c.ID, now)
		}
	}
	for _, c := range changes.Frontends {
		if c.New != nil {
			f.planFrontend(c.New, now)
		}
	}
	if !f.isInUse() {
		return
	}

	for _, c := range changes.HTTPFrontends {
		if c.New != nil {
			f.dropFrontend(f.frontends[c.ID.Socket()])
		}
	}
	for _, c := range changes.Pools {
		for front := range f.byPool[dataplane.PoolRef{Tenant: c.Tenant, Pool: c.ID}] {
			f.assignProfile(front, now)
		}
	}
	for _, c := range changes.Groups {
		for _, cache := range f.cachesOf(c.Tenant) {
			if g := cache.groups[c.ID]; g != nil {
				f.updateGroup(cache, g, c.New, now)
			}
		}
	}
	for _, c := range changes.Health {
		for g := range f.byTarget[c.Probe.Address] {
			for p := range g.profiles {
				if p.key.Check == c.Probe.Check {
					f.kernel.dirty.profiles[p] = struct{}{}
				}
			}
		}
	}
	for _, c := range changes.Disconnected {
		for _, cache := range f.cachesOf(c.Target.Tenant) {
			cache.scanBy(now)
		}
	}
	f.planTenantSettings(changes, now)
}

// planTenantSettings handles changes of a tenant's limits and permissions. New limits need a rebuild of the
// table. New permissions need a scan, which ends the flows that are no longer allowed.
func (f *Forwarder) planTenantSettings(changes *lb.Changes, now time.Time) {
	for _, c := range changes.Limits {
		if f.config.Tenants[c.Tenant] == nil {
			continue
		}
		for _, cache := range f.cachesOf(c.Tenant) {
			if cache.limits != c.New {
				cache.setLimits(c.New)
				f.kernel.stale = true // Older kernels cannot resize a set.
			}
		}
	}
	for _, c := range changes.Permissions {
		for _, cache := range f.cachesOf(c.Tenant) {
			cache.scanBy(now)
		}
	}
}

func (f *Forwarder) cachesOf(tenant lb.TenantID) (caches []*cache) {
	for _, family := range f.layout.families() {
		if c := f.caches[cacheKey{tenant, family}]; c != nil {
			caches = append(caches, c)
		}
	}
	return caches
}

// poolAndGroup returns the pool of a frontend in the current configuration, and its targets. A missing pool or
// group is empty.
func (f *Forwarder) poolAndGroup(front *lb.Frontend) (*lb.Pool, *lb.Group) {
	tenant := f.config.Tenants[front.ID.Tenant]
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
func (f *Forwarder) planFrontend(next *lb.Frontend, now time.Time) {
	socket := next.ID.Socket()
	front := f.frontends[socket]
	forwarding := next.Forwarding
	if len(next.Split) > 0 || socket.Protocol == lb.SCTP {
		forwarding = lb.ForwardNAT
	}

	if forwarding == lb.ForwardProbeDirect {
		f.probed[next.ID] = next
	}
	if forwarding != lb.ForwardDirect {
		f.dropFrontend(front)
		return
	}

	if front == nil {
		front = &frontend{}
		f.frontends[socket] = front
	} else {
		f.byPool.remove(poolRef(front.Frontend), front)
	}
	front.Frontend = next
	f.kernel.dirty.frontends[front] = struct{}{} // Another LoadBalancer can take over the socket with the same profile.
	f.byPool.add(poolRef(next), front)
	f.assignProfile(front, now)
}

func poolRef(f *lb.Frontend) dataplane.PoolRef {
	return dataplane.PoolRef{Tenant: f.ID.Tenant, Pool: f.Pool}
}

// assignProfile gives a configured frontend the profile that matches its settings, and creates the profile
// and the tenant's cache if necessary. If no ID is left for either, it drops the frontend and records it in
// f.unserved.
func (f *Forwarder) assignProfile(front *frontend, now time.Time) {
	pool, targets := f.poolAndGroup(front.Frontend)
	key := profileKey{TableKey: pool.Key(front.ID.Tenant), drainTimeout: pool.DrainTimeout, sources: fmt.Sprint(front.Sources)}

	var p *profile
	if c := f.ensureCache(cacheKey{front.ID.Tenant, f.layout.familyOf(front.ID.Address)}); c != nil {
		p = f.ensureProfile(c, key)
	}
	if p == nil {
		f.unserved[front.ID] = front.Frontend
		f.dropFrontend(front)
		return
	}

	if p.group == nil {
		p.pool = pool
		p.sources = front.Sources
		f.joinGroup(p, targets, now)
	}
	f.moveFrontend(front, p)
	front.closed = nil
}

// closeFrontend starts the drain of a frontend that has left the configuration. The frontend stays in the
// table, so that its cached flows continue, but moves to a profile that refuses new flows. recordDrains drops
// it once it has no flows.
func (f *Forwarder) closeFrontend(id lb.FrontendID, now time.Time) {
	front := f.frontends[id.Socket()]
	if front == nil || front.ID != id || front.closed != nil {
		return
	}

	c, timeout := front.profile.cache, front.profile.key.drainTimeout
	p := f.ensureProfile(c, profileKey{})
	f.byPool.remove(poolRef(front.Frontend), front)
	f.moveFrontend(front, p)
	front.closed = &drain{since: now, timeout: timeout}
	c.closed[front] = struct{}{}
	f.draining[c] = struct{}{}
}

// dropFrontend deletes a frontend, which may be nil, regardless of its flows.
func (f *Forwarder) dropFrontend(front *frontend) {
	if front == nil {
		return
	}
	f.byPool.remove(poolRef(front.Frontend), front)
	f.moveFrontend(front, nil)
	delete(f.frontends, front.ID.Socket())
}

// moveFrontend moves a frontend to another profile, or out of the table if to is nil. It schedules a scan of
// the previous profile's cache, because the frontend's flows may now be displaced or forbidden. If that
// profile has no frontends left, the next sync deletes it.
func (f *Forwarder) moveFrontend(front *frontend, to *profile) {
	from := front.profile
	if from == to {
		return
	}

	previousNode := front.localNode()
	front.profile = to
	f.kernel.dirty.frontends[front] = struct{}{}
	if front.localNode() != previousNode {
		f.delegationChanges = append(f.delegationChanges, front.ID.Socket())
	}

	if to != nil {
		to.frontends[front] = struct{}{}
	}
	if from != nil {
		delete(from.frontends, front)
		delete(from.cache.closed, front)
		from.cache.scanBy(time.Now())
		if len(from.frontends) == 0 {
			f.kernel.dirty.profiles[from] = struct{}{}
		}
	}
}

// ensureCache returns the flow cache of a tenant and IP family, and adds it to the model if necessary. It
// returns nil if all cache IDs are in use.
func (f *Forwarder) ensureCache(key cacheKey) *cache {
	if c := f.caches[key]; c != nil {
		return c
	}
	id := f.cacheIDs.allocate()
	if id == 0 {
		return nil
	}

	c := newCache(key, id)
	c.setLimits(f.config.Tenants[key.tenant].Limits)
	f.caches[key] = c
	f.kernel.dirty.caches[c] = struct{}{}
	return c
}

// ensureProfile returns the profile for key, which is the table of slots that frontends with the same targets
// and settings share. It adds the profile to the model if necessary, and returns nil if all profile IDs are
// in use. Removed frontends use the zero key, which has a reserved ID. For any other key, the caller must
// complete a new profile with joinGroup.
func (f *Forwarder) ensureProfile(c *cache, key profileKey) *profile {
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
	f.kernel.dirty.profiles[p] = struct{}{}
	return p
}

// joinGroup completes a new profile, whose pool and sources must be set. It adds the flags to the profile's
// mark, and links the profile to the group for targets, which it creates if necessary.
func (f *Forwarder) joinGroup(p *profile, targets *lb.Group, now time.Time) {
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
		f.updateGroup(c, g, targets, now)
	}
	p.group = g
	g.profiles[p] = struct{}{}
}

// forgetProfile removes a profile, the table of slots that frontends with the same settings share, from the
// model once no frontend uses it. If it was the last one of the tenant's flow cache, the cache goes too. That
// frees their IDs, which are limited because they must fit into a packet mark.
func (f *Forwarder) forgetProfile(p *profile) {
	c := p.cache
	if c.profiles[p.key] != p {
		return // A failed rebuild has left it dirty, and its key and IDs may be in use again.
	}

	delete(c.profiles, p.key)
	c.profileIDs.free(int(p.mark % profileIDs))
	delete(f.kernel.unsettled, p)

	if g := p.group; g != nil {
		delete(g.profiles, p)
		if len(g.profiles) == 0 {
			delete(c.groups, g.ID)
			f.clearServing(g)
		}
	}

	if len(c.profiles) == 0 {
		delete(f.caches, c.cacheKey)
		f.cacheIDs.free(int(c.mark >> cacheShift))
		f.kernel.dirty.caches[c] = struct{}{}
		delete(f.draining, c)
		f.publishDisplaced(c.tenant)
	}
}

// updateGroup replaces the targets of a group, starts or cancels their drains, and marks the group's profiles
// for new slots. next is nil if the group was removed.
func (f *Forwarder) updateGroup(c *cache, g *group, next *lb.Group, now time.Time) {
	if next == nil {
		next = &lb.Group{ID: g.ID}
	}
	if next == g.Group {
		return
	}

	previous := g.Targets
	g.Group = next
	f.clearServing(g)
	for _, t := range g.Targets {
		n := f.ensureNode(t.Address, now)
		if !t.Draining {
			f.probeSoon(n)
			g.serving[t.Address] = true
			f.byTarget.add(t.Address, g)
		}
	}
	g.updateDrains(previous, now)
	f.draining[c] = struct{}{}
	f.locateGroup(g)

	for p := range g.profiles {
		f.kernel.dirty.profiles[p] = struct{}{}
	}
	c.scanBy(now)
}

func (f *Forwarder) clearServing(g *group) {
	for address := range g.serving {
		f.byTarget.remove(address, g)
	}
	g.serving = map[netip.Addr]bool{}
}

// locateGroup records whether this host is itself one of the group's target Nodes. If so, the main nftables
// table must leave the group's connections to the local kube-proxy. When that changes, locateGroup queues the
// group's sockets for TakeDelegationChanges, so that the table is updated.
func (f *Forwarder) locateGroup(g *group) {
	isLocal := func(t lb.Target) bool { return f.nodes[t.Address].isLocal }
	var localTarget netip.Addr
	if i := slices.IndexFunc(g.Targets, isLocal); i >= 0 {
		localTarget = g.Targets[i].Address
	}

	if localTarget != g.localTarget {
		g.localTarget = localTarget
		for p := range g.profiles {
			for front := range p.frontends {
				f.delegationChanges = append(f.delegationChanges, front.ID.Socket())
			}
		}
	}
}

// ensureNode returns the node for a target address, and adds it to the model if necessary. It marks the node
// as used, which keeps expireNode from deleting it.
func (f *Forwarder) ensureNode(address netip.Addr, now time.Time) *node {
	n := f.nodes[address]
	if n == nil {
		n = &node{address: address}
		f.nodes[address] = n
		f.locateNode(n)
		f.kernel.dirty.newNodes = append(f.kernel.dirty.newNodes, n)
		wake.Signal(f.wakeProber)
	}
	n.usedAt = now
	return n
}

// locateNode determines how this host reaches a node, and gives the node a new mark. Cached flows that have
// the previous mark no longer lead to the node.
func (f *Forwarder) locateNode(n *node) {
	if f.host == nil {
		// After an error, the table is rebuilt, which reads the host again and reports the error.
		f.host, _ = f.readHost()
		f.kernel.stale = true
	}
	if f.host != nil {
		n.location = f.host.locate(n.address)
	}

	delete(f.byMark, n.mark)
	f.lastNode = max((f.lastNode+1)&^markLocal, firstNodeMark)
	n.mark = f.lastNode
	if n.isLocal {
		n.mark |= markLocal
	}
	f.byMark[n.mark] = n
}

// chooseNodes fills p.want with the node that should get the new flows of each slot. If no target is
// eligible, the slots refuse clients. If all eligible targets are on other subnets, the slots drop their
// packets.
func (f *Forwarder) chooseNodes(p *profile) {
	if p.group == nil { // See closedProfileID.
		return
	}

	eligible := lb.Eligible(p.group.Group, p.pool, f.config.Health)
	fallback := markRefuse
	if len(eligible) > 0 {
		fallback = markUnreachable
	}

	usable := f.usableTargets(p.group, eligible)
	if len(usable) == 0 {
		for slot := range p.want {
			p.want[slot] = fallback
		}
		return
	}

	marks := make([]mark, len(usable))
	for i, t := range usable {
		marks[i] = f.nodes[t.Address].mark
	}
	table := p.key.Hash.NewTable(usable, slotCount)
	for slot := range p.want {
		p.want[slot] = marks[table.Slot(slot)]
	}
}

// usableTargets returns the targets that may get slots for direct forwarding. Packets are sent to a node's
// MAC address, so it removes the targets on other subnets. It also removes those that fail the test for
// direct forwarding (see sendProbe), unless all do.
func (f *Forwarder) usableTargets(g *group, targets []lb.Target) []lb.Target {
	targets = slices.DeleteFunc(targets, func(t lb.Target) bool { return !f.nodes[t.Address].isReachable() })
	if len(targets) == 0 {
		return nil
	}

	failing := f.failingNodes(g)
	isFailing := func(t lb.Target) bool { return failing[t.Address] }
	if passing := slices.DeleteFunc(slices.Clone(targets), isFailing); len(passing) > 0 {
		return passing
	}
	return targets
}
