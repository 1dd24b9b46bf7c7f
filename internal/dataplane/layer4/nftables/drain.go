package nftables

import (
	"maps"
	"net/netip"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// requiredEmptyScans is the number of consecutive conntrack scans that must find no connections
// before a drain is complete.
const requiredEmptyScans = 3

// drainingTargetKey identifies a target by its group and address.
type drainingTargetKey struct {
	tag     tag
	address netip.Addr
}

// drainingTarget is a draining or removed target that may still have open connections.
type drainingTarget struct {
	tenant lb.TenantID
	target lb.TargetKey
	since  time.Time
	// drainTimeout is the target's own drain timeout, or lb.DrainUnset to use the load balancer's.
	drainTimeout time.Duration
	// removed is true if the target is no longer in the configuration.
	removed bool
	// group is the group that a removed target was in.
	group lb.GroupID
	connCount
}

// drainingRouteKey identifies a route: the forwarding of one load balancer port to a target group
// and target port.
type drainingRouteKey struct {
	socket lb.Socket
	tag    tag
	port   uint16
}

// drainingRoute tracks the connections that remain open after a load balancer port was removed, or
// switched to another target group or target port.
type drainingRoute struct {
	drainingRouteKey
	id    lb.FrontendID
	class string
	since time.Time
	// drainTimeout limits how long the connections stay open. Zero means no limit.
	drainTimeout time.Duration
	assign       bool
	external     bool
	// successor is the frontend's configuration if another data plane serves it now. It may be nil.
	successor *lb.Frontend
	connCount
}

// connCount holds the number of open connections that the last conntrack scan found.
type connCount struct {
	open int64
	// counted is true after the first scan. emptyScans counts consecutive scans that found no
	// connections.
	counted    bool
	emptyScans int
}

func (t *connCount) record(open int64) {
	t.open, t.counted = open, true
	t.emptyScans++
	if open > 0 {
		t.emptyScans = 0
	}
}

func (t *connCount) isDrained() bool { return t.emptyScans >= requiredEmptyScans }

// reported returns the connection count to publish. It returns 1 before the first scan, so that the
// drain does not appear complete.
func (t *connCount) reported() int64 {
	if !t.counted {
		return 1
	}
	return t.open
}

// flush requests a prompt scan for conntrack entries that contradict the configuration.
type flush struct {
	// tag selects the entries of a target group.
	tag tag
	// address, if set, is an unhealthy or removed target whose UDP, SCTP and unanswered TCP entries
	// must be deleted. mark, if not zero, restricts that to entries with this mark.
	address netip.Addr
	mark    mark
	// opened, if set, is a newly served port whose untranslated entries must be deleted.
	opened lb.Socket
}

// drainTracker owns the drains: the targets and routes whose connections the conntrack scans count, and
// the flushes that those scans must perform. It keeps a load balancer address in vips until the
// address has no connections. Dataplane.mu guards it, except for the channels and observation.
type drainTracker struct {
	vips *refSet[netip.Addr]
	// observation holds the last published connection counts. changed is signaled when they change.
	observation atomic.Pointer[dataplane.Observation]
	changed     chan<- struct{}
	// scanRequests wakes the goroutine that scans conntrack.
	scanRequests chan struct{}

	targets map[drainingTargetKey]*drainingTarget
	routes  map[drainingRouteKey]*drainingRoute
	flushes map[flush]int
	// fullScan is true until a scan has covered all of Fairlead's connections, including those left
	// by a previous process.
	fullScan bool
	// inherited holds the load balancer addresses of the previous proxy process. They are kept until
	// a conntrack scan shows which still have connections. The value is true if that process added
	// the address to the host.
	inherited map[netip.Addr]bool
	// direct holds the addresses that retainDirect keeps.
	direct map[netip.Addr]bool
}

// newDrainTracker returns a tracker that signals changed whenever its connection counts change.
func newDrainTracker(vips *refSet[netip.Addr], changed chan<- struct{}) *drainTracker {
	d := &drainTracker{
		vips:         vips,
		changed:      changed,
		scanRequests: make(chan struct{}, 1),
		targets:      map[drainingTargetKey]*drainingTarget{},
		routes:       map[drainingRouteKey]*drainingRoute{},
		flushes:      map[flush]int{},
		inherited:    map[netip.Addr]bool{},
	}
	d.observation.Store(&dataplane.Observation{})
	return d
}

func (d *drainTracker) requestScan() { wake.Signal(d.scanRequests) }

// restoreRefs adds the references of all drains again after vips was reset.
func (d *drainTracker) restoreRefs() {
	for _, c := range d.routes {
		d.refDrainingVIP(c, 1)
	}
	for a := range d.direct {
		d.vips.ref(a, 1, 0)
	}
	for a, assigned := range d.inherited {
		d.vips.ref(a, 1, boolToInt(assigned))
	}
}

// retainDirect keeps the addresses of removed frontends in the table while they have directly
// forwarded connections. Those addresses are still announced, so their other traffic would loop.
func (d *drainTracker) retainDirect(closing map[lb.FrontendID]int64) (released bool) {
	draining := map[netip.Addr]bool{}
	for id := range closing {
		draining[id.Address] = true
	}

	for a := range draining {
		if !d.direct[a] {
			d.vips.ref(a, 1, 0)
		}
	}
	for a := range d.direct {
		if !draining[a] {
			d.vips.ref(a, -1, 0)
			released = true
		}
	}
	d.direct = draining
	return released
}

// inherit keeps the load balancer addresses of the previous proxy process until a full conntrack scan
// shows which ones still have connections. onHost holds those that the process added to the host.
func (d *drainTracker) inherit(onHost map[netip.Addr]bool) {
	d.fullScan = true
	d.releaseInherited()
	for a, v := range d.vips.elements {
		if assigned := onHost[a]; v.have || v.refs > 0 || assigned {
			d.inherited[a] = assigned
			d.vips.ref(a, 1, boolToInt(assigned))
		}
	}
}

// releaseInherited stops keeping the load balancer addresses of the previous proxy process. It
// undoes inherit.
func (d *drainTracker) releaseInherited() {
	for a, assigned := range d.inherited {
		d.vips.ref(a, -1, -boolToInt(assigned))
	}
	clear(d.inherited)
}

// update starts and cancels drains after an nftables update, and schedules a conntrack scan
// to count their connections.
func (d *drainTracker) update(model *tableModel, changes *lb.Changes, replaced replacedState) {
	now := time.Now()
	for _, c := range changes.Groups {
		t := groupKey{c.Tenant, c.ID}.tag()
		for _, m := range c.Targets {
			d.updateTargetDrain(now, c.Tenant, t, model.slotTables.groups[groupKey{c.Tenant, c.ID}], m)
		}
	}
	for s, old := range replaced.routes {
		d.startRouteDrain(now, s, old)
	}
	for _, s := range replaced.sockets {
		d.cancelRouteDrain(s)
	}
	d.flushUnhealthy(model.slotTables, changes, replaced)
	d.flushDisconnected(model.config, changes.Disconnected)
	d.flushChangedRoutes(replaced)
	d.publish(model)
	d.requestScan()
}

// updateTargetDrain starts, updates or cancels the drain of one target after its group has changed. A drain that is
// already running keeps its start time, so that an update does not extend the timeout. t identifies the group in
// conntrack marks, and g may be nil.
func (d *drainTracker) updateTargetDrain(now time.Time, tenant lb.TenantID, t tag, g *group, m lb.TargetChange) {
	key := drainingTargetKey{t, m.Key.Address}
	old := d.targets[key]
	if m.New == nil {
		d.flushes[flush{tag: t, address: m.Key.Address}] = 0
	}

	// Conntrack cannot tell the connections of two targets with the same address apart. While one of them
	// serves, a drain of the other would never end, and its timeout would reset the connections of both.
	var isListed, serves bool
	if g != nil {
		serves, isListed = g.addresses[m.Key.Address]
	}

	switch {
	case serves:
		delete(d.targets, key)
	case m.New != nil && m.New.Draining:
		l := &drainingTarget{tenant: tenant, target: m.Key, since: now, drainTimeout: m.New.DrainTimeout}
		if old != nil && old.target == m.Key {
			l.since, l.connCount = old.since, old.connCount
		}
		d.targets[key] = l
	case m.New != nil:
		delete(d.targets, key)
	case isListed && old != nil: // The drain of another target covers the address.
	default:
		l := &drainingTarget{tenant: tenant, target: m.Key, since: now, drainTimeout: lb.DrainUnset, removed: true}
		if g != nil {
			l.group = g.key.id
		}
		if m.Old.Draining {
			l.drainTimeout = m.Old.DrainTimeout
		}
		if old != nil && old.target == m.Key {
			l.since, l.connCount = old.since, old.connCount
		}
		d.targets[key] = l
	}
}

// startRouteDrain starts draining the connections of load balancer port s if the port was removed
// or now forwards to another target group or target port.
func (d *drainTracker) startRouteDrain(now time.Time, s *socket, old *route) {
	for _, b := range old.backends {
		k := drainingRouteKey{s.key, b.tag, b.port}
		if _, stays := s.have.backend(b.tag, b.port); stays || d.routes[k] != nil {
			continue
		}
		c := &drainingRoute{
			drainingRouteKey: k,
			id:               old.id,
			class:            old.class,
			since:            now,
			drainTimeout:     old.drainTimeout,
			assign:           old.assign,
			external:         old.external,
		}
		d.routes[k] = c
		d.refDrainingVIP(c, 1)
	}
}

// refDrainingVIP adds n to the reference counts of the address of c.
func (d *drainTracker) refDrainingVIP(c *drainingRoute, n int) {
	if !c.external {
		d.vips.ref(c.socket.Address, n, n*boolToInt(c.assign))
	}
}

// restrict records the current configuration of the given frontends, so that the next scan closes the
// draining connections that their source ranges exclude.
func (d *drainTracker) restrict(frontends map[lb.FrontendID]*lb.Frontend) {
	for _, c := range d.routes {
		if current := frontends[c.id]; current != nil {
			c.successor = current
			d.requestScan()
		}
	}
}

// cancelRouteDrain cancels any drain of the connections from load balancer port s to its current
// target group and target port. Such a drain exists if s was changed and then changed back.
func (d *drainTracker) cancelRouteDrain(s *socket) {
	if s.have == nil {
		return
	}
	for _, b := range s.have.backends {
		k := drainingRouteKey{s.key, b.tag, b.port}
		if c := d.routes[k]; c != nil {
			delete(d.routes, k)
			d.refDrainingVIP(c, -1)
		}
	}
}

// flushUnhealthy schedules a conntrack scan for each unhealthy target that no longer has a slot. The scan
// deletes the target's UDP flows and unanswered handshakes, which would otherwise keep following their
// entries to it. A target that still has a slot, as when all targets fail, keeps its flows.
func (d *drainTracker) flushUnhealthy(tables *slotTableSet, changes *lb.Changes, replaced replacedState) {
	flushIfUnhealthy := func(s *slotTable, a netip.Addr) {
		if s.pool == nil || tables.health.Status(s.key.Check, a) != lb.Unhealthy {
			return
		}
		for _, b := range s.have {
			if a == b {
				return
			}
		}
		d.flushes[flush{mark: s.mark, tag: s.tag, address: a}] = 0
	}
	for _, g := range replaced.slots {
		seen := map[netip.Addr]struct{}{}
		for i, a := range g.slots {
			if a != slotAt(g.slotTable.have, i) {
				seen[a] = struct{}{}
			}
		}
		for a := range seen {
			flushIfUnhealthy(g.slotTable, a)
		}
	}
	for _, c := range changes.Health {
		if c.New != lb.Unhealthy {
			continue
		}
		for s := range tables.byCheck[c.Probe.Check] {
			if _, ok := s.group.addresses[c.Probe.Address]; ok {
				flushIfUnhealthy(s, c.Probe.Address)
			}
		}
	}
}

// flushDisconnected schedules a conntrack scan for each target that was added to Config.Disconnected. The scan
// resets the target's connections.
func (d *drainTracker) flushDisconnected(config *lb.Config, changes []lb.DisconnectionChange) {
	for _, c := range changes {
		tenant := config.Tenants[c.Target.Tenant]
		if !c.Added || tenant == nil {
			continue
		}
		// The pool is missing if the proxy forwards its port in user space.
		if pool := tenant.Pools[c.Target.Pool]; pool != nil {
			d.flushes[flush{tag: groupKey{c.Target.Tenant, pool.Group}.tag()}] = 0
		}
	}
}

// servesElsewhere reports whether a target has left its group and serves in another. A target that
// only changed its address has not left.
func (l *drainingTarget) servesElsewhere(tables *slotTableSet) bool {
	g := tables.groups[groupKey{l.tenant, l.group}]
	return l.removed && tables.serving[tenantTarget{l.tenant, l.target}] > 0 && (g == nil || !g.g.HasUID(l.target.UID))
}

// publish stores the latest connection counts, which Observe returns. It signals the Changed
// channel if they differ from the previous counts.
func (d *drainTracker) publish(model *tableModel) {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for _, l := range d.targets {
		open := l.reported()
		if open == 0 || l.isDrained() || l.target.UID == "" || l.servesElsewhere(model.slotTables) {
			continue
		}
		of := o.Draining[l.tenant]
		if of == nil {
			of = map[lb.TargetKey]int64{}
			o.Draining[l.tenant] = of
		}
		of[l.target] += open
	}
	for _, c := range d.routes {
		open := c.reported()
		if _, ok := model.frontends[c.id]; ok || open == 0 || c.isDrained() || c.id.Port == 0 {
			continue
		}
		o.Closing[c.id] += open
	}
	for a := range d.inherited {
		if v := d.vips.elements[a]; v != nil && v.refs == 1 { // The address is left over from the previous process and may have connections, so report it as in use.
			o.Closing[lb.FrontendID{Address: a}]++
		}
	}
	old := d.observation.Load()
	if maps.Equal(old.Closing, o.Closing) && maps.EqualFunc(old.Draining, o.Draining, maps.Equal) {
		return
	}
	d.observation.Store(&o)
	wake.Signal(d.changed)
}

// RestrictDraining closes the draining connections of the given frontends that their source ranges
// exclude. It is for frontends that have moved to another data plane.
func (d *Dataplane) RestrictDraining(frontends map[lb.FrontendID]*lb.Frontend) {
	d.direct.RestrictDraining(frontends)

	d.mu.Lock()
	defer d.mu.Unlock()
	d.drains.restrict(frontends)
}
