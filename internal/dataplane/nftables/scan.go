package nftables

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
)

const (
	// settleDelay is the delay between an nftables update and the next conntrack scan, so that the
	// scan includes connections that were just being set up.
	settleDelay = 20 * time.Millisecond
	// The interval between conntrack scans backs off from minScanInterval to maxScanInterval while
	// the connection counts do not change.
	minScanInterval = 250 * time.Millisecond
	maxScanInterval = 2 * time.Second
	// idleScanInterval is the interval between conntrack scans when nothing is draining, but open
	// connections still carry marks that the configuration no longer uses. The scans detect when
	// those marks can be reused.
	idleScanInterval = 30 * time.Second
	// The pause after a conntrack scan is at least scanPauseFactor times the scan's CPU time, which
	// limits scans to about 3% of a core. The lower flushPauseFactor applies while the entries of a
	// failed target still have to be deleted.
	scanPauseFactor  = 30
	flushPauseFactor = 3
	// reprobeDelay is the time between the two invalid TCP segments that the data plane sends to a
	// target to terminate an idle connection. The target's replies trigger the resets. Linux answers
	// such segments at most every 500 ms.
	reprobeDelay = 600 * time.Millisecond
	// terminatedRetention is how long a terminated connection stays in conntrack, so that both ends
	// receive a reset. After each packet, the kernel's timeout for closed connections applies instead.
	terminatedRetention = 5 * time.Second
	// terminateTimeout limits the time that one scan spends terminating connections, which takes one
	// netlink request each. The next scan handles the rest.
	terminateTimeout = time.Second
	// handshakeTimeout is how long a drain waits for incomplete TCP handshakes. Conntrack would keep
	// an unanswered SYN for two minutes.
	handshakeTimeout = 3 * time.Second
)

// terminatedFlow is a terminated connection whose target still needs a second probe.
type terminatedFlow struct {
	flow      flow
	reprobeAt time.Time
}

// watch counts draining connections and reverts changes that other programs make to the nftables
// table, until the data plane is closed.
func (d *Dataplane) watch() {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	driftTicker := time.NewTicker(driftCheckInterval)
	defer driftTicker.Stop()
	reuseTicker := time.NewTicker(reuseInterval)
	defer reuseTicker.Stop()
	pause, took := minScanInterval, time.Duration(0)
	var next, ended time.Time // next is zero while no scan is scheduled.
	for {
		select {
		case <-d.done:
			return
		case now := <-driftTicker.C:
			d.checkDrift(now)
			d.releaseDirectDrains()
			continue
		case <-reuseTicker.C:
			d.flushReusedPorts()
			continue
		case <-d.scanRequests:
			pause = minScanInterval
			soon := latest(time.Now().Add(settleDelay), ended.Add(d.pauseFactor()*took))
			if next.IsZero() || soon.Before(next) || time.Until(next) < settleDelay {
				next = soon
				timer.Reset(time.Until(next))
			}
			continue
		case <-timer.C:
		}
		began := threadCPUTime()
		result := d.scan(time.Now())
		took, ended, next = threadCPUTime()-began, time.Now(), time.Time{}
		d.metrics.observeScan(took)
		switch {
		case result.changed:
			pause = minScanInterval
		default:
			pause = min(pause*2, maxScanInterval)
		}
		switch {
		case result.timedOut:
			next = ended.Add(settleDelay)
		case result.active:
			next = ended.Add(max(pause, scanPauseFactor*took))
		case result.marksInUse:
			next = ended.Add(max(idleScanInterval, scanPauseFactor*took))
		default:
			continue
		}
		if !result.due.IsZero() && result.due.Before(next) {
			next = latest(result.due, ended.Add(max(settleDelay, scanPauseFactor*took)))
		}
		timer.Reset(time.Until(next))
	}
}

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// pauseFactor returns the minimum pause before the next conntrack scan, as a multiple of the last
// scan's CPU time. The pause is shorter while the conntrack entries of a failed target still have
// to be deleted.
func (d *Dataplane) pauseFactor() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.drains.flushes) > 0 {
		return flushPauseFactor
	}
	return scanPauseFactor
}

// threadCPUTime returns the CPU time that the calling thread has used.
func threadCPUTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// scanResult determines when the next conntrack scan runs.
type scanResult struct {
	// active is true while connections are draining or conntrack entries have to be deleted.
	// marksInUse is true if open connections still carry a conntrack mark that the configuration no
	// longer uses.
	active, marksInUse, changed bool
	// timedOut is true if the scan stopped before it had terminated all expired connections.
	timedOut bool
	// due is the earliest time at which a drain timeout expires, or at which reprobeTerminated has
	// work to do.
	due time.Time
}

func (f *scanResult) scheduleBy(t time.Time) {
	if f.due.IsZero() || t.Before(f.due) {
		f.due = t
	}
}

// scan holds the state of one pass over the conntrack entries.
type scan struct {
	d               *Dataplane
	now             time.Time
	fullScan        bool
	incompleteDump  bool // The kernel's listing of conntrack entries may have skipped some.
	partial         bool // The scan skipped entries or ran out of time.
	result          scanResult
	drainingTargets map[drainingTargetKey]int64
	drainingRoutes  map[drainingRouteKey]int64
	perMark         map[mark]int64
	flushes         map[flush]bool
	toTerminate     []flow
	toDelete        []flow
	// toMark and toUnmark hold the flows in which to set and clear markTargetFailed.
	toMark, toUnmark []flow
	// local finds the target of a connection that was forwarded to a node port on this host. It is
	// nil until the scan finds such a connection.
	local *localTargets
}

// scan counts draining connections, closes those past their drain timeout, and deletes the
// conntrack entries that would keep sending UDP packets or TCP handshakes to failed targets.
func (d *Dataplane) scan(now time.Time) scanResult {
	s := &scan{d: d, now: now, drainingTargets: map[drainingTargetKey]int64{}, drainingRoutes: map[drainingRouteKey]int64{}, perMark: map[mark]int64{}, flushes: map[flush]bool{}}
	m, mask, needed := s.prepare()
	errs := []error{s.queueUntranslated()}
	if needed {
		errs = append(errs, dumpFlows(d.flows, m, mask, s.visit))
	}
	for _, err := range errs {
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			d.log.Warn("failed to list conntrack entries", "err", err)
			return scanResult{active: true}
		}
		s.incompleteDump = s.incompleteDump || err != nil
	}
	s.partial = s.incompleteDump
	s.terminateQueued()
	return s.finish()
}

// prepare returns the mark and mask that select the conntrack entries to scan, or false if there is
// nothing to scan.
func (s *scan) prepare() (m, mask mark, needed bool) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	l := &s.d.drains
	s.fullScan = l.fullScan
	tags := map[tag]bool{}
	for k, v := range l.drainingTargets {
		if !v.isDrained() {
			tags[k.tag] = true
		}
	}
	for k := range l.drainingRoutes {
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
	for k, v := range s.d.byMark {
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
func (s *scan) visit(f *flow) {
	if !f.mark.isFairlead() || f.replySource == f.vip {
		return
	}
	d := s.d
	d.mu.Lock()
	defer d.mu.Unlock()
	m := f.mark.withoutState()
	if f.mark.isTerminated() {
		s.perMark[m]++
		return
	}
	sp := d.byMark[m]
	udp := f.protocol == unix.IPPROTO_UDP
	if sp == nil && udp { // The nftables table was deleted while no proxy ran.
		s.toDelete = append(s.toDelete, f.clone())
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
	if udp && !d.stale && d.isMisrouted(f, sp) {
		s.toDelete = append(s.toDelete, f.clone())
		return
	}
	at := f.socket()
	c, l := s.drainingRouteOf(at, sp, f), s.drainingTargetOf(at, sp, f)
	// A draining target's address still gets new connections if another target has taken it over.
	if c != nil && s.isStalled(f, c.since) || l != nil && s.isStalled(f, l.since) && !slices.Contains(sp.have, f.target.Addr()) {
		s.toDelete = append(s.toDelete, f.clone()) // Otherwise the handshake could complete after the drain.
		return
	}
	dead := (c != nil || l != nil) && d.silence.isDead(f, time.Now())
	if dead || !d.stale && d.isForbidden(f, sp, c, l) {
		s.toTerminate = append(s.toTerminate, f.clone())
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
	if socket := s.d.sockets[at]; socket != nil && socket.have != nil {
		return socket.have.drainTimeout
	}
	return s.d.o.OrphanTimeout
}

// drainingRouteOf returns the drain state for connection f if its load balancer port was removed or
// now forwards to other targets. Otherwise it returns nil.
func (s *scan) drainingRouteOf(at lb.Socket, sp *slotTable, f *flow) *drainingRoute {
	k := drainingRouteKey{at, sp.tag, f.target.Port()}
	c := s.d.drains.drainingRoutes[k]
	if c != nil || !s.fullScan {
		return c
	}
	if socket := s.d.sockets[at]; socket != nil {
		if _, ok := socket.have.backend(sp.tag, f.target.Port()); ok {
			return nil
		}
	}
	// The connection uses a load balancer port that an earlier proxy process removed, so this process
	// has no record of it. Track the connection so that its address is reported as in use.
	assigned := s.d.assigned.owned[at.Address]
	c = &drainingRoute{drainingRouteKey: k, id: idOf("", at), since: s.now, drainTimeout: s.d.o.OrphanTimeout, assign: assigned}
	s.d.drains.drainingRoutes[k] = c
	c.external = s.d.vips[at.Address] == nil
	s.d.refDrainingVIP(c, 1)
	return c
}

func (s *scan) drainingTargetOf(at lb.Socket, sp *slotTable, f *flow) *drainingTarget {
	k := drainingTargetKey{sp.tag, f.target.Addr()}
	l := s.d.drains.drainingTargets[k]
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
	s.d.drains.drainingTargets[k] = l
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
	if n := len(s.toTerminate); n > 0 && s.toTerminate[n-1].client == f.client && s.toTerminate[n-1].vip == f.vip && s.toTerminate[n-1].protocol == f.protocol {
		return // f is already queued. This happens if its port and its target are both draining.
	}
	s.toTerminate = append(s.toTerminate, f.clone())
}

// terminateQueued resets the TCP connections in toTerminate and deletes the conntrack entries of
// all other queued flows. It stops after terminateTimeout.
func (s *scan) terminateQueued() {
	end := time.Now().Add(terminateTimeout)
	for i := range s.toTerminate {
		f := &s.toTerminate[i]
		if s.shouldStop(end) {
			s.toTerminate = s.toTerminate[:i]
			break
		}
		if f.protocol != unix.IPPROTO_TCP {
			s.toDelete = append(s.toDelete, *f)
			continue
		}
		if err := f.terminate(s.d.flows); err != nil {
			s.d.log.Warn("failed to terminate connection", "client", f.client.String(), "err", err)
			continue
		}
		s.d.probes.probe(f.vip, f.client)
		s.d.probes.probe(f.replyDestination, f.replySource)
	}
	for i := range s.toDelete {
		if s.shouldStop(end) {
			break
		}
		if err := s.toDelete[i].delete(s.d.flows); err != nil {
			s.d.log.Warn("failed to delete conntrack entry", "client", s.toDelete[i].client.String(), "err", err)
		}
	}
	s.reprobeTerminated()
	s.writeFailureMarks(s.toUnmark, 0, end)
	s.writeFailureMarks(s.toMark, markTargetFailed, end)
}

// shouldStop reports whether the scan must stop terminating connections, because the time end has
// passed or the data plane is closing. The next scan handles any that remain.
func (s *scan) shouldStop(end time.Time) bool {
	select {
	case <-s.d.done:
		s.result.timedOut = true
	default:
		s.result.timedOut = s.result.timedOut || time.Now().After(end)
	}
	s.partial = s.partial || s.result.timedOut
	return s.result.timedOut
}

// finish publishes the connection counts and cleans up completed drains.
func (s *scan) finish() scanResult {
	d := s.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return scanResult{}
	}
	l := &d.drains
	l.fullScan = l.fullScan && (!s.fullScan || s.partial)
	s.result.active = l.fullScan
	s.updateDrainCounts()
	if !l.fullScan {
		d.releaseInherited()
	}
	for f, n := range l.flushes {
		if !s.flushes[f] || s.partial {
			continue // This scan may have missed conntrack entries of the failed target, so try to delete them again in the next scan.
		}
		if n+1 >= 2 {
			delete(l.flushes, f)
		} else {
			l.flushes[f] = n + 1
		}
	}
	for _, sp := range d.byMark {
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
			d.dirty.slotTables[sp] = struct{}{}
			s.result.changed = true
		}
	}
	s.result.active = s.result.active || len(l.flushes) > 0 || len(l.terminated) > 0
	if len(s.toTerminate)+len(s.toDelete) > 0 {
		s.result.changed = true
	}
	d.publish()
	d.collectGarbage()
	return s.result
}

func (s *scan) updateDrainCounts() {
	l := &s.d.drains
	for k, v := range l.drainingTargets {
		if v.isDrained() || v.since.After(s.now) {
			continue
		}
		s.record(&v.connCount, s.drainingTargets[k])
		if v.isDrained() && v.removed {
			delete(l.drainingTargets, k)
			continue
		}
		s.result.active = s.result.active || !v.isDrained()
	}
	for k, c := range l.drainingRoutes {
		if c.since.After(s.now) {
			s.result.active = true
			continue
		}
		s.record(&c.connCount, s.drainingRoutes[k])
		if c.isDrained() {
			delete(l.drainingRoutes, k)
			s.d.refDrainingVIP(c, -1)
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

// reprobeTerminated sends a second TCP segment to the target of each terminated connection after
// reprobeDelay, so that the target's reply is answered with a reset. Only the background goroutine
// uses drains.terminated, so no lock is needed.
func (s *scan) reprobeTerminated() {
	l := &s.d.drains
	for _, f := range s.toTerminate {
		if f.protocol == unix.IPPROTO_TCP {
			l.terminated = append(l.terminated, terminatedFlow{flow: f, reprobeAt: s.now.Add(reprobeDelay)})
		}
	}

	kept := l.terminated[:0]
	for _, c := range l.terminated {
		if c.reprobeAt.After(s.now) {
			kept = append(kept, c)
			s.result.scheduleBy(c.reprobeAt)
			continue
		}
		s.d.probes.probe(c.flow.replyDestination, c.flow.replySource)
	}
	clear(l.terminated[len(kept):])
	l.terminated = kept
}

// collectGarbage removes conntrack marks and addresses that are no longer configured from the
// nftables table, once their last connections have closed.
func (d *Dataplane) collectGarbage() {
	if d.stale || len(d.dirty.slotTables)+len(d.dirty.vips) == 0 {
		return
	}
	if err := d.commit(d.buildChange()); err != nil { // The next Apply retries with the whole configuration.
		d.log.Warn("failed to remove unused elements from the nftables table", "err", err)
		d.stale = true
		return
	}
	d.markCommitted()
	d.syncHostAddresses()
}
