package nftables

import (
	"maps"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

// requiredEmptyScans is the number of consecutive conntrack scans that must find no connections
// before a drain is complete.
const quietSweeps = 3

// drainingTargetKey identifies a target by its group and address.
type leaverKey struct {
	tag     tag
	address netip.Addr
}

// drainingTarget is a draining or removed target that may still have open connections.
type leaver struct {
	tenant lb.TenantID
	member lb.MemberKey
	since  time.Time
	// drainTimeout is the target's own drain timeout, or lb.DrainUnset to use that of the pool.
	drainFor time.Duration
	// removed is true if the target is no longer in the configuration.
	gone bool
	connCount
}

// drainingRouteKey identifies a route by its frontend socket, target group and target port.
type closerKey struct {
	socket lb.Socket
	tag    tag
	port   uint16
}

// drainingRoute is a removed or replaced route that may still have open connections.
type closer struct {
	closerKey
	id    lb.FrontendID
	since time.Time
	// drainTimeout limits how long the connections stay open. Zero means no limit.
	drain  time.Duration
	assign bool
	connCount
}

// connCount holds the number of open connections that the last conntrack scan found.
type connCount struct {
	open int64
	// counted is true after the first scan. emptyScans counts consecutive scans that found no
	// connections.
	counted bool
	quiet   int
}

func (t *connCount) note(open int64) {
	t.open, t.counted = open, true
	if t.quiet++; open > 0 {
		t.quiet = 0
	}
}

// isDrained reports whether enough consecutive scans have found no connections.
func (t *connCount) ended() bool { return t.quiet >= quietSweeps }

// reported returns the connection count to publish. It returns 1 before the first scan, so that the
// drain does not appear complete.
func (t *connCount) shown() int64 {
	if !t.counted {
		return 1
	}
	return t.open
}

// flush identifies an unhealthy or removed target whose UDP, SCTP and unanswered TCP conntrack
// entries must be deleted.
type flush struct {
	// mark limits the flush to one slot table. Zero selects all slot tables of the target group.
	mark    mark
	tag     tag
	address netip.Addr
}

// drainState holds the targets and routes whose connections the conntrack scans track.
type leaving struct {
	leavers map[leaverKey]*leaver
	closers map[closerKey]*closer
	flushes map[flush]int
	// fullScan is true until a scan has covered all of Fairlead's connections, including those left
	// by a previous process.
	whole bool
	// inherited holds the previous process's load balancer addresses until the full scan completes.
	// The value is true if that process added the address to the host.
	found map[netip.Addr]bool
	// terminated lists recently terminated connections. Only the background goroutine accesses it.
	cut []cutFlow
}

func newLeaving() leaving {
	return leaving{leavers: map[leaverKey]*leaver{}, closers: map[closerKey]*closer{}, flushes: map[flush]int{}, found: map[netip.Addr]bool{}}
}

// retainInherited keeps all addresses found in the kernel until a full conntrack scan shows which
// ones still have connections.
func (d *Dataplane) holdFound() {
	d.letGoFound()
	for a, v := range d.vips {
		if assigned := d.assigned.ours[a]; v.have || v.users > 0 || assigned {
			d.leaving.found[a] = assigned
			d.use(a, 1, one(assigned))
		}
	}
}

// releaseInherited drops the address references that retainInherited took.
func (d *Dataplane) letGoFound() {
	for a, assigned := range d.leaving.found {
		d.use(a, -1, -one(assigned))
	}
	clear(d.leaving.found)
}

// replacedSlots holds the contents of a slot table before a commit.
type departedSlots struct {
	spread *spread
	slots  []netip.Addr
}

// updateDrains starts and cancels drains after a commit, and schedules a conntrack scan.
func (d *Dataplane) leave(changes *lb.Changes, gone departed) {
	now := time.Now()
	for _, c := range changes.Groups {
		t := groupKey{c.Tenant, c.ID}.tag()
		for _, m := range c.Members {
			d.leaveMember(now, c.Tenant, t, d.groups[groupKey{c.Tenant, c.ID}], m)
		}
	}
	for s, old := range gone.routes {
		d.leaveRoute(now, s, old)
	}
	for _, s := range gone.sockets {
		d.returnRoute(s)
		d.hold(s)
		if s.have == nil && s.owner.Port == 0 {
			delete(d.sockets, s.at)
		}
	}
	d.flushDead(changes, gone)
	d.publish()
	select {
	case d.kick <- struct{}{}:
	default:
	}
}

func (d *Dataplane) leaveMember(now time.Time, tenant lb.TenantID, t tag, g *group, m lb.MemberChange) {
	key := leaverKey{t, m.Key.Address}
	old := d.leaving.leavers[key]
	switch {
	case m.New != nil && m.New.Draining:
		l := &leaver{tenant: tenant, member: m.Key, since: now, drainFor: m.New.DrainFor}
		if old != nil && old.member == m.Key {
			l.since, l.connCount = old.since, old.connCount
		}
		d.leaving.leavers[key] = l
	case m.New != nil:
		delete(d.leaving.leavers, key)
	default:
		d.leaving.flushes[flush{tag: t, address: m.Key.Address}] = 0
		if g != nil {
			if _, ok := g.addresses[m.Key.Address]; ok { // Another target has the same address, so their connections are indistinguishable.
				return
			}
		}
		l := &leaver{tenant: tenant, member: m.Key, since: now, drainFor: lb.DrainUnset, gone: true}
		if m.Old.Draining {
			l.drainFor = m.Old.DrainFor
		}
		if old != nil && old.member == m.Key {
			l.since, l.connCount = old.since, old.connCount
		}
		d.leaving.leavers[key] = l
	}
}

// startRouteDrain starts draining the old route of s, unless the new route has the same target
// group and port.
func (d *Dataplane) leaveRoute(now time.Time, s *socket, old *route) {
	if s.have != nil && s.have.tag == old.tag && s.have.port == old.port {
		return
	}
	k := closerKey{s.at, old.tag, old.port}
	if d.leaving.closers[k] != nil {
		return
	}
	d.leaving.closers[k] = &closer{closerKey: k, id: old.id, since: now, drain: old.drain, assign: old.assign}
	d.use(s.at.Address, 1, one(old.assign))
}

// cancelRouteDrain stops draining a route that s uses again.
func (d *Dataplane) returnRoute(s *socket) {
	if s.have == nil {
		return
	}
	k := closerKey{s.at, s.have.tag, s.have.port}
	if c := d.leaving.closers[k]; c != nil {
		delete(d.leaving.closers, k)
		d.use(s.at.Address, -1, -one(c.assign))
	}
}

// flushUnhealthy schedules conntrack flushes for unhealthy targets, so that their UDP flows move to
// other targets.
func (d *Dataplane) flushDead(changes *lb.Changes, gone departed) {
	dead := func(s *spread, a netip.Addr) {
		if s.pool == nil || d.health.Of(s.key.Check, a) != lb.Unhealthy {
			return
		}
		for _, b := range s.have {
			if a == b {
				return
			}
		}
		d.leaving.flushes[flush{mark: s.mark, tag: s.tag, address: a}] = 0
	}
	for _, g := range gone.slots {
		seen := map[netip.Addr]struct{}{}
		for i, a := range g.slots {
			if a != at(g.spread.have, i) {
				seen[a] = struct{}{}
			}
		}
		for a := range seen {
			dead(g.spread, a)
		}
	}
	for _, c := range changes.Health {
		if c.New != lb.Unhealthy {
			continue
		}
		for s := range d.byCheck[c.Probe.Check] {
			if _, ok := s.group.addresses[c.Probe.Address]; ok {
				dead(s, c.Probe.Address)
			}
		}
	}
}

// publish stores the latest connection counts for Observe and signals Changed if they differ.
func (d *Dataplane) publish() {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.MemberKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for _, l := range d.leaving.leavers {
		open := l.shown()
		if open == 0 || l.ended() || l.member.UID == "" || l.gone && d.serving[tenantMember{l.tenant, l.member}] > 0 {
			continue
		}
		of := o.Draining[l.tenant]
		if of == nil {
			of = map[lb.MemberKey]int64{}
			o.Draining[l.tenant] = of
		}
		of[l.member] += open
	}
	for _, c := range d.leaving.closers {
		open := c.shown()
		if _, ok := d.frontends[c.id]; ok || open == 0 || c.ended() || c.id.Port == 0 {
			continue
		}
		o.Closing[c.id] += open
	}
	for a := range d.leaving.found {
		if v := d.vips[a]; v != nil && v.users == 1 { // No frontend or draining route reports this address as in use.
			o.Closing[lb.FrontendID{Address: a}]++
		}
	}
	old := d.observation.Load()
	if maps.Equal(old.Closing, o.Closing) && maps.EqualFunc(old.Draining, o.Draining, maps.Equal) {
		return
	}
	d.observation.Store(&o)
	select {
	case d.changed <- struct{}{}:
	default:
	}
}
