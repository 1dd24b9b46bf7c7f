package nftables

import (
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
)

// plan updates the in-memory model of the nftables table with changes, and marks the parts that
// must be written to the kernel.
func (m *tableModel) plan(changes *lb.Changes) {
	for _, c := range changes.Groups {
		m.slotTables.planGroup(c)
	}
	m.slotTables.invalidateByHealth(changes.Health)
	for _, c := range changes.Pools {
		if c.New != nil {
			m.planPool(poolKey{c.Tenant, c.ID}, c.New)
		}
	}
	for _, c := range changes.Frontends {
		if c.New != nil {
			m.planFrontend(c.New)
		}
	}
	for _, c := range changes.Listeners {
		m.planListener(c)
	}
	for _, c := range changes.Frontends {
		if c.New == nil {
			m.dropFrontend(c.ID)
		}
	}
	for _, c := range changes.Pools {
		if c.New == nil {
			m.dropPool(poolKey{c.Tenant, c.ID})
		}
	}
	for _, c := range changes.Groups {
		if c.New == nil {
			m.slotTables.dropGroup(m.slotTables.groups[groupKey{c.Tenant, c.ID}])
		}
	}
	m.slotTables.recompute(m.planFailover)
}

// planFailover recomputes the frontends with weighted backends that use slot table s, after s has gained its first
// target or lost its last. Their traffic may then have to move between backends.
func (m *tableModel) planFailover(s *slotTable) {
	for p := range s.pools {
		for id, f := range p.frontends {
			if len(f.f.Split) > 0 {
				m.planSockets(id)
			}
		}
	}
}

// retryRejected adds the frontends that could not be applied earlier to the next nftables transaction. Their
// cause may have disappeared without a change of the configuration, for example if IP forwarding was enabled.
func (m *tableModel) retryRejected() {
	for id := range m.rejected {
		if f := m.frontends[id]; f != nil {
			for _, p := range f.pools {
				if p.slotTable != nil {
					m.slotTables.outdated[p.slotTable] = struct{}{}
				}
			}
		}
		m.planSockets(id)
	}
}

// planDelegations plans the sockets that kube-proxy on this host has begun or ceased to serve.
func (m *tableModel) planDelegations(changed []lb.Socket) {
	for _, at := range changed {
		if m.sockets[at] != nil {
			m.planSocket(at)
		}
	}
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
func (m *tableModel) updateSocketRefs(s *socket) {
	served := s.have != nil && s.have.isActive() && !s.have.external
	refs := boolToInt(s.want != nil && !s.want.external || served)
	hostRefs := boolToInt(s.want != nil && s.want.assign || served && s.have.assign)
	if refs != s.refs || hostRefs != s.hostRefs {
		m.vips.ref(s.key.Address, refs-s.refs, hostRefs-s.hostRefs)
		s.refs, s.hostRefs = refs, hostRefs
	}
}

// planPool records a new or changed pool, and attaches it to the slot table for its targets and balancing settings.
// It then recomputes the desired state of the frontends that use the pool.
func (m *tableModel) planPool(key poolKey, p *lb.Pool) {
	o := m.pools[key]
	if o == nil {
		o = &pool{frontends: map[lb.FrontendID]*frontend{}}
		m.pools[key] = o
	}
	old := o.slotTable
	o.p = p
	m.updateTargetPortRef(o, p)
	o.slotTable = m.slotTables.ensure(slotTableKey{p.Key(key.tenant), p.PreserveSourceIP})
	if o.slotTable != nil {
		o.slotTable.pools[o] = struct{}{}
		o.slotTable.pool = p
	}
	if old != nil && old != o.slotTable {
		m.slotTables.release(old, o)
	}
	for _, f := range o.frontends {
		m.planSockets(f.f.ID)
	}
}

// updateTargetPortRef updates the reference counts in m.targetPorts after pool o changes. p is the
// pool's new configuration, or nil if the pool was removed. Only pools that preserve source IPs are
// counted.
func (m *tableModel) updateTargetPortRef(o *pool, p *lb.Pool) {
	if o.targetPort != 0 {
		m.targetPorts.ref(o.targetPort, -1, 0)
		o.targetPort = 0
	}
	if p != nil && p.PreserveSourceIP && p.Port != 0 {
		o.targetPort = p.Port
		m.targetPorts.ref(o.targetPort, 1, 0)
	}
}

// dropPool forgets an lb.Pool that has left the configuration. It releases the pool's target port and its slot
// table, the map that picks a target for new connections, which other pools may still share.
func (m *tableModel) dropPool(key poolKey) {
	o := m.pools[key]
	if o == nil {
		return
	}
	delete(m.pools, key)
	m.updateTargetPortRef(o, nil)
	if o.slotTable != nil {
		m.slotTables.release(o.slotTable, o)
	}
}

// planFrontend records a new or changed frontend, links it to its pools, and recomputes the desired state of its
// sockets. Those include the external sockets, at which an external load balancer delivers its traffic.
func (m *tableModel) planFrontend(f *lb.Frontend) {
	o := m.frontends[f.ID]
	if o == nil {
		o = &frontend{}
		m.frontends[f.ID] = o
	} else {
		m.releaseExternal(o.f)
	}
	for _, p := range o.pools {
		delete(p.frontends, f.ID)
	}
	o.f, o.pools = f, nil
	for _, share := range f.Shares() {
		if p := m.pools[poolKey{f.ID.Tenant, share.Backend.Pool}]; p != nil {
			o.pools, p.frontends[f.ID] = append(o.pools, p), o
		}
	}
	for _, at := range f.External {
		m.socket(at).externalOwner = f.ID
	}
	m.planSockets(f.ID)
}

// dropFrontend removes a frontend from the desired state, so that the next transaction deletes its set elements.
func (m *tableModel) dropFrontend(id lb.FrontendID) {
	o := m.frontends[id]
	if o == nil {
		return
	}
	delete(m.frontends, id)
	delete(m.rejected, id)
	m.releaseExternal(o.f)
	for _, p := range o.pools {
		delete(p.frontends, id)
	}
	m.planSocket(id.Socket())
}

// releaseExternal gives up the external sockets of f that no other frontend has taken.
func (m *tableModel) releaseExternal(f *lb.Frontend) {
	for _, at := range f.External {
		if s := m.sockets[at]; s != nil && s.externalOwner == f.ID {
			s.externalOwner = lb.FrontendID{}
			m.planSocket(at)
		}
	}
}

// planSockets plans all sockets of a frontend.
func (m *tableModel) planSockets(id lb.FrontendID) {
	m.planSocket(id.Socket())
	if f := m.frontends[id]; f != nil {
		for _, at := range f.f.External {
			m.planSocket(at)
		}
	}
}

// planListener records which frontend owns an address, protocol and port, if any, and recomputes the desired state of
// that socket.
func (m *tableModel) planListener(c lb.ListenerChange) {
	s := m.socket(c.Socket)
	s.owner = lb.FrontendID{}
	if c.New != nil && len(c.New.Frontends) > 0 {
		// Only one frontend (load balancer port) per address, port and protocol is supported, so use
		// the first.
		s.owner = c.New.Frontends[0]
	}
	m.planSocket(c.Socket)
}

func (m *tableModel) socket(key lb.Socket) *socket {
	s := m.sockets[key]
	if s == nil {
		s = &socket{key: key}
		m.sockets[key] = s
	}
	return s
}

func (m *tableModel) planSocket(at lb.Socket) {
	s := m.socket(at)
	s.want = m.route(s)
	m.updateSocketRefs(s)
	m.dirtySockets[s] = struct{}{}
}

// route returns how the kernel should forward the traffic of socket s: the slot table, target port, source ranges and
// counters. It returns nil if no frontend uses s, or if the frontend cannot be served. In that case it records the
// problem.
func (m *tableModel) route(s *socket) *route {
	f := m.frontends[s.frontend()]
	if f == nil {
		return nil
	}
	if cause := validateFrontend(f); cause != "" {
		m.reject(f.f.ID, reasonInvalid, cause+"; correct the load balancer's configuration")
		return nil
	}
	if name := m.forwardingDisabled[m.layout.familyOf(s.key.Address)]; name != "" {
		m.reject(f.f.ID, reasonPending, fmt.Sprintf("IP forwarding is disabled on the proxy host; the load balancer administrator must set sysctl %s=1", name))
		return nil
	}
	if slices.ContainsFunc(f.pools, func(p *pool) bool { return p.slotTable == nil }) {
		m.reject(f.f.ID, reasonPending, "the proxy cannot serve more load balancers because it has run out of conntrack marks; remove unused load balancers")
		return nil
	}
	delete(m.rejected, f.f.ID)
	p := f.pools[0].p
	r := &route{
		id: f.f.ID, class: f.f.Class, mark: f.pools[0].slotTable.mark, port: p.Port, hasPort: true,
		comment: portcount.Owner(f.f.ID), drainTimeout: p.DrainTimeout, assign: f.f.AssignAddress, idle: m.layout.idleTimeoutOf(f.f),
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
		if node := m.direct.LocalNode(s.key); node.IsValid() {
			r.leaveToKubeProxy(node)
		}
	}
	// Package direct passes some packets on to this table after it has counted them.
	if f.f.Forwarding != lb.ForwardDirect || !m.direct.Serves(s.key) {
		r.counters = allCounterElements(r.comment)
	}
	if len(f.f.Sources) == 0 {
		r.inFrontends = true
	} else {
		r.inRestrictedFrontends = true
		r.sources = m.sources.ensure(m.layout.familyOf(s.key.Address), f.f.Sources)
	}
	return r
}

func (m *tableModel) reject(id lb.FrontendID, reason, message string) {
	p := problem(id, "", reason, message)
	if m.rejected[id] != p {
		m.log.Info("cannot serve load balancer port", "tenant", id.Tenant, "loadbalancer", id.LoadBalancer, "socket", id.Socket().String(), "reason", reason, "message", message)
	}
	m.rejected[id] = p
}

// rejectAddress reports err as a problem for each frontend that needs address a to be added to the
// host.
func (m *tableModel) rejectAddress(a netip.Addr, err error) {
	for id, f := range m.frontends {
		if id.Address == a && f.f.AssignAddress {
			m.reject(id, reasonAddressNotLocal, fmt.Sprintf("failed to add address %s to the proxy host: %v; contact the load balancer administrator", a, err))
		}
	}
}

// problems returns the given problems and those of the rejected frontends, sorted.
func (m *tableModel) problems(others []lb.Problem) []lb.Problem {
	out := append(make([]lb.Problem, 0, len(others)+len(m.rejected)), others...)
	for _, p := range m.rejected {
		out = append(out, p)
	}
	slices.SortFunc(out, lb.Problem.Compare)
	return out
}
