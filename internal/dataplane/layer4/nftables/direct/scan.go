package direct

import (
	"errors"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/model/lb"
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

// runScanner runs the background work of direct forwarding until the Forwarder is closed. It calls maintain,
// and reads the tenants' cached flows from the kernel when they are due, to count drains, find displaced flows
// and end forbidden ones. Reading a large cache is slow, so each scan is followed by a proportional pause for
// that cache.
func (f *Forwarder) runScanner() {
	var maintained time.Time
	pausedUntil := map[*cache]time.Time{}

	for {
		if time.Since(maintained) >= maintenanceInterval {
			maintained = time.Now()
			f.maintain(maintained)
		}

		maps.DeleteFunc(pausedUntil, func(_ *cache, until time.Time) bool { return time.Now().After(until) })
		due, next := f.dueCaches(pausedUntil)
		for _, c := range due {
			began := time.Now()
			f.scan(c, began)
			pausedUntil[c] = time.Now().Add(scanPauseFactor * time.Since(began))
		}

		select {
		case <-f.done:
			return
		case <-next:
		case <-f.wakeScanner:
			time.Sleep(scanDelay)
		}
	}
}

// dueCaches returns the caches to scan now, and a channel that fires when to look again. The channel is nil if
// nothing is forwarded directly.
func (f *Forwarder) dueCaches(paused map[*cache]time.Time) (due []*cache, next <-chan time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isInUse() && f.kernel.err == nil {
		return nil, nil
	}

	wait := maintenanceInterval
	for _, c := range f.caches {
		if c.scanAt.IsZero() || f.kernel.stale {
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
func (f *Forwarder) maintain(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.config == nil {
		return
	}

	if f.kernel.handle != 0 && !f.kernel.stale {
		if handle, err := f.layout.Handle(f.o.Writes); err == nil && handle != f.kernel.handle {
			f.o.Logger.Warn("nftables table was deleted by another program; recreating it", "table", f.layout.Name)
			f.kernel.stale = true
		}
		f.readCounters(now)
	}

	for p := range f.kernel.unsettled {
		f.kernel.dirty.profiles[p] = struct{}{}
		p.cache.scanBy(now.Add(drainScanInterval))
	}
	f.syncInBackground(now)
}

// syncInBackground is like sync, and logs only the first of several errors in a row.
func (f *Forwarder) syncInBackground(now time.Time) {
	wasFailing := f.kernel.err != nil
	if err := f.sync(now); err != nil && !wasFailing {
		f.o.Logger.Error("failed to update the nftables table for direct forwarding", "err", err)
	}
	f.publish(now)
}

// entry is a cached flow.
type entry struct {
	set  *nft.Set
	key  flowKey
	node mark
}

// scan reads a cache's flows from the kernel. It counts the flows of drains, finds the displaced ones, and
// deletes those that must end or that exceed a client's share. Reading a large set is slow, so it does not
// hold f.mu meanwhile, and discards the result if the cache or the table was replaced.
func (f *Forwarder) scan(c *cache, began time.Time) {
	f.mu.Lock()
	c.scanAt = time.Time{}
	sets, rebuilds := []*nft.Set{c.flows, c.closing}, f.kernel.rebuilds
	f.mu.Unlock()

	var entries []entry
	var err error
	for _, s := range sets {
		err = errors.Join(err, nl.IgnoreInterrupted(f.layout.Elements(f.o.Reads, s, func(e nft.Element) {
			entries = append(entries, entry{s, c.family.decodeFlowKey(e.Key), decodeMark(e.Value)})
		})))
	}

	f.mu.Lock()
	if f.caches[c.cacheKey] != c || f.kernel.rebuilds != rebuilds {
		f.mu.Unlock()
		return
	}
	if err != nil {
		f.o.Logger.Warn("failed to read the cached flows", "tenant", c.tenant, "err", err)
		c.scanBy(began.Add(idleScanInterval))
		f.mu.Unlock()
		return
	}
	ended := f.evaluate(c, entries, began)
	excess, err := f.shareCache(c, entries, began)
	if err != nil {
		f.o.Logger.Warn("failed to limit the cached flows of heavy clients", "tenant", c.tenant, "err", err)
	}
	f.syncInBackground(time.Now())
	f.mu.Unlock()

	f.deleteEntries(ended)
	f.deleteEntries(excess)
}

// evaluate updates the cache's drains and displaced flows, schedules its next scan, and returns the entries
// to delete.
func (f *Forwarder) evaluate(c *cache, entries []entry, now time.Time) (ended []entry) {
	open := map[*drain]int64{}
	var displaced []dataplane.Flow

	for _, e := range entries {
		front, n := f.frontends[e.key.socket], f.byMark[e.node]
		d, keep := f.checkFlow(c, front, n, now)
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
	f.recordDisplaced(c, displaced)

	isDraining := f.recordDrains(c, open, now)
	if err := f.writeLearned(c, now); err != nil {
		f.o.Logger.Warn("failed to store the flows of other proxies", "tenant", c.tenant, "err", err)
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
func (f *Forwarder) checkFlow(c *cache, front *frontend, n *node, now time.Time) (d *drain, keep bool) {
	if front == nil || n == nil || front.profile.cache != c || !n.isReachable() {
		return nil, false
	}
	permission := f.config.Permissions[c.tenant]
	if !permission.AllowsFrontend(front.Class, front.closed != nil) {
		return nil, false
	}
	if d := front.closed; d != nil {
		return d, permission.AllowsTarget(n.address) && !d.hasExpired(0, now)
	}

	if f.config.IsDisconnected(front.Frontend, n.address) {
		return nil, false
	}

	p := front.profile
	isUDP := front.ID.Protocol == lb.UDP
	if p.group.serving[n.address] {
		// A UDP flow would never notice that its target has failed.
		hasFailed := f.config.Health.Status(p.key.Check, n.address) == lb.Unhealthy || n.probe.result == probeFailed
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
func (f *Forwarder) recordDrains(c *cache, open map[*drain]int64, now time.Time) (isDraining bool) {
	isDraining = f.recordFrontendDrains(c, open, now)
	for _, g := range c.groups {
		if f.recordTargetDrains(g, open, now) {
			isDraining = true
		}
	}
	return isDraining
}

// recordFrontendDrains stores how many flows a scan found for each of the cache's removed frontends. Such a
// frontend stays in the table for its open flows, and is deleted here once it has none. The result is true if
// any remains.
func (f *Forwarder) recordFrontendDrains(c *cache, open map[*drain]int64, now time.Time) (isDraining bool) {
	// drain.record ignores an empty scan during settleDelay, because a handshake can still complete. A removed
	// frontend does not wait for handshakes, because kube-proxy removes its rules too.
	afterHandshakes := now.Add(settleDelay)

	for front := range c.closed {
		front.closed.record(open[front.closed], afterHandshakes)
		if front.closed.isEmpty() {
			f.dropFrontend(front)
		} else {
			isDraining = true
		}
	}
	return isDraining
}

// recordTargetDrains stores how many flows a scan found for each draining or removed target of a group, and
// forgets the drains that are no longer needed. It reports whether a drain is incomplete, in which case the
// cache is scanned again soon.
func (f *Forwarder) recordTargetDrains(g *group, open map[*drain]int64, now time.Time) (isDraining bool) {
	for address, d := range g.drains {
		d.record(open[d], now)
		if !d.isEmpty() {
			isDraining = true
		}

		if g.canForgetDrain(d, now) {
			delete(g.drains, address)
		} else if n := f.nodes[address]; n != nil {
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
func (f *Forwarder) deleteEntries(entries []entry) {
	for chunk := range slices.Chunk(entries, deletionsPerBatch) {
		t := newTransaction()
		for _, e := range chunk {
			t.delete(e.set, nft.Element{Key: e.key.bytes()})
		}
		t.writeElements(f.layout.Table)

		var rejected *nl.BatchError
		if err := f.o.Reads.Commit(&t.Batch); err != nil && !errors.As(err, &rejected) {
			f.o.Logger.Warn("failed to delete cached flows", "err", err)
			return
		}
	}
}
