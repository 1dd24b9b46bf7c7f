package nftables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxRejections limits the retries in one Apply call. Each time the kernel rejects an object, Apply
// retries without it. At the limit, Apply drops all pending changes of the tenants that own the
// rejected objects.
const maxRejections = 50

// Recover implements dataplane.Dataplane. It reads the table that a previous process left in the
// kernel.
func (d *Dataplane) Recover(_ context.Context, checkpoint *lb.Config) (dataplane.Drift, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return dataplane.Drift{}, errClosed
	}
	if err := d.ensureStarted(); err != nil {
		return dataplane.Drift{}, err
	}
	var drift dataplane.Drift
	wanted := map[lb.Socket]bool{}
	if checkpoint != nil {
		for _, t := range checkpoint.Tenants {
			for _, f := range t.Frontends {
				for _, at := range f.Sockets() {
					wanted[at] = true
					// The table records neither the class nor the frontend of an external socket.
					if s := d.sockets[at]; s != nil && s.have != nil && s.have.comment == portcount.Owner(f.ID) {
						s.have.id = f.ID
						s.have.class = f.Class
					}
				}
			}
		}
		for _, l := range checkpoint.Listeners {
			if s := d.sockets[l.Socket]; s == nil || s.have == nil || !s.have.isActive() {
				drift.Missing += len(l.Frontends)
			}
		}
	}
	for at, s := range d.sockets {
		if s.have != nil && !wanted[at] {
			drift.Unexpected++
		}
	}
	return drift, nil
}

// ensureStarted reads the kernel's state and starts the background goroutine, unless it has already
// done so.
func (d *Dataplane) ensureStarted() error {
	if d.started {
		return nil
	}
	if err := d.checkHost(); err != nil {
		return err
	}
	d.drift = driftState{}
	if err := d.reload(); err != nil {
		return err
	}
	if err := d.loadHostAddresses(); err != nil {
		return err
	}
	id, err := nft.Generation(d.tables)
	if err != nil {
		return err
	}
	d.drift.generation, d.drift.lastRead = id, time.Now()
	d.drains.fullScan = true
	d.retainInherited()
	d.started = true
	d.watchOnce.Do(func() {
		d.watching.Go(d.watch)
		d.watching.Go(d.enforceLimits)
		d.watching.Go(d.watchSentinels)
	})
	return nil
}

// reload replaces the cached kernel state with a fresh read of the table. The caller must then
// rebuild the desired state.
func (d *Dataplane) reload() error {
	r, err := d.readTable()
	if err != nil {
		return err
	}
	d.stale = true
	d.createTable, d.replaceTable = !r.current, r.exists && !r.current
	for _, s := range d.byMark {
		s.have, s.listed = nil, false
	}
	for _, s := range d.sockets {
		s.have = nil
	}
	for _, a := range d.vips {
		a.have = false
	}
	for _, a := range d.targetAddrs {
		a.have = false
	}
	for m, g := range r.slotTables {
		s := d.byMark[m]
		if s == nil {
			s = &slotTable{mark: m, comment: g.comment, tag: commentTag(g.comment), pools: map[*pool]struct{}{}}
			d.byMark[m] = s
			d.marks.claim(m)
			if g.listed && g.comment != "" && d.byComment[g.comment] == nil {
				d.byComment[g.comment] = s
			}
		}
		s.have, s.listed = g.slots, g.listed && r.current
		d.dirty.slotTables[s] = struct{}{}
	}
	d.sources = newSourceLists(r)
	for at, have := range r.sockets {
		s := d.socket(at)
		s.have = &route{
			mark: have.mark, inFrontends: have.inFrontends, inRestrictedFrontends: have.inRestrictedFrontends, port: have.port, hasPort: have.hasPort, idle: have.idle,
			sources: d.sources.byKey[have.sources], comment: have.comment, id: idOf(have.comment, at), drainTimeout: d.o.OrphanTimeout, buckets: have.buckets,
			counters: have.counters, localNode: have.localNode, external: !r.vips[at.Address],
		}
		d.recoverBackends(s.have)
		d.dirty.sockets[s] = struct{}{}
	}
	for _, t := range d.targetPorts {
		t.have = false
	}
	for p := range r.targetPorts {
		d.touchTargetPort(p).have = true
	}
	for a := range r.vips {
		d.refVIP(a, 0, 0)
		d.vips[a].have = r.current
	}
	for a := range r.targetAddrs {
		d.refTargetAddr(a, 0)
		d.targetAddrs[a].have = true
	}
	return nil
}

// Apply implements dataplane.Dataplane. Its cost is proportional to the size of changes, except
// that the first call and a call after an error process the whole configuration.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Config, changes lb.Changes) (dataplane.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return dataplane.Outcome{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return dataplane.Outcome{}, errClosed
	}
	if err := d.ensureStarted(); err != nil {
		return dataplane.Outcome{}, err
	}
	if len(d.forwardingDisabled) > 0 && len(d.rejected) > 0 {
		if err := d.checkHost(); err != nil {
			return dataplane.Outcome{}, err
		}
	}
	directProblems := d.direct.Apply(d.config, next, changes)
	d.health = next.Health
	work, rejectedBefore := &changes, len(d.rejected)
	if d.stale {
		full := lb.Diff(nil, next)
		work = &full
		d.resetDesired()
	}
	d.retryRejected()
	d.plan(work)
	d.planDelegations()
	d.retainDirectDrains()
	replaced, err := d.commitAll(next)
	if err != nil {
		d.stale = true
		return dataplane.Outcome{}, err
	}
	d.stale = false
	d.drift.repairErr = nil
	d.config = next
	d.counters.configured.Store(true)
	d.updateDrains(&changes, replaced)
	d.syncHostAddresses()
	out := dataplane.Outcome{Result: dataplane.None, Rejected: d.problems(directProblems)}
	if !changes.Empty() || len(replaced.routes)+len(replaced.slots) > 0 || rejectedBefore > len(d.rejected) {
		out.Result, out.Reason = dataplane.Hot, cmp.Or(changes.String(), "the nftables table differed from the desired configuration")
	}
	return out, nil
}

// retryRejected adds the frontends that could not be applied earlier to the next nftables
// transaction.
func (d *Dataplane) retryRejected() {
	for id := range d.rejected {
		if f := d.frontends[id]; f != nil {
			for _, p := range f.pools {
				if p.slotTable != nil {
					d.dirty.slots[p.slotTable] = struct{}{}
				}
			}
		}
		d.planSockets(id)
	}
}

// replacedState holds the forwarding entries that an nftables transaction replaced or removed.
// Connections that used them may need to be drained.
type replacedState struct {
	routes map[*socket]*route
	slots  []replacedSlots
	// sockets lists the load balancer ports that the transaction updated.
	sockets []*socket
}

// commitAll writes all pending changes to the kernel. If the kernel rejects an object, commitAll
// records a problem for it and retries without that change. After maxRejections, it skips all
// changes of the affected tenants.
func (d *Dataplane) commitAll(next *lb.Config) (replacedState, error) {
	reread := false
	rejectedTenants := map[lb.TenantID]bool{}
	for n := range maxRejections + len(next.Tenants) + 1 {
		if err := d.preloadSlotTables(); err != nil {
			// Continue: the transaction below writes the same elements and returns any error.
			d.log.Info("failed to write nftables target maps in batches; retrying in a single transaction", "err", err)
		}
		c := d.buildChange()
		if c.empty() {
			return d.markCommitted(), nil
		}
		err := d.commit(c)
		if err == nil {
			return d.markCommitted(), nil
		}
		var r *rejectedError
		if !errors.As(err, &r) {
			return replacedState{}, fmt.Errorf("updating nftables table inet %s: %w", d.layout.table.Name, err)
		}
		if !reread {
			// Another program may have modified the table. Reload it before attributing the error to a
			// tenant.
			d.log.Info("kernel rejected an nftables update; reloading the table and retrying", "table", d.layout.table.Name, "err", err)
			reread = true
			if err := d.reload(); err != nil {
				return replacedState{}, err
			}
			d.resetDesired()
			full := lb.Diff(nil, next)
			d.plan(&full)
			continue
		}
		tenant, ok := d.revertRejected(r.owner, rejectionMessage(r))
		if !ok {
			return replacedState{}, fmt.Errorf("updating nftables table inet %s: %w", d.layout.table.Name, err)
		}
		rejectedTenants[tenant] = true
		if n >= maxRejections-1 {
			d.revertTenants(rejectedTenants, rejectionMessage(r))
		}
	}
	return replacedState{}, fmt.Errorf("updating nftables table inet %s: the kernel rejected more than %d objects", d.layout.table.Name, maxRejections)
}

// slotTableBatchSize limits how many new slot tables (maps from client hash to target) one
// transaction adds. The kernel briefly holds two copies of a transaction in memory.
const slotTableBatchSize = 500

// preloadSlotTables commits new slot tables (maps from client hash to target) in batches if there
// are too many for one transaction. This does not affect traffic, because no frontend refers to
// them yet. It does nothing if the whole nftables table is being replaced, which must be atomic.
func (d *Dataplane) preloadSlotTables() error {
	if d.replaceTable || len(d.dirty.slotTables) <= slotTableBatchSize {
		return nil
	}
	batch := make([]*slotTable, 0, slotTableBatchSize)
	put := func() error {
		c := newChange(d.layout)
		c.createTable = d.createTable
		for _, s := range batch {
			s.appendDiff(c, d.layout)
		}
		if c.empty() {
			return nil
		}
		if err := d.commit(c); err != nil {
			return err
		}
		d.createTable = false
		for _, s := range batch {
			s.have, s.listed = s.want, true
			delete(d.dirty.slotTables, s)
		}
		batch = batch[:0]
		return nil
	}
	for s := range d.dirty.slotTables {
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

func rejectionMessage(r *rejectedError) string {
	return fmt.Sprintf("the kernel on the proxy host rejected the nftables update: %v; contact the load balancer administrator", errors.Unwrap(r.err))
}

// revertRejected discards the pending change to o, a load balancer port or target map that the
// kernel rejected, and records a problem for the affected frontends. It returns o's tenant, or
// false if there is no change to discard.
func (d *Dataplane) revertRejected(o owner, message string) (lb.TenantID, bool) {
	switch s, g := o.socket, o.slotTable; {
	case s != nil && s.want != nil:
		id := s.want.id
		d.revertSocket(s)
		d.reject(id, reasonPending, message)
		return id.Tenant, true
	case g != nil && len(g.pools) > 0:
		g.want = g.have
		for o := range g.pools {
			for id, f := range o.frontends {
				for _, at := range f.f.Sockets() {
					if s := d.sockets[at]; s.want != nil && s.want.id == id {
						d.revertSocket(s)
					}
				}
				d.reject(id, reasonPending, message)
			}
		}
		return g.key.Tenant, true
	}
	return "", false
}

// revertTenants discards the pending changes of the given tenants and reports their changed
// frontends as rejected.
func (d *Dataplane) revertTenants(tenants map[lb.TenantID]bool, message string) {
	for s := range d.dirty.slotTables {
		if len(s.pools) > 0 && tenants[s.key.Tenant] && !slices.Equal(s.want, s.have) {
			d.revertRejected(owner{slotTable: s}, message)
		}
	}
	for s := range d.dirty.sockets {
		if s.want != nil && tenants[s.want.id.Tenant] && !s.want.equal(s.have) {
			d.revertRejected(owner{socket: s}, message)
		}
	}
}

// equal reports whether both routes produce the same nftables set elements.
func (r *route) equal(have *route) bool {
	return have != nil && r.inFrontends == have.inFrontends && r.inRestrictedFrontends == have.inRestrictedFrontends && r.mark == have.mark && r.hasPort == have.hasPort && r.port == have.port &&
		r.idle == have.idle && r.comment == have.comment && r.sources == have.sources && slices.Equal(r.buckets, have.buckets) &&
		r.counters == have.counters && r.localNode == have.localNode
}

// revertSocket discards the pending change to load balancer port s, which keeps forwarding as
// before.
//
// If the change has new source ranges, the port is closed instead.
func (d *Dataplane) revertSocket(s *socket) {
	if s.have != nil && s.want.sources != nil && s.want.sources != s.have.sources {
		s.want = nil
	} else {
		s.want = s.have
	}
	d.updateSocketRefs(s)
}

// buildChange collects all pending updates into one nftables transaction.
func (d *Dataplane) buildChange() *change {
	c := newChange(d.layout)
	c.createTable, c.deleteTable = d.createTable, d.replaceTable
	for s := range d.dirty.slotTables {
		s.appendDiff(c, d.layout)
	}
	for s := range d.dirty.sockets {
		s.appendDiff(c, d.layout)
	}
	d.sources.appendDiff(c, d.dirty.sockets)
	for a := range d.dirty.vips {
		a.appendDiff(c, d.layout.familyOf(a.addr).vips)
	}
	for a := range d.dirty.targetAddrs {
		a.appendDiff(c, d.layout.familyOf(a.addr).targetAddrs)
	}
	for t := range d.dirty.targetPorts {
		t.appendDiff(c, d.layout)
	}
	return c
}

// markCommitted records that the kernel now has the desired state, and returns the state that was
// replaced.
func (d *Dataplane) markCommitted() replacedState {
	replaced := replacedState{routes: map[*socket]*route{}}
	d.sources.markCommitted(d.dirty.sockets)
	for s := range d.dirty.slotTables {
		if len(s.have) > 0 {
			replaced.slots = append(replaced.slots, replacedSlots{s, s.have})
		}
		s.have, s.listed = s.want, len(s.pools) > 0 || s.emptyScans < requiredEmptyScans
		if !s.listed {
			delete(d.byMark, s.mark)
			if d.byComment[s.comment] == s {
				delete(d.byComment, s.comment)
			}
			d.marks.free(s.mark)
		}
	}
	for s := range d.dirty.sockets {
		if s.have != nil && s.have.isActive() {
			replaced.routes[s] = s.have
		}
		s.have = s.want
		replaced.sockets = append(replaced.sockets, s)
	}
	for a := range d.dirty.vips {
		a.have = a.refs > 0
		if !a.have && a.hostRefs == 0 {
			delete(d.vips, a.addr)
		}
	}
	for a := range d.dirty.targetAddrs {
		a.have = a.refs > 0
		if !a.have {
			delete(d.targetAddrs, a.addr)
		}
	}
	for t := range d.dirty.targetPorts {
		t.have = t.refs > 0
		if !t.have {
			delete(d.targetPorts, t.port)
		}
	}
	// Queue the changed addresses for syncHostAddresses.
	for a := range d.dirty.vips {
		d.assigned.pending[a.addr] = struct{}{}
	}
	d.dirty = newDirty()
	d.createTable, d.replaceTable = false, false
	return replaced
}

// checkHost reads the host's sysctls. It records the IP families that have forwarding disabled, and
// warns if conntrack ignores mid-stream packets.
func (d *Dataplane) checkHost() error {
	const loose = "net.netfilter.nf_conntrack_tcp_loose"
	v, err := d.ns.sysctls(loose, forwarding4, forwarding6)
	if err != nil {
		return err
	}
	if !d.started && v[loose] == "0" {
		d.log.Warn("TCP connections without a conntrack entry will time out instead of being reset; to fix this, set the named sysctl to 1", "sysctl", loose)
	}
	d.forwardingDisabled = map[*family]string{}
	for f, name := range map[*family]string{d.layout.v4: forwarding4, d.layout.v6: forwarding6} {
		if v[name] == "0" {
			d.forwardingDisabled[f] = name
		}
	}
	return nil
}

const (
	forwarding4 = "net.ipv4.ip_forward"
	forwarding6 = "net.ipv6.conf.all.forwarding"
)
