package nftables

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// tableModel owns the in-memory copy of the nftables table: the state that the configuration asks
// for, and the state that the kernel is known to have. It turns configuration changes into a
// transaction, but does not talk to the kernel. Dataplane.mu guards it.
type tableModel struct {
	log    *slog.Logger
	layout *layout
	direct directPorts
	// orphanTimeout is Options.OrphanTimeout.
	orphanTimeout time.Duration

	// config is the last applied configuration.
	config *lb.Config
	// stale is true if the desired state must be rebuilt from the whole configuration.
	stale bool
	// createTable is true if the next transaction must create the nftables table. replaceTable is
	// true if it must first delete a table from another Fairlead version.
	createTable, replaceTable bool

	slotTables *slotTableSet
	pools      map[poolKey]*pool
	frontends  map[lb.FrontendID]*frontend
	sockets    map[lb.Socket]*socket
	// dirtySockets holds the sockets whose desired state may differ from the kernel's.
	dirtySockets map[*socket]struct{}
	sources      *sourceLists
	targetPorts  *refSet[uint16]
	// vips holds the load balancer addresses. drainTracker and hostAddresses add references of their own.
	vips *refSet[netip.Addr]

	// rejected maps each frontend that could not be configured to the cause.
	rejected map[lb.FrontendID]lb.Problem
	// forwardingDisabled maps each IP family that the host does not forward to the sysctl that
	// enables forwarding.
	forwardingDisabled map[*family]string
}

// directPorts is the part of direct.Forwarder that affects a route.
type directPorts interface {
	Serves(lb.Socket) bool
	LocalNode(lb.Socket) netip.Addr
}

// newTableModel returns an empty model. Call load before planning any changes.
func newTableModel(log *slog.Logger, l *layout, direct directPorts, orphanTimeout time.Duration) *tableModel {
	return &tableModel{
		log:           log,
		layout:        l,
		direct:        direct,
		orphanTimeout: orphanTimeout,
		slotTables:    newSlotTableSet(),
		pools:         map[poolKey]*pool{},
		frontends:     map[lb.FrontendID]*frontend{},
		sockets:       map[lb.Socket]*socket{},
		dirtySockets:  map[*socket]struct{}{},
		targetPorts:   newRefSet[uint16](),
		vips:          newRefSet[netip.Addr](),
		rejected:      map[lb.FrontendID]lb.Problem{},
	}
}

// load replaces the model's record of what the kernel's table contains with r, a fresh read of that table. The
// next change is then computed against the real contents, including those that an earlier process left. The
// caller must then rebuild the desired state.
func (m *tableModel) load(r *kernelState) {
	m.stale = true
	m.createTable, m.replaceTable = !r.current, r.exists && !r.current
	m.slotTables.load(r)
	m.sources = newSourceLists(r)
	m.targetPorts.load(r.targetPorts, true)
	m.vips.load(r.vips, r.current)

	for _, s := range m.sockets {
		s.have = nil
	}
	for at, have := range r.sockets {
		s := m.socket(at)
		s.have = &route{
			id:                    idOf(have.comment, at),
			mark:                  have.mark,
			port:                  have.port,
			hasPort:               have.hasPort,
			localNode:             have.localNode,
			buckets:               have.buckets,
			inFrontends:           have.inFrontends,
			inRestrictedFrontends: have.inRestrictedFrontends,
			sources:               m.sources.byKey[have.sources],
			idle:                  have.idle,
			comment:               have.comment,
			counters:              have.counters,
			drainTimeout:          m.orphanTimeout,
			external:              !r.vips[at.Address],
		}
		m.slotTables.recoverBackends(s.have)
		m.dirtySockets[s] = struct{}{}
	}
}

// resetDesired clears the desired state, including all references to load balancer addresses. It
// keeps the cached kernel state.
func (m *tableModel) resetDesired() {
	m.slotTables.resetDesired()
	m.targetPorts.resetDesired()
	m.vips.resetDesired()
	for _, s := range m.sockets {
		s.owner, s.want, s.refs, s.hostRefs = lb.FrontendID{}, nil, 0, 0
		s.externalOwner = lb.FrontendID{}
		m.updateSocketRefs(s)
		m.dirtySockets[s] = struct{}{}
	}
	clear(m.rejected)
	clear(m.pools)
	clear(m.frontends)
}

// matches reports whether r, as read from the kernel, is what this process expects the nftables
// table to contain.
func (m *tableModel) matches(r *kernelState) bool {
	if !m.vips.matches(r.vips) || !m.targetPorts.matches(r.targetPorts) || !m.slotTables.matches(r) {
		return false
	}
	sameRanges := func(a, b *sourceList) bool { return a.bounds == b.bounds }
	if !maps.EqualFunc(m.sources.byKey, newSourceLists(r).byKey, sameRanges) {
		return false
	}

	sockets := 0
	for at, s := range m.sockets {
		if s.have == nil {
			continue
		}
		sockets++
		if !s.have.matches(r.sockets[at]) {
			return false
		}
	}
	return sockets == len(r.sockets)
}

// matches reports whether s, the nftables set and map elements of one load balancer port,
// implements route r.
func (r *route) matches(s *kernelSocket) bool {
	return s != nil && s.mark == r.mark && s.port == r.port && s.inFrontends == r.inFrontends && s.inRestrictedFrontends == r.inRestrictedFrontends && s.hasPort == r.hasPort &&
		s.comment == r.comment && s.sources == r.sources.key() && s.idle == r.idle && slices.Equal(s.buckets, r.buckets) &&
		s.counters == r.counters && s.localNode == r.localNode
}

// buildChange collects all pending updates into one nftables transaction.
func (m *tableModel) buildChange() *change {
	c := newChange(m.layout)
	c.createTable, c.deleteTable = m.createTable, m.replaceTable
	m.slotTables.appendDiff(c, m.layout)
	for s := range m.dirtySockets {
		s.appendDiff(c, m.layout)
	}
	m.sources.appendDiff(c, m.dirtySockets)
	for a, e := range m.vips.dirty {
		c.update(m.layout.familyOf(a).vips, a.AsSlice(), e.have, e.refs > 0)
	}
	for port, e := range m.targetPorts.dirty {
		c.update(m.layout.targetPorts, targetPortKey(port), e.have, e.refs > 0)
	}
	return c
}

// replacedState holds the forwarding entries that an nftables transaction replaced or removed.
// Connections that used them may need to be drained.
type replacedState struct {
	routes map[*socket]*route
	slots  []replacedSlots
	// sockets lists the load balancer ports that the transaction updated.
	sockets []*socket
	// vips lists the load balancer addresses whose reference counts may have changed.
	vips []netip.Addr
}

// markCommitted records that the kernel now has the desired state, and returns the state that was
// replaced.
func (m *tableModel) markCommitted() replacedState {
	replaced := replacedState{routes: map[*socket]*route{}, vips: slices.Collect(maps.Keys(m.vips.dirty))}
	replaced.slots = m.slotTables.markCommitted()
	m.vips.markCommitted()
	m.targetPorts.markCommitted()

	m.sources.markCommitted(m.dirtySockets)
	for s := range m.dirtySockets {
		if s.have != nil && s.have.isActive() {
			replaced.routes[s] = s.have
		}
		s.have = s.want
		replaced.sockets = append(replaced.sockets, s)
	}
	m.dirtySockets = map[*socket]struct{}{}

	m.createTable, m.replaceTable = false, false
	return replaced
}

// releaseSockets drops the address references of the routes that a commit has replaced, and forgets the
// sockets that are no longer used. Until this call, a removed port keeps its address in the table, so that
// its drain can take over the reference.
func (m *tableModel) releaseSockets(committed []*socket) {
	for _, s := range committed {
		m.updateSocketRefs(s)
		if s.have == nil && s.frontend().Port == 0 {
			delete(m.sockets, s.key)
		}
	}
}

// slotTableBatchSize limits how many new slot tables (maps from client hash to target) one
// transaction adds. The kernel briefly holds two copies of a transaction in memory.
const slotTableBatchSize = 500

// preloadSlotTables commits new slot tables (maps from client hash to target) in batches if there
// are too many for one transaction. This does not affect traffic, because no frontend refers to
// them yet. It does nothing if the whole nftables table is being replaced, which must be atomic.
func (m *tableModel) preloadSlotTables(commit func(*change) error) error {
	if m.replaceTable || len(m.slotTables.dirty) <= slotTableBatchSize {
		return nil
	}
	batch := make([]*slotTable, 0, slotTableBatchSize)
	put := func() error {
		c := newChange(m.layout)
		c.createTable = m.createTable
		for _, s := range batch {
			s.appendDiff(c, m.layout)
		}
		if c.empty() {
			return nil
		}
		if err := commit(c); err != nil {
			return err
		}
		m.createTable = false
		for _, s := range batch {
			s.have, s.listed = s.want, true
			delete(m.slotTables.dirty, s)
		}
		batch = batch[:0]
		return nil
	}
	for s := range m.slotTables.dirty {
		if len(s.have) > 0 || len(s.pools) == 0 {
			continue
		}
		batch = append(batch, s)
		if len(batch) == slotTableBatchSize {
			if err := put(); err != nil {
				return err
			}
		}
	}
	return put()
}

// revertRejected discards the pending change to o, a load balancer port or target map that the
// kernel rejected, and records a problem for the affected frontends. It returns o's tenant, or
// false if there is no change to discard.
func (m *tableModel) revertRejected(o owner, message string) (lb.TenantID, bool) {
	switch s, g := o.socket, o.slotTable; {
	case s != nil && s.want != nil:
		id := s.want.id
		m.revertSocket(s)
		m.reject(id, reasonPending, message)
		return id.Tenant, true
	case g != nil && len(g.pools) > 0:
		g.want = g.have
		for o := range g.pools {
			for id, f := range o.frontends {
				for _, at := range f.f.Sockets() {
					if s := m.sockets[at]; s.want != nil && s.want.id == id {
						m.revertSocket(s)
					}
				}
				m.reject(id, reasonPending, message)
			}
		}
		return g.key.Tenant, true
	}
	return "", false
}

// revertTenants discards the pending changes of the given tenants and reports their changed
// frontends as rejected.
func (m *tableModel) revertTenants(tenants map[lb.TenantID]bool, message string) {
	for s := range m.slotTables.dirty {
		if len(s.pools) > 0 && tenants[s.key.Tenant] && !slices.Equal(s.want, s.have) {
			m.revertRejected(owner{slotTable: s}, message)
		}
	}
	for s := range m.dirtySockets {
		if s.want != nil && tenants[s.want.id.Tenant] && !s.want.equal(s.have) {
			m.revertRejected(owner{socket: s}, message)
		}
	}
}

// equal reports whether both routes produce the same nftables set elements. have may be nil.
func (r *route) equal(have *route) bool {
	return have != nil && r.inFrontends == have.inFrontends && r.inRestrictedFrontends == have.inRestrictedFrontends && r.mark == have.mark && r.hasPort == have.hasPort && r.port == have.port &&
		r.idle == have.idle && r.comment == have.comment && r.sources == have.sources && slices.Equal(r.buckets, have.buckets) &&
		r.counters == have.counters && r.localNode == have.localNode
}

// revertSocket discards the pending change to load balancer port s, which keeps forwarding as
// before.
//
// If the change has new source ranges, the port is closed instead.
func (m *tableModel) revertSocket(s *socket) {
	if s.have != nil && s.want.sources != nil && s.want.sources != s.have.sources {
		s.want = nil
	} else {
		s.want = s.have
	}
	m.updateSocketRefs(s)
}
