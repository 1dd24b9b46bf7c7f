package nftables

import (
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

// handshakeTimeout is how long a drain waits for incomplete TCP handshakes. Conntrack would keep
// an unanswered SYN for two minutes.
const handshakeTimeout = 3 * time.Second

// scanResult determines when the next conntrack scan runs.
type scanResult struct {
	// active is true while connections are draining or conntrack entries have to be deleted.
	// marksInUse is true if open connections still carry a conntrack mark that the configuration no
	// longer uses.
	active, marksInUse, changed bool
	// timedOut is true if the scan stopped before it had terminated all expired connections.
	timedOut bool
	// due is the earliest time at which a drain timeout expires, or at which a terminated
	// connection needs its second probe.
	due time.Time
}

func (f *scanResult) scheduleBy(t time.Time) {
	if f.due.IsZero() || t.Before(f.due) {
		f.due = t
	}
}

// scan owns the state of one pass over the conntrack entries: the connection counts, and the entries
// that terminator must change. It belongs to one goroutine, which must hold Dataplane.mu for all methods
// except queueUntranslated.
type scan struct {
	model     *tableModel
	drains    *drainTracker
	addresses *hostAddresses
	silence   *silenceTracker

	now             time.Time
	fullScan        bool
	incompleteDump  bool // The kernel's listing of conntrack entries may have skipped some.
	result          scanResult
	drainingTargets map[drainingTargetKey]int64
	drainingRoutes  map[drainingRouteKey]int64
	perMark         map[mark]int64
	flushes         map[flush]bool
	queue           flowQueue
	// local finds the target of a connection that was forwarded to a node port on this host. It is
	// nil until the scan finds such a connection.
	local *localTargets
}

// newScan returns the empty state for one pass over the kernel's conntrack entries. The pass counts the
// connections of draining targets and frontends, and collects the entries that must be terminated.
func newScan(now time.Time, model *tableModel, drains *drainTracker, addresses *hostAddresses, silence *silenceTracker) *scan {
	return &scan{
		model:           model,
		drains:          drains,
		addresses:       addresses,
		silence:         silence,
		now:             now,
		drainingTargets: map[drainingTargetKey]int64{},
		drainingRoutes:  map[drainingRouteKey]int64{},
		perMark:         map[mark]int64{},
		flushes:         map[flush]bool{},
	}
}

// prepare decides which conntrack entries this scan must read: those of the slot tables with a drain, a pending flush
// or no pool left, or all of Fairlead's after a restart. It returns the mark and mask that select them, or false if
// there is nothing to scan.
func (s *scan) prepare() (m, mask mark, needed bool) {
	l := s.drains
	s.fullScan = l.fullScan
	tags := map[tag]bool{}
	for k, v := range l.targets {
		if !v.isDrained() {
			tags[k.tag] = true
		}
	}
	for k := range l.routes {
		tags[k.tag] = true
	}
	for f := range l.flushes {
		s.flushes[f] = true
		tags[f.tag] = true
	}
	if s.fullScan {
		return markBase, markMask, true
	}
	mask = ^markState
	for k, v := range s.model.slotTables.byMark {
		if !tags[v.tag] && len(v.pools) > 0 {
			continue
		}
		if !needed {
			m, needed = k, true
		}
		// The kernel filters a conntrack dump by a single mark and mask, so mask out the bits in which
		// the wanted marks differ. Extra matches are harmless.
		mask &^= m ^ k
	}
	return m & mask, mask, needed
}

// visit counts the connection of one conntrack entry. If the connection's drain timeout has
// expired, visit queues it to be closed. If its target has failed and it is not an established TCP
// connection, visit queues the entry for deletion, so that the next packet goes to another target.
// The caller skips the entries that Fairlead has not translated.
func (s *scan) visit(f *flow) {
	m := f.mark.withoutState()
	if f.mark.isTerminated() {
		s.perMark[m]++
		return
	}
	sp := s.model.slotTables.byMark[m]
	udp := f.protocol == unix.IPPROTO_UDP
	if sp == nil && udp { // The nftables table was deleted while no proxy ran.
		s.queue.toDelete = append(s.queue.toDelete, f.clone())
	}
	if sp == nil || f.state == tcpTimeWait { // The kernel replaces such an entry when its port is reused.
		return
	}
	if !f.isClosed() {
		s.perMark[m]++
	}
	if f.mark&markDelegated != 0 {
		f.target = s.delegatedTarget(f, sp)
	}
	if s.avoidFailedTarget(f, sp) {
		return
	}
	if f.isClosed() {
		s.avoidDrainingTarget(f, sp)
		return
	}
	if udp && !s.model.stale && s.model.isMisrouted(f, sp) {
		s.queue.toDelete = append(s.queue.toDelete, f.clone())
		return
	}
	at := f.socket()
	c, l := s.drainingRouteOf(at, sp, f), s.drainingTargetOf(at, sp, f)
	// A draining target's address still gets new connections if another target has taken it over.
	if c != nil && s.isStalled(f, c.since) || l != nil && s.isStalled(f, l.since) && !slices.Contains(sp.have, f.target.Addr()) {
		s.queue.toDelete = append(s.queue.toDelete, f.clone()) // Otherwise the handshake could complete after the drain.
		return
	}
	dead := (c != nil || l != nil) && s.silence.isDead(f, time.Now())
	mustEnd := !s.model.stale && (s.model.isForbidden(f, sp, c, l) || s.model.isDisconnected(f))
	if dead || mustEnd {
		s.queue.toTerminate = append(s.queue.toTerminate, f.clone())
	}
	if c != nil {
		s.drainingRoutes[c.drainingRouteKey]++
		s.checkDeadline(f, c.since, c.drainTimeout)
	}
	if l != nil {
		s.drainingTargets[drainingTargetKey{sp.tag, f.target.Addr()}]++
		drain := l.drainTimeout
		if drain == lb.DrainUnset {
			drain = s.drainTimeoutOf(at, c)
		}
		s.checkDeadline(f, l.since, drain)
	}
}

// isStalled reports whether f is a TCP handshake that is still incomplete handshakeTimeout after
// the start of a drain.
func (s *scan) isStalled(f *flow, since time.Time) bool {
	return f.isHandshake() && s.now.Sub(since) >= handshakeTimeout
}

func (s *scan) drainTimeoutOf(at lb.Socket, c *drainingRoute) time.Duration {
	if c != nil {
		return c.drainTimeout
	}
	if socket := s.model.sockets[at]; socket != nil && socket.have != nil {
		return socket.have.drainTimeout
	}
	return s.model.orphanTimeout
}

// drainingRouteOf returns the drain state for connection f if its load balancer port was removed or
// now forwards to other targets. Otherwise it returns nil.
func (s *scan) drainingRouteOf(at lb.Socket, sp *slotTable, f *flow) *drainingRoute {
	k := drainingRouteKey{at, sp.tag, f.target.Port()}
	c := s.drains.routes[k]
	if c != nil || !s.fullScan {
		return c
	}
	if socket := s.model.sockets[at]; socket != nil {
		if _, ok := socket.have.backend(sp.tag, f.target.Port()); ok {
			return nil
		}
	}
	// The connection uses a load balancer port that an earlier proxy process removed, so this process
	// has no record of it. Track the connection so that its address is reported as in use.
	assigned := s.addresses.owned[at.Address]
	c = &drainingRoute{drainingRouteKey: k, id: idOf("", at), since: s.now, drainTimeout: s.model.orphanTimeout, assign: assigned}
	s.drains.routes[k] = c
	c.external = s.model.vips.elements[at.Address] == nil
	s.drains.refDrainingVIP(c, 1)
	return c
}

// drainingTargetOf returns the drain state for connection f if its target is draining or was removed, and otherwise
// nil. The full scan after a restart also starts a drain for a target that an earlier process removed.
func (s *scan) drainingTargetOf(at lb.Socket, sp *slotTable, f *flow) *drainingTarget {
	k := drainingTargetKey{sp.tag, f.target.Addr()}
	l := s.drains.targets[k]
	if l != nil || !s.fullScan {
		return l
	}
	if sp.group == nil { // The whole target group was removed, so drainingRouteOf tracks this connection.
		return nil
	}
	if _, ok := sp.group.addresses[f.target.Addr()]; ok {
		return nil
	}
	l = &drainingTarget{tenant: sp.group.key.tenant, since: s.now, drainTimeout: lb.DrainUnset, removed: true}
	s.drains.targets[k] = l
	return l
}

// checkDeadline queues f for termination if its drain timeout has expired.
func (s *scan) checkDeadline(f *flow, since time.Time, drain time.Duration) {
	if drain <= 0 {
		return
	}
	if end := since.Add(drain); end.After(s.now) {
		s.result.scheduleBy(end)
		return
	}
	if n := len(s.queue.toTerminate); n > 0 {
		last := &s.queue.toTerminate[n-1]
		if last.client == f.client && last.vip == f.vip && last.protocol == f.protocol {
			return // f is already queued. This happens if its port and its target are both draining.
		}
	}
	s.queue.toTerminate = append(s.queue.toTerminate, f.clone())
}

// finish ends a conntrack scan. It publishes the connection counts, and cleans up completed drains and the
// marks that no connection carries any more. A request to delete stale entries (a flush) ends only after two
// complete scans. The result decides when the next scan runs.
func (s *scan) finish() scanResult {
	// The scan is partial if it skipped entries or ran out of time.
	partial := s.incompleteDump || s.result.timedOut
	l := s.drains
	l.fullScan = l.fullScan && (!s.fullScan || partial)
	s.result.active = s.result.active || l.fullScan
	s.updateDrainCounts()
	if !l.fullScan {
		l.releaseInherited()
	}
	for f, n := range l.flushes {
		if !s.flushes[f] || partial {
			continue // This scan may have missed conntrack entries of the failed target, so try to delete them again in the next scan.
		}
		if n+1 >= 2 {
			delete(l.flushes, f)
		} else {
			l.flushes[f] = n + 1
		}
	}
	for _, sp := range s.model.slotTables.byMark {
		if len(sp.pools) > 0 {
			continue
		}
		switch {
		case s.perMark[sp.mark] > 0:
			sp.emptyScans = 0
			s.result.marksInUse = true
		case s.incompleteDump:
			s.result.active = true
		default:
			sp.emptyScans++
			s.result.active = true
		}
		if sp.emptyScans >= requiredEmptyScans {
			s.model.slotTables.dirty[sp] = struct{}{}
			s.result.changed = true
		}
	}
	s.result.active = s.result.active || len(l.flushes) > 0
	if len(s.queue.toTerminate)+len(s.queue.toDelete) > 0 {
		s.result.changed = true
	}
	l.publish(s.model)
	return s.result
}

// updateDrainCounts stores this scan's connection counts in the drains, and forgets the completed drains of removed
// targets and routes. It skips the drains that began after the scan did, because it may have missed their
// connections.
func (s *scan) updateDrainCounts() {
	l := s.drains
	for k, v := range l.targets {
		if v.isDrained() || v.since.After(s.now) {
			continue
		}
		s.record(&v.connCount, s.drainingTargets[k])
		if v.isDrained() && v.removed {
			delete(l.targets, k)
			continue
		}
		s.result.active = s.result.active || !v.isDrained()
	}
	for k, c := range l.routes {
		if c.since.After(s.now) {
			s.result.active = true
			continue
		}
		s.record(&c.connCount, s.drainingRoutes[k])
		if c.isDrained() {
			delete(l.routes, k)
			s.drains.refDrainingVIP(c, -1)
			continue
		}
		s.result.active = true
	}
}

// record stores a connection count. It ignores a count of zero if the conntrack dump may have
// skipped entries.
func (s *scan) record(t *connCount, open int64) {
	if s.incompleteDump && open == 0 {
		return
	}
	s.result.changed = s.result.changed || t.open != open || !t.counted
	t.record(open)
}
