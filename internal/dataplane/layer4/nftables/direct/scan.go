package direct

import (
	"errors"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const (
	// maintenanceInterval is the time between two checks of the table, the counters and the pending slots.
	maintenanceInterval = time.Second
	// scanDelay lets a scan cover several changes in quick succession.
	scanDelay = 50 * time.Millisecond
	// A cache is scanned at drainScanInterval during a drain, and at idleScanInterval while it only has
	// displaced flows.
	drainScanInterval = 500 * time.Millisecond
	idleScanInterval  = 10 * time.Second
	// scanPauseFactor is the minimum pause between two scans of a cache, as a multiple of the first one's time.
	scanPauseFactor = 10
	// deletionsPerBatch is small, because a batch fails if one of its entries has just disappeared.
	deletionsPerBatch = 128
	// maxIdleDrains limits the removed targets without flows that a group remembers, beyond one per target.
	maxIdleDrains = 64
)

// scanner reads the cached flows from the kernel, and does the periodic upkeep of the table.
type scanner struct {
	worker

	table *kernelTable
	peers *flowSharer
	wake  chan struct{}
}

// run runs the background work of direct forwarding until done is closed. It calls maintain,
// and reads the tenants' cached flows from the kernel when they are due, to count drains, find displaced flows
// and end forbidden ones. Reading a large cache is slow, so each scan is followed by a proportional pause for
// that cache.
func (s *scanner) run(done <-chan struct{}) {
	var maintained time.Time
	pausedUntil := map[*cache]time.Time{}

	for {
		if time.Since(maintained) >= maintenanceInterval {
			maintained = time.Now()
			s.maintain(maintained)
		}

		maps.DeleteFunc(pausedUntil, func(_ *cache, until time.Time) bool { return time.Now().After(until) })
		due, next := s.dueCaches(pausedUntil)
		for _, c := range due {
			began := time.Now()
			s.scan(c, began)
			pausedUntil[c] = time.Now().Add(scanPauseFactor * time.Since(began))
		}

		select {
		case <-done:
			return
		case <-next:
		case <-s.wake:
			time.Sleep(scanDelay)
		}
	}
}

// dueCaches returns the caches to scan now, and a channel that fires when to look again. The channel is nil if
// nothing is forwarded directly.
func (s *scanner) dueCaches(paused map[*cache]time.Time) (due []*cache, next <-chan time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.model.isInUse() && s.table.err == nil {
		return nil, nil
	}

	wait := maintenanceInterval
	for _, c := range s.model.caches {
		if c.scanAt.IsZero() || s.model.dirty.table {
			continue
		}
		wait = drainScanInterval
		if _, isPaused := paused[c]; !isPaused && !time.Now().Before(c.scanAt) {
			due = append(due, c)
		}
	}
	return due, time.After(wait)
}

// maintain does the periodic upkeep of the table for direct forwarding. It restores the table if another
// program deleted it, and notices full flow caches. It also completes the switch of slots to their new Nodes,
// which is delayed so that handshakes in progress can finish (see writeSlot).
func (s *scanner) maintain(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.model.config == nil {
		return
	}

	if s.table.handle != 0 && !s.model.dirty.table {
		if handle, err := s.layout.Handle(s.table.conn); err == nil && handle != s.table.handle {
			s.log.Warn("nftables table was deleted by another program; recreating it", "table", s.layout.Name)
			s.model.dirty.table = true
		}
		s.table.readCounters(now)
	}

	for p := range s.model.unsettled {
		s.model.dirty.profiles[p] = struct{}{}
		p.cache.scanBy(now.Add(drainScanInterval))
	}
	s.syncInBackground(now)
}

// entry is a cached flow.
type entry struct {
	set  *nft.Set
	key  flowKey
	node mark
}

// scan reads a cache's flows from the kernel. It counts the flows of drains, finds the displaced ones, and
// deletes those that must end or that exceed a client's share. Reading a large set is slow, so it does not
// hold s.mu meanwhile, and discards the result if the cache or the table was replaced.
func (s *scanner) scan(c *cache, began time.Time) {
	s.mu.Lock()
	c.scanAt = time.Time{}
	sets, rebuilds := []*nft.Set{c.flows, c.closing}, s.table.rebuilds
	s.mu.Unlock()

	var entries []entry
	var err error
	for _, set := range sets {
		err = errors.Join(err, nl.IgnoreInterrupted(s.layout.Elements(s.reads, set, func(e nft.Element) {
			entries = append(entries, entry{set, c.family.decodeFlowKey(e.Key), decodeMark(e.Value)})
		})))
	}

	s.mu.Lock()
	if s.model.caches[c.cacheKey] != c || s.table.rebuilds != rebuilds {
		s.mu.Unlock()
		return
	}
	if err != nil {
		s.log.Warn("failed to read the cached flows", "tenant", c.tenant, "err", err)
		c.scanBy(began.Add(idleScanInterval))
		s.mu.Unlock()
		return
	}
	ended := s.evaluate(c, entries, began)
	excess, err := s.shareCache(c, entries, began)
	if err != nil {
		s.log.Warn("failed to limit the cached flows of heavy clients", "tenant", c.tenant, "err", err)
	}
	s.syncInBackground(time.Now())
	s.mu.Unlock()

	s.deleteEntries(ended)
	s.deleteEntries(excess)
}

// evaluate updates the cache's drains and displaced flows, schedules its next scan, and returns the entries
// to delete.
func (s *scanner) evaluate(c *cache, entries []entry, now time.Time) (ended []entry) {
	open := map[*drain]int64{}
	var displaced []dataplane.Flow

	for _, e := range entries {
		front, n := s.model.frontends[e.key.socket], s.model.nodes.byMark[e.node]
		d, keep := s.model.checkFlow(c, front, n, now)
		if !keep || !front.AllowsClient(e.key.client.Addr()) {
			ended = append(ended, e)
			continue
		}

		n.usedAt = now
		if d != nil {
			open[d]++
		}
		if p := front.profile; e.set == c.flows && p.want[slotOf(p.key.Hash, e.key.client)] != e.node {
			displaced = append(displaced, dataplane.Flow{Client: e.key.client, Frontend: e.key.socket, Target: n.address})
		}
	}
	s.peers.recordDisplaced(c, displaced)

	isDraining := s.recordDrains(c, open, now)
	if err := s.peers.writeLearned(c, now); err != nil {
		s.log.Warn("failed to store the flows of other proxies", "tenant", c.tenant, "err", err)
	}

	switch {
	case isDraining || len(ended) > 0:
		c.scanBy(now.Add(drainScanInterval))
	case c.hasDisplacedFlows() || len(c.learnedEntries) > 0 || c.hasRemovedTargets():
		c.scanBy(now.Add(idleScanInterval))
	}
	return ended
}

// checkFlow decides whether a flow from a frontend to a node may continue. front and n are nil if they no
// longer exist. A flow ends if its node is unreachable or disconnected, the tenant's permissions forbid it, or
// its drain has timed out. A UDP flow also ends if its target was removed, or has failed and has no slot left.
//
// d is the drain that waits for the flow, if any.
func (m *model) checkFlow(c *cache, front *frontend, n *node, now time.Time) (d *drain, keep bool) {
	if front == nil || n == nil || front.profile.cache != c || !n.isReachable() {
		return nil, false
	}
	permission := m.config.Permissions[c.tenant]
	if !permission.AllowsFrontend(front.Class, front.closed != nil) {
		return nil, false
	}
	if d := front.closed; d != nil {
		return d, permission.AllowsTarget(n.address) && !d.hasExpired(0, now)
	}

	if m.config.IsDisconnected(front.Frontend, n.address) {
		return nil, false
	}

	p := front.profile
	isUDP := front.ID.Protocol == lb.UDP
	if p.group.serving[n.address] {
		// A UDP flow would never notice that its target has failed.
		hasFailed := m.config.Health.Status(p.key.Check, n.address) == lb.Unhealthy || n.probe.result == probeFailed
		return nil, !isUDP || !hasFailed || slices.Contains(p.want[:], n.mark)
	}

	d = p.group.drainOf(n.address, now)
	if isUDP && d.removed {
		return nil, false
	}
	return d, permission.AllowsTarget(n.address) && !d.hasExpired(p.key.drainTimeout, now)
}

// recordDrains stores the flow counts of a scan, and deletes what has drained. It reports whether a drain is
// still in progress.
func (s *scanner) recordDrains(c *cache, open map[*drain]int64, now time.Time) (isDraining bool) {
	isDraining = s.recordFrontendDrains(c, open, now)
	for _, g := range c.groups {
		if s.recordTargetDrains(g, open, now) {
			isDraining = true
		}
	}
	return isDraining
}

// recordFrontendDrains stores how many flows a scan found for each of the cache's removed frontends. Such a
// frontend stays in the table for its open flows, and is deleted here once it has none. The result is true if
// any remains.
func (s *scanner) recordFrontendDrains(c *cache, open map[*drain]int64, now time.Time) (isDraining bool) {
	// drain.record ignores an empty scan during settleDelay, because a handshake can still complete. A removed
	// frontend does not wait for handshakes, because kube-proxy removes its rules too.
	afterHandshakes := now.Add(settleDelay)

	for front := range c.closed {
		front.closed.record(open[front.closed], afterHandshakes)
		if front.closed.isEmpty() {
			s.model.dropFrontend(front)
		} else {
			isDraining = true
		}
	}
	return isDraining
}

// recordTargetDrains stores how many flows a scan found for each draining or removed target of a group, and
// forgets the drains that are no longer needed. It reports whether a drain is incomplete, in which case the
// cache is scanned again soon.
func (s *scanner) recordTargetDrains(g *group, open map[*drain]int64, now time.Time) (isDraining bool) {
	for address, d := range g.drains {
		d.record(open[d], now)
		if !d.isEmpty() {
			isDraining = true
		}

		if g.canForgetDrain(d, now) {
			delete(g.drains, address)
		} else if n := s.model.nodes.byAddress[address]; n != nil {
			n.usedAt = now
		}
	}
	return isDraining
}

// canForgetDrain reports whether the group no longer needs d. A removed target without flows stays known for
// as long as another proxy may share its flows, unless the group remembers too many such targets.
func (g *group) canForgetDrain(d *drain, now time.Time) bool {
	if !d.removed || !d.isEmpty() {
		return false
	}
	timedOut := g.hasExpired(d, now) || now.Sub(d.since) > tcpTimeout
	hasTooMany := len(g.drains) > len(g.Targets)+maxIdleDrains
	return timedOut || hasTooMany
}

// hasRemovedTargets reports whether a group still keeps the drain record of a target that has left it. The
// cache then needs occasional scans even without flows, because only a scan deletes such a record.
func (c *cache) hasRemovedTargets() bool {
	for _, g := range c.groups {
		for _, d := range g.drains {
			if d.removed {
				return true
			}
		}
	}
	return false
}

// deleteEntries deletes cached flows from the kernel. It does not retry a batch that fails, because the next
// scan finds the entries that remain.
func (s *scanner) deleteEntries(entries []entry) {
	for chunk := range slices.Chunk(entries, deletionsPerBatch) {
		t := newTransaction()
		for _, e := range chunk {
			t.delete(e.set, nft.Element{Key: e.key.bytes()})
		}
		t.writeElements(s.layout.Table)

		var rejected *nl.BatchError
		if err := s.reads.Commit(&t.Batch); err != nil && !errors.As(err, &rejected) {
			s.log.Warn("failed to delete cached flows", "err", err)
			return
		}
	}
}
