package nftables

import (
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
)

// plan updates the in-memory model of the nftables table with changes, and marks the parts that
// must be written to the kernel.
func (d *Dataplane) plan(changes *lb.Changes) {
	for _, c := range changes.Groups {
		d.planGroup(c)
	}
	d.invalidateByHealth(changes.Health)
	for _, c := range changes.Pools {
		if c.New != nil {
			d.planPool(poolKey{c.Tenant, c.ID}, c.New)
		}
	}
	for _, c := range changes.Frontends {
		if c.New != nil {
			d.planFrontend(c.New)
		}
	}
	for _, c := range changes.Listeners {
		d.planListener(c)
	}
	for _, c := range changes.Frontends {
		if c.New == nil {
			d.dropFrontend(c.ID)
		}
	}
	for _, c := range changes.Pools {
		if c.New == nil {
			d.dropPool(poolKey{c.Tenant, c.ID})
		}
	}
	for _, c := range changes.Groups {
		if c.New == nil {
			d.dropGroup(d.groups[groupKey{c.Tenant, c.ID}])
		}
	}
	for s := range d.dirty.slots {
		d.planSlots(s)
	}
	clear(d.dirty.slots)
}

// resetDesired clears the desired state. It keeps the cached kernel state.
func (d *Dataplane) resetDesired() {
	for _, s := range d.byMark {
		s.want, s.group, s.pool = nil, nil, nil
		clear(s.pools)
		d.dirty.slotTables[s] = struct{}{}
	}
	for _, set := range []map[netip.Addr]*address{d.vips, d.targetAddrs} {
		for _, a := range set {
			a.refs, a.hostRefs = 0, 0
		}
	}
	for _, a := range d.targetAddrs {
		d.dirty.targetAddrs[a] = struct{}{}
	}
	for _, t := range d.targetPorts {
		t.refs = 0
		d.dirty.targetPorts[t] = struct{}{}
	}
	for _, a := range d.vips {
		d.dirty.vips[a] = struct{}{}
	}
	for _, c := range d.drains.drainingRoutes {
		d.refDrainingVIP(c, 1)
	}
	for a := range d.directDrains {
		d.refVIP(a, 1, 0)
	}
	for a := range d.assigned.kept {
		d.refVIP(a, 1, 1)
	}
	for a, assigned := range d.drains.inherited {
		d.refVIP(a, 1, boolToInt(assigned))
	}
	for _, s := range d.sockets {
		s.owner, s.want, s.refs, s.hostRefs = lb.FrontendID{}, nil, 0, 0
		s.externalOwner = lb.FrontendID{}
		d.updateSocketRefs(s)
		d.dirty.sockets[s] = struct{}{}
	}
	clear(d.rejected)
	clear(d.serving)
	clear(d.groups)
	clear(d.slotTables)
	clear(d.byCheck)
	clear(d.pools)
	clear(d.frontends)
}

func (d *Dataplane) planGroup(c lb.GroupChange) {
	key := groupKey{c.Tenant, c.ID}
	g := d.groups[key]
	if g == nil {
		g = newGroup(key)
		d.groups[key] = g
	}
	old := g.addresses
	d.countServing(g, -1)
	g.g, g.addresses = c.New, map[netip.Addr]struct{}{}
	if c.New == nil {
		g.g = &lb.Group{ID: c.ID}
	}
	d.countServing(g, 1)
	for i := range g.g.Targets {
		if a := g.g.Targets[i].Address; isUsable(a) {
			g.addresses[a] = struct{}{}
		}
	}
	for a := range g.addresses {
		if _, ok := old[a]; !ok {
			d.refTargetAddr(a, 1)
		}
	}
	for a := range old {
		if _, ok := g.addresses[a]; !ok {
			d.refTargetAddr(a, -1)
		}
	}
	for s := range g.slotTables {
		d.dirty.slots[s] = struct{}{}
	}
}

func newGroup(key groupKey) *group {
	return &group{key: key, tag: key.tag(), g: &lb.Group{ID: key.id}, addresses: map[netip.Addr]struct{}{}, slotTables: map[*slotTable]struct{}{}}
}

// dropGroup deletes g if it has no targets and no pool refers to it.
func (d *Dataplane) dropGroup(g *group) {
	if g != nil && len(g.g.Targets)+len(g.slotTables) == 0 {
		delete(d.groups, g.key)
	}
}

// countServing adds n to the reference counts in d.serving for the targets of g, except draining
// targets.
func (d *Dataplane) countServing(g *group, n int) {
	for i := range g.g.Targets {
		m := &g.g.Targets[i]
		if m.Draining {
			continue
		}
		k := tenantTarget{g.key.tenant, m.Key()}
		d.serving[k] += n
		if d.serving[k] == 0 {
			delete(d.serving, k)
		}
	}
}

// isUsable reports whether a is a plain IPv4 or IPv6 address that can be used as a target.
func isUsable(a netip.Addr) bool { return a.IsValid() && !a.Is4In6() && a.Zone() == "" }

func (d *Dataplane) refTargetAddr(a netip.Addr, n int) {
	m := d.targetAddrs[a]
	if m == nil {
		m = &address{addr: a}
		d.targetAddrs[a] = m
	}
	m.refs += n
	d.dirty.targetAddrs[m] = struct{}{}
}

// refVIP adds to the two reference counts of load balancer address a. refs keeps the address in the
// nftables table, and hostRefs keeps it on the host's loopback interface.
func (d *Dataplane) refVIP(a netip.Addr, refs, hostRefs int) {
	v := d.vips[a]
	if v == nil {
		v = &address{addr: a}
		d.vips[a] = v
	}
	v.refs += refs
	v.hostRefs += hostRefs
	d.dirty.vips[v] = struct{}{}
}

func boolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// updateSocketRefs updates the reference count of the IP address of load balancer port s. The port
// counts as long as it is configured or still active in the kernel, so that the address of a
// removed port is not deleted before the port's connections start draining.
func (d *Dataplane) updateSocketRefs(s *socket) {
	served := s.have != nil && s.have.isActive() && !s.have.external
	refs := boolToInt(s.want != nil && !s.want.external || served)
	hostRefs := boolToInt(s.want != nil && s.want.assign || served && s.have.assign)
	if refs != s.refs || hostRefs != s.hostRefs {
		d.refVIP(s.key.Address, refs-s.refs, hostRefs-s.hostRefs)
		s.refs, s.hostRefs = refs, hostRefs
	}
}

// invalidateByHealth schedules a rebuild of each nftables load balancing map that contains a target
// whose health changed.
func (d *Dataplane) invalidateByHealth(changes []lb.HealthChange) {
	for _, c := range changes {
		for s := range d.byCheck[c.Probe.Check] {
			if _, ok := s.group.addresses[c.Probe.Address]; ok {
				d.dirty.slots[s] = struct{}{}
			}
		}
	}
}

func (d *Dataplane) planPool(key poolKey, p *lb.Pool) {
	o := d.pools[key]
	if o == nil {
		o = &pool{frontends: map[lb.FrontendID]*frontend{}}
		d.pools[key] = o
	}
	old := o.slotTable
	o.p = p
	d.updateTargetPortRef(o, p)
	o.slotTable = d.ensureSlotTable(slotTableKey{p.Key(key.tenant), p.PreserveSourceIP})
	if o.slotTable != nil {
		o.slotTable.pools[o] = struct{}{}
		o.slotTable.pool = p
	}
	if old != nil && old != o.slotTable {
		d.releaseSlotTable(old, o)
	}
	for _, f := range o.frontends {
		d.planSockets(f.f.ID)
	}
}

// updateTargetPortRef updates the reference counts in d.targetPorts after pool o changes. p is the
// pool's new configuration, or nil if the pool was removed. Only pools that preserve source IPs are
// counted.
func (d *Dataplane) updateTargetPortRef(o *pool, p *lb.Pool) {
	if o.targetPort != nil {
		o.targetPort.refs--
		d.dirty.targetPorts[o.targetPort] = struct{}{}
		o.targetPort = nil
	}
	if p != nil && p.PreserveSourceIP && p.Port != 0 {
		o.targetPort = d.touchTargetPort(p.Port)
		o.targetPort.refs++
	}
}

// touchTargetPort returns d.targetPorts[port], creating it if necessary, and marks it to be synced
// to the kernel.
func (d *Dataplane) touchTargetPort(port uint16) *targetPort {
	t := d.targetPorts[port]
	if t == nil {
		t = &targetPort{port: port}
		d.targetPorts[port] = t
	}
	d.dirty.targetPorts[t] = struct{}{}
	return t
}

func (d *Dataplane) dropPool(key poolKey) {
	o := d.pools[key]
	if o == nil {
		return
	}
	delete(d.pools, key)
	d.updateTargetPortRef(o, nil)
	if o.slotTable != nil {
		d.releaseSlotTable(o.slotTable, o)
	}
}

func (d *Dataplane) releaseSlotTable(s *slotTable, o *pool) {
	delete(s.pools, o)
	for other := range s.pools {
		s.pool = other.p
		return
	}
	// No pool uses this slot table (the map that picks a target for a new connection) any more. Its
	// conntrack mark stays allocated until the connections that carry the mark close.
	delete(d.slotTables, s.key)
	delete(d.byCheck[s.key.Check], s)
	if len(d.byCheck[s.key.Check]) == 0 {
		delete(d.byCheck, s.key.Check)
	}
	if s.group != nil {
		delete(s.group.slotTables, s)
		d.dropGroup(s.group)
	}
	s.want, s.emptyScans = nil, 0
	delete(d.dirty.slots, s)
	d.dirty.slotTables[s] = struct{}{}
}

// ensureSlotTable returns the slot table for key, and creates it if necessary. A slot table is the
// map that picks a target for a new connection. Each needs its own conntrack mark, so the result is
// nil if all marks are in use.
func (d *Dataplane) ensureSlotTable(key slotTableKey) *slotTable {
	if s := d.slotTables[key]; s != nil {
		return s
	}
	comment := key.comment()
	s := d.byComment[comment]
	if s == nil {
		m := d.marks.allocate(key.bits())
		if m == 0 {
			return nil
		}
		s = &slotTable{mark: m, comment: comment, pools: map[*pool]struct{}{}}
		d.byMark[m], d.byComment[comment] = s, s
	}
	s.key, s.tag = key, key.groupKey().tag()
	d.slotTables[key] = s
	g := d.groups[key.groupKey()]
	if g == nil { // Treat a missing group as empty, so that clients are rejected.
		g = newGroup(key.groupKey())
		d.groups[g.key] = g
	}
	s.group = g
	g.slotTables[s] = struct{}{}
	of := d.byCheck[key.Check]
	if of == nil {
		of = map[*slotTable]struct{}{}
		d.byCheck[key.Check] = of
	}
	of[s] = struct{}{}
	d.dirty.slots[s] = struct{}{}
	return s
}

func (d *Dataplane) planSlots(s *slotTable) {
	d.dirty.slotTables[s] = struct{}{}
	wasEmpty := len(s.want) == 0
	s.want = s.slotsOf(d.health)
	if wasEmpty == (len(s.want) == 0) {
		return
	}
	for p := range s.pools {
		for id, f := range p.frontends {
			if len(f.f.Split) > 0 { // The port may have to fail over.
				d.planSockets(id)
			}
		}
	}
}

func (d *Dataplane) planFrontend(f *lb.Frontend) {
	o := d.frontends[f.ID]
	if o == nil {
		o = &frontend{}
		d.frontends[f.ID] = o
	} else {
		d.releaseExternal(o.f)
	}
	for _, p := range o.pools {
		delete(p.frontends, f.ID)
	}
	o.f, o.pools = f, nil
	for _, share := range f.Shares() {
		if p := d.pools[poolKey{f.ID.Tenant, share.Backend.Pool}]; p != nil {
			o.pools, p.frontends[f.ID] = append(o.pools, p), o
		}
	}
	for _, at := range f.External {
		d.socket(at).externalOwner = f.ID
	}
	d.planSockets(f.ID)
}

func (d *Dataplane) dropFrontend(id lb.FrontendID) {
	o := d.frontends[id]
	if o == nil {
		return
	}
	delete(d.frontends, id)
	delete(d.rejected, id)
	d.releaseExternal(o.f)
	for _, p := range o.pools {
		delete(p.frontends, id)
	}
	d.planSocket(id.Socket())
}

// releaseExternal gives up the external sockets of f that no other frontend has taken.
func (d *Dataplane) releaseExternal(f *lb.Frontend) {
	for _, at := range f.External {
		if s := d.sockets[at]; s != nil && s.externalOwner == f.ID {
			s.externalOwner = lb.FrontendID{}
			d.planSocket(at)
		}
	}
}

// planSockets plans all sockets of a frontend.
func (d *Dataplane) planSockets(id lb.FrontendID) {
	d.planSocket(id.Socket())
	if f := d.frontends[id]; f != nil {
		for _, at := range f.f.External {
			d.planSocket(at)
		}
	}
}

func (d *Dataplane) planListener(c lb.ListenerChange) {
	s := d.socket(c.Socket)
	s.owner = lb.FrontendID{}
	if c.New != nil && len(c.New.Frontends) > 0 {
		// Only one frontend (load balancer port) per address, port and protocol is supported, so use
		// the first.
		s.owner = c.New.Frontends[0]
	}
	d.planSocket(c.Socket)
}

func (d *Dataplane) socket(key lb.Socket) *socket {
	s := d.sockets[key]
	if s == nil {
		s = &socket{key: key}
		d.sockets[key] = s
	}
	return s
}

func (d *Dataplane) planSocket(at lb.Socket) {
	s := d.socket(at)
	s.want = d.route(s)
	d.updateSocketRefs(s)
	d.dirty.sockets[s] = struct{}{}
}

func (d *Dataplane) route(s *socket) *route {
	f := d.frontends[s.frontend()]
	if f == nil {
		return nil
	}
	if cause := validateFrontend(f); cause != "" {
		d.reject(f.f.ID, reasonInvalid, cause+"; correct the load balancer's configuration")
		return nil
	}
	if name := d.forwardingDisabled[d.layout.familyOf(s.key.Address)]; name != "" {
		d.reject(f.f.ID, reasonPending, fmt.Sprintf("IP forwarding is disabled on the proxy host; the load balancer administrator must set sysctl %s=1", name))
		return nil
	}
	if slices.ContainsFunc(f.pools, func(p *pool) bool { return p.slotTable == nil }) {
		d.reject(f.f.ID, reasonPending, "the proxy cannot serve more load balancers because it has run out of conntrack marks; remove unused load balancers")
		return nil
	}
	delete(d.rejected, f.f.ID)
	p := f.pools[0].p
	r := &route{
		id: f.f.ID, class: f.f.Class, mark: f.pools[0].slotTable.mark, port: p.Port, hasPort: true,
		comment: portcount.Owner(f.f.ID), drainTimeout: p.DrainTimeout, assign: f.f.AssignAddress, idle: d.idleTimeoutOf(f.f),
	}
	if s.key != r.id.Socket() {
		r.external = true
		r.assign = false
	}
	for _, o := range f.pools {
		r.backends = append(r.backends, backend{bucket{o.slotTable.mark, o.p.Port}, o.slotTable.tag})
	}
	if len(f.f.Split) > 0 {
		r.split(f)
	}
	if f.f.Forwarding == lb.ForwardDirect {
		if node := d.direct.LocalNode(s.key); node.IsValid() {
			r.leaveToKubeProxy(node)
		}
	}
	// Package direct passes some packets on to this table after it has counted them.
	if f.f.Forwarding != lb.ForwardDirect || !d.direct.Serves(s.key) {
		r.counters = allCounterElements(r.comment)
	}
	if len(f.f.Sources) == 0 {
		r.inFrontends = true
	} else {
		r.inRestrictedFrontends = true
		r.sources = d.sources.ensure(d.layout.familyOf(s.key.Address), f.f.Sources)
	}
	return r
}

func (d *Dataplane) reject(id lb.FrontendID, reason, message string) {
	p := problem(id, "", reason, message)
	if d.rejected[id] != p {
		d.log.Info("cannot serve load balancer port", "tenant", id.Tenant, "loadbalancer", id.LoadBalancer, "socket", id.Socket().String(), "reason", reason, "message", message)
	}
	d.rejected[id] = p
}

// problems returns the given problems and those of the rejected frontends, sorted.
func (d *Dataplane) problems(others []lb.Problem) []lb.Problem {
	out := append(make([]lb.Problem, 0, len(others)+len(d.rejected)), others...)
	for _, p := range d.rejected {
		out = append(out, p)
	}
	slices.SortFunc(out, lb.Problem.Compare)
	return out
}
