package nftables

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

const (
	// settleDelay is how long a scan waits after a commit for in-flight packets to be processed.
	settle = 20 * time.Millisecond
	// The interval between conntrack scans backs off from minScanInterval to maxScanInterval while
	// the connection counts do not change.
	sweepSoon   = 250 * time.Millisecond
	sweepSeldom = 2 * time.Second
	// idleScanInterval applies when the only remaining work is to free unused marks.
	sweepLazy = 30 * time.Second
	// The pause after a scan is at least scanPauseFactor times its CPU time, which limits scans to
	// about 3% of a core. flushPauseFactor applies while flows to a failed target await a flush.
	rest      = 30
	restFlush = 3
	// reprobeDelay is the delay before a target is probed again. Linux answers invalid segments at
	// most every 500 ms.
	probeAgain = 600 * time.Millisecond
	// terminatedRetention is how long a terminated connection stays in conntrack, so that both ends
	// receive a reset.
	forgetCut = 5 * time.Second
	// terminateTimeout limits the time that one scan spends terminating connections, which takes one
	// netlink request each. The next scan handles the rest.
	actFor = time.Second
)

// terminatedFlow is a terminated connection whose conntrack entry has not been deleted yet.
type cutFlow struct {
	flow flow
	at   time.Time
	// reprobed is true once the second probe has been sent to the target.
	again bool
}

// watch runs conntrack scans and drift checks until the data plane is closed.
func (d *Dataplane) watch() {
	runtime.LockOSThread() // CPU time is measured per thread.
	defer runtime.UnlockOSThread()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	pause, took := sweepSoon, time.Duration(0)
	var next, ended time.Time // next is zero while no scan is scheduled.
	for {
		select {
		case <-d.done:
			return
		case now := <-look.C:
			d.lookAround(now)
			continue
		case <-d.kick:
			pause = sweepSoon
			soon := latest(time.Now().Add(settle), ended.Add(d.patience()*took))
			if next.IsZero() || soon.Before(next) || time.Until(next) < settle {
				next = soon
				timer.Reset(time.Until(next))
			}
			continue
		case <-timer.C:
		}
		began := worked()
		found := d.sweep(time.Now())
		took, ended, next = worked()-began, time.Now(), time.Time{}
		d.metrics.swept(took)
		switch {
		case found.changed:
			pause = sweepSoon
		default:
			pause = min(pause*2, sweepSeldom)
		}
		switch {
		case found.short:
			next = ended.Add(settle)
		case found.active:
			next = ended.Add(max(pause, rest*took))
		case found.lingers:
			next = ended.Add(max(sweepLazy, rest*took))
		default:
			continue
		}
		if !found.due.IsZero() && found.due.Before(next) {
			next = latest(found.due, ended.Add(max(settle, rest*took)))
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

// pauseFactor returns the minimum pause before the next scan, as a multiple of the last scan's CPU
// time. The pause is shorter while flows to a failed target await a flush.
func (d *Dataplane) patience() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.leaving.flushes) > 0 {
		return restFlush
	}
	return rest
}

// threadCPUTime returns the CPU time that the calling thread has used.
func worked() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_THREAD, &u); err != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// scanResult determines when the next conntrack scan runs.
type found struct {
	// active is true while a drain or flush is in progress. marksInUse is true if connections still
	// carry the mark of an unused slot table.
	active, lingers, changed bool
	// timedOut is true if the scan stopped before it had terminated all expired connections.
	short bool
	// due is the earliest time at which a connection must be terminated, probed or deleted.
	due time.Time
}

func (f *found) sooner(t time.Time) {
	if f.due.IsZero() || t.Before(f.due) {
		f.due = t
	}
}

// scan holds the state of one pass over the conntrack entries.
type sweep struct {
	d       *Dataplane
	now     time.Time
	whole   bool
	missing bool // The dump may have skipped entries.
	partial bool // Entries were skipped, or terminations remain.
	found   found
	leavers map[leaverKey]int64
	closers map[closerKey]int64
	perMark map[mark]int64
	flushes map[flush]bool
	cut     []flow
	forget  []flow
	// local is built when the scan first finds a connection that kube-proxy translated.
	local *localTargets
}

// scan counts draining connections, terminates those past their drain timeout, and flushes flows to
// failed targets.
func (d *Dataplane) sweep(now time.Time) found {
	s := &sweep{d: d, now: now, leavers: map[leaverKey]int64{}, closers: map[closerKey]int64{}, perMark: map[mark]int64{}, flushes: map[flush]bool{}}
	m, mask, any := s.begin()
	if any {
		err := dumpFlows(d.flows, m, mask, s.look)
		if err != nil && !errors.Is(err, nl.ErrInterrupted) {
			d.log.Warn("failed to list conntrack entries", "err", err)
			return found{active: true}
		}
		s.missing = s.missing || err != nil
		s.partial = s.missing
	}
	s.act()
	return s.end()
}

// prepare returns the mark and mask that select the conntrack entries to scan, or false if there is
// nothing to scan.
func (s *sweep) begin() (m, mask mark, any bool) {
	s.d.mu.Lock()
	defer s.d.mu.Unlock()
	l := &s.d.leaving
	s.whole = l.whole
	if s.whole {
		return markBase, markMask, true
	}
	tags := map[tag]bool{}
	for k, v := range l.leavers {
		if !v.ended() {
			tags[k.tag] = true
		}
	}
	for k := range l.closers {
		tags[k.tag] = true
	}
	for f := range l.flushes {
		s.flushes[f] = true
		tags[f.tag] = true
	}
	mask = ^markState
	for k, v := range s.d.byMark {
		if !tags[v.tag] && len(v.pools) > 0 {
			continue
		}
		if !any {
			m, any = k, true
		}
		// A dump takes only one filter, so ignore the bits in which the marks differ. Extra matches are
		// harmless.
		mask &^= m ^ k
	}
	return m & mask, mask, any
}

// visit counts one conntrack entry and queues it for termination or deletion if necessary.
func (s *sweep) look(f *flow) {
	if !f.mark.ours() || f.member == f.vip {
		return
	}
	d := s.d
	d.mu.Lock()
	defer d.mu.Unlock()
	m := f.mark.spread()
	if f.mark.cut() {
		s.perMark[m]++
		if s.whole {
			s.forget = append(s.forget, f.keep())
		}
		return
	}
	sp := d.byMark[m]
	if sp == nil || f.over() {
		return
	}
	s.perMark[m]++
	if f.mark&markDelegated != 0 {
		f.target = s.delegatedTarget(f, sp)
	}
	if f.protocol != unix.IPPROTO_TCP || f.state <= tcpSynSent {
		// Without an established TCP connection, deleting the entry moves the flow to another target on
		// its next packet.
		a := f.target.Addr()
		flushed := s.flushes[flush{tag: sp.tag, address: a}] || s.flushes[flush{mark: m, tag: sp.tag, address: a}]
		if flushed && !slices.Contains(sp.have, a) { // Keep the flows of a target that has recovered.
			s.forget = append(s.forget, f.keep())
			return
		}
	}
	at := f.socket()
	c, l := s.closerOf(at, sp, f), s.leaverOf(at, sp, f)
	if c != nil {
		s.closers[c.closerKey]++
		s.bound(f, c.since, c.drain)
	}
	if l != nil {
		s.leavers[leaverKey{sp.tag, f.target.Addr()}]++
		drain := l.drainFor
		if drain == lb.DrainUnset {
			drain = s.drainOf(at, c)
		}
		s.bound(f, l.since, drain)
	}
}

func (s *sweep) drainOf(at lb.Socket, c *closer) time.Duration {
	if c != nil {
		return c.drain
	}
	if socket := s.d.sockets[at]; socket != nil && socket.have != nil {
		return socket.have.drain
	}
	return s.d.o.OrphanTimeout
}

// drainingRouteOf returns the draining route that f uses, or nil if its route is still active.
func (s *sweep) closerOf(at lb.Socket, sp *spread, f *flow) *closer {
	k := closerKey{at, sp.tag, f.target.Port()}
	c := s.d.leaving.closers[k]
	if c != nil || !s.whole {
		return c
	}
	if socket := s.d.sockets[at]; socket != nil && socket.have != nil && socket.have.tag == sp.tag && socket.have.port == f.target.Port() {
		return nil
	}
	// The connection belongs to an unknown frontend that a previous process removed. Track it so that
	// its address is reported as in use.
	assigned := s.d.assigned.ours[at.Address]
	c = &closer{closerKey: k, id: idOf("", at), since: s.now, drain: s.d.o.OrphanTimeout, assign: assigned}
	s.d.leaving.closers[k] = c
	s.d.use(at.Address, 1, one(assigned))
	return c
}

func (s *sweep) leaverOf(at lb.Socket, sp *spread, f *flow) *leaver {
	k := leaverKey{sp.tag, f.target.Addr()}
	l := s.d.leaving.leavers[k]
	if l != nil || !s.whole {
		return l
	}
	if sp.group == nil { // The group is unused, so its connections are tracked by route.
		return nil
	}
	if _, ok := sp.group.addresses[f.target.Addr()]; ok {
		return nil
	}
	l = &leaver{tenant: sp.group.key.tenant, since: s.now, drainFor: lb.DrainUnset, gone: true}
	s.d.leaving.leavers[k] = l
	return l
}

// checkDeadline queues f for termination if its drain timeout has expired.
func (s *sweep) bound(f *flow, since time.Time, drain time.Duration) {
	if drain <= 0 {
		return
	}
	if end := since.Add(drain); end.After(s.now) {
		s.found.sooner(end)
		return
	}
	if n := len(s.cut); n > 0 && s.cut[n-1].client == f.client && s.cut[n-1].vip == f.vip && s.cut[n-1].protocol == f.protocol {
		return // The flow is already queued because its route's timeout expired too.
	}
	s.cut = append(s.cut, f.keep())
}

// terminateQueued terminates or deletes the queued flows, for at most terminateTimeout.
func (s *sweep) act() {
	end := time.Now().Add(actFor)
	for i := range s.cut {
		f := &s.cut[i]
		if s.over(end) {
			s.cut = s.cut[:i]
			break
		}
		if f.protocol != unix.IPPROTO_TCP {
			s.forget = append(s.forget, *f)
			continue
		}
		if err := f.setCut(s.d.flows); err != nil {
			s.d.log.Warn("failed to terminate connection after its drain timeout", "client", f.client.String(), "err", err)
			continue
		}
		s.d.probes.probe(f.vip, f.client)
		s.d.probes.probe(f.back, f.member)
	}
	for i := range s.forget {
		if s.over(end) {
			break
		}
		if err := s.forget[i].delete(s.d.flows); err != nil {
			s.d.log.Warn("failed to delete conntrack entry", "client", s.forget[i].client.String(), "err", err)
		}
	}
	s.forgetCut(end)
}

// shouldStop reports whether the deadline has passed or the data plane is closing. The next scan
// finds the remaining flows.
func (s *sweep) over(end time.Time) bool {
	select {
	case <-s.d.done:
		s.found.short = true
	default:
		s.found.short = s.found.short || time.Now().After(end)
	}
	s.partial = s.partial || s.found.short
	return s.found.short
}

// finish publishes the connection counts and cleans up completed drains.
func (s *sweep) end() found {
	d := s.d
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return found{}
	}
	l := &d.leaving
	l.whole = l.whole && (!s.whole || s.partial)
	s.found.active = l.whole
	s.countLeft()
	if !l.whole {
		d.letGoFound()
	}
	for f, n := range l.flushes {
		if !s.flushes[f] || s.partial {
			continue // The flush was requested during this scan, or the scan was incomplete.
		}
		if l.flushes[f] = n + 1; n+1 >= 2 {
			delete(l.flushes, f)
		}
	}
	for _, sp := range d.byMark {
		if len(sp.pools) > 0 {
			continue
		}
		switch {
		case s.perMark[sp.mark] > 0:
			sp.quiet = 0
			s.found.lingers = true
		case s.missing:
			s.found.active = true
		default:
			sp.quiet++
			s.found.active = true
		}
		if sp.quiet >= quietSweeps {
			d.dirty.spreads[sp] = struct{}{}
			s.found.changed = true
		}
	}
	s.found.active = s.found.active || len(l.flushes) > 0 || len(l.cut) > 0
	if len(s.cut)+len(s.forget) > 0 {
		s.found.changed = true
	}
	d.publish()
	d.tidy()
	return s.found
}

func (s *sweep) countLeft() {
	l := &s.d.leaving
	for k, v := range l.leavers {
		if v.ended() || v.since.After(s.now) {
			continue
		}
		s.note(&v.connCount, s.leavers[k])
		if v.ended() && v.gone {
			delete(l.leavers, k)
			continue
		}
		s.found.active = s.found.active || !v.ended()
	}
	for k, c := range l.closers {
		if c.since.After(s.now) {
			s.found.active = true
			continue
		}
		s.note(&c.connCount, s.closers[k])
		if c.ended() {
			delete(l.closers, k)
			s.d.use(k.socket.Address, -1, -one(c.assign))
			continue
		}
		s.found.active = true
	}
}

// record stores a connection count. It ignores a count of zero if the dump may have skipped
// entries.
func (s *sweep) note(t *connCount, open int64) {
	if s.missing && open == 0 {
		return
	}
	s.found.changed = s.found.changed || t.open != open || !t.counted
	t.note(open)
}

// expireTerminated probes recently terminated connections again and deletes their conntrack entries
// after terminatedRetention. It needs no lock, because only the background goroutine uses the list.
func (s *sweep) forgetCut(end time.Time) {
	l := &s.d.leaving
	for _, f := range s.cut {
		if f.protocol == unix.IPPROTO_TCP {
			l.cut = append(l.cut, cutFlow{flow: f, at: s.now})
		}
	}
	kept := l.cut[:0]
	for _, c := range l.cut {
		if again := c.at.Add(probeAgain); again.After(s.now) {
			s.found.sooner(again)
		} else if !c.again {
			s.d.probes.probe(c.flow.back, c.flow.member)
			c.again = true
		}
		if until := c.at.Add(forgetCut); until.After(s.now) {
			kept = append(kept, c)
			s.found.sooner(until)
			continue
		}
		if s.over(end) {
			kept = append(kept, c)
			continue
		}
		if err := c.flow.delete(s.d.flows); err != nil {
			s.d.log.Warn("failed to delete conntrack entry", "client", c.flow.client.String(), "err", err)
		}
	}
	clear(l.cut[len(kept):])
	l.cut = kept
}

// collectGarbage removes the marks and addresses whose last connections have closed.
func (d *Dataplane) tidy() {
	if d.stale || len(d.dirty.spreads)+len(d.dirty.vips) == 0 {
		return
	}
	if err := d.commit(d.change()); err != nil { // The next Apply retries with the whole configuration.
		d.log.Warn("failed to remove unused elements from the nftables table", "err", err)
		d.stale = true
		return
	}
	d.committed()
	d.assign()
}
