package nftables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

// maxRejections limits how many objects rejected by the kernel one Apply call skips individually.
// Beyond the limit, Apply skips all changes of the tenants that had a rejection.
const mostRefused = 50

// Recover implements dataplane.Dataplane. It reads the table that a previous process left in the
// kernel.
func (d *Dataplane) Recover(_ context.Context, lastGood *lb.Program) (dataplane.Drift, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return dataplane.Drift{}, errClosed
	}
	if err := d.begin(); err != nil {
		return dataplane.Drift{}, err
	}
	var drift dataplane.Drift
	wanted := map[lb.Socket]bool{}
	if lastGood != nil {
		for i := range lastGood.Listeners {
			l := &lastGood.Listeners[i]
			wanted[l.Socket] = true
			if s := d.sockets[l.Socket]; s == nil || s.have == nil || !s.have.served() {
				drift.Missing += len(l.Frontends)
			}
		}
	}
	for at, s := range d.sockets {
		if s.have != nil && !wanted[at] {
			drift.Foreign++
		}
	}
	return drift, nil
}

// ensureStarted reads the kernel's state and starts the background goroutine, unless it has already
// done so.
func (d *Dataplane) begin() error {
	if d.begun {
		return nil
	}
	if err := d.checkHost(); err != nil {
		return err
	}
	if err := d.reread(); err != nil {
		return err
	}
	if err := d.readAssigned(); err != nil {
		return err
	}
	id, err := generation(d.tables)
	if err != nil {
		return err
	}
	d.guarded = guarded{generation: id, read: time.Now()}
	if d.guarded.handle, err = d.layout.handle(d.tables); err != nil {
		return err
	}
	d.leaving.whole = true
	d.holdFound()
	d.begun = true
	d.watchOnce.Do(func() { d.watching.Go(d.watch) })
	return nil
}

// reload replaces the cached kernel state with a fresh read of the table. The caller must then
// rebuild the desired state.
func (d *Dataplane) reread() error {
	r, err := d.layout.read(d.tables)
	if err != nil {
		return err
	}
	d.stale = true
	d.missing, d.replace = !r.current, r.exists && !r.current
	for _, s := range d.byMark {
		s.have, s.listed = nil, false
	}
	for _, s := range d.sockets {
		s.have = nil
	}
	for _, a := range d.vips {
		a.have, a.haveAssigned = false, false
	}
	for _, a := range d.members {
		a.have = false
	}
	for m, g := range r.spreads {
		s := d.byMark[m]
		if s == nil {
			s = &spread{mark: m, note: g.comment, tag: noteTag(g.comment), pools: map[*pool]struct{}{}}
			d.byMark[m] = s
			d.marks.claim(m)
			if g.listed && g.comment != "" && d.byNote[g.comment] == nil {
				d.byNote[g.comment] = s
			}
		}
		s.have, s.listed = g.slots, g.listed && r.current
		d.dirty.spreads[s] = struct{}{}
	}
	for at, have := range r.sockets {
		s := d.socket(at)
		s.have = &route{
			mark: have.mark, open: have.open, admitted: have.admitted, port: have.port, hasPort: have.hasPort, limited: have.limited,
			sources: have.sources, comment: have.comment, id: idOf(have.comment, at), drain: d.o.OrphanTimeout,
		}
		if g := d.byMark[have.mark]; g != nil {
			s.have.tag = g.tag
		}
		d.dirty.sockets[s] = struct{}{}
	}
	for _, t := range d.targets {
		t.have = false
	}
	for p := range r.targets {
		d.target(p).have = true
	}
	for a := range r.vips {
		d.use(a, 0, 0)
		d.vips[a].have = r.current
	}
	for a := range r.assigned {
		d.use(a, 0, 0)
		d.vips[a].haveAssigned = true
	}
	for a := range r.members {
		d.countMember(a, 0)
		d.members[a].have = true
	}
	return nil
}

// Apply implements dataplane.Dataplane. Its cost is proportional to the size of changes, except
// that the first call and a call after an error process the whole configuration.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Program, changes lb.Changes) (dataplane.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return dataplane.Outcome{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return dataplane.Outcome{}, errClosed
	}
	if err := d.begin(); err != nil {
		return dataplane.Outcome{}, err
	}
	if len(d.closedTo) > 0 && len(d.refused) > 0 {
		if err := d.checkHost(); err != nil {
			return dataplane.Outcome{}, err
		}
	}
	d.health = next.Health
	work, again := &changes, len(d.refused)
	if d.stale {
		whole := lb.Diff(nil, next)
		work = &whole
		d.forget()
	}
	d.retryRefused()
	d.plan(work)
	gone, err := d.commitAll(next)
	if err != nil {
		d.stale = true
		return dataplane.Outcome{}, err
	}
	d.stale, d.guarded.torn, d.program = false, false, next
	d.leave(&changes, gone)
	d.assign()
	out := dataplane.Outcome{How: dataplane.None, Refused: d.problems()}
	if !changes.Empty() || len(gone.routes)+len(gone.slots) > 0 || again > len(d.refused) {
		out.How, out.Because = dataplane.Hot, cmp.Or(changes.String(), "the nftables table differed from the desired configuration")
	}
	return out, nil
}

// retryRejected includes the previously rejected frontends in the next commit.
func (d *Dataplane) retryRefused() {
	for id := range d.refused {
		if f := d.frontends[id]; f != nil && f.pool != nil && f.pool.spread != nil {
			d.dirty.slots[f.pool.spread] = struct{}{}
		}
		d.planSocket(id.Socket())
	}
}

// replacedState holds the routes and slots that a commit replaced or removed. Open connections may
// still depend on them.
type departed struct {
	routes map[*socket]*route
	slots  []departedSlots
	// sockets lists all sockets that the commit updated.
	sockets []*socket
}

// commitAll writes all pending changes to the kernel. If the kernel rejects an object, commitAll
// records a problem for it and retries without that change. After maxRejections, it skips all
// changes of the affected tenants.
func (d *Dataplane) commitAll(next *lb.Program) (departed, error) {
	reread := false
	blamed := map[lb.TenantID]bool{}
	for n := range mostRefused + len(next.Tenants) + 1 {
		if err := d.commitUnused(); err != nil {
			// The main transaction below includes these slot tables and reports the error.
			d.log.Info("failed to preload target maps; retrying in the main nftables transaction", "err", err)
		}
		c := d.change()
		if c.empty() {
			return d.committed(), nil
		}
		err := d.commit(c)
		if err == nil {
			return d.committed(), nil
		}
		var r *refused
		if !errors.As(err, &r) {
			return departed{}, fmt.Errorf("updating nftables table inet %s: %w", d.layout.table, err)
		}
		if !reread {
			// Another program may have modified the table. Reload it before attributing the error to a
			// tenant.
			d.log.Info("kernel rejected an nftables update; reloading the table and retrying", "table", d.layout.table, "err", err)
			reread = true
			if err := d.reread(); err != nil {
				return departed{}, err
			}
			d.forget()
			whole := lb.Diff(nil, next)
			d.plan(&whole)
			continue
		}
		tenant, ok := d.blame(r.owner, refusalOf(r))
		if !ok {
			return departed{}, fmt.Errorf("updating nftables table inet %s: %w", d.layout.table, err)
		}
		blamed[tenant] = true
		if n >= mostRefused-1 {
			d.blameAll(blamed, refusalOf(r))
		}
	}
	return departed{}, fmt.Errorf("updating nftables table inet %s: the kernel rejected more than %d objects", d.layout.table, mostRefused)
}

// slotTableBatchSize limits the new slot tables per transaction, because the kernel briefly holds
// two copies of a transaction in memory.
const spreadsAtOnce = 500

// preloadSlotTables commits new slot tables in batches if there are too many for one transaction.
// This does not affect traffic, because no frontend refers to them yet. It does nothing if the
// whole nftables table is being replaced, which must be atomic.
func (d *Dataplane) commitUnused() error {
	if d.replace || len(d.dirty.spreads) <= spreadsAtOnce {
		return nil
	}
	batch := make([]*spread, 0, spreadsAtOnce)
	put := func() error {
		c := newChange(d.layout)
		c.whole = d.missing
		for _, s := range batch {
			s.put(c, d.layout)
		}
		if c.empty() {
			return nil
		}
		if err := d.commit(c); err != nil {
			return err
		}
		d.missing = false
		for _, s := range batch {
			s.have, s.listed = s.want, true
			delete(d.dirty.spreads, s)
		}
		batch = batch[:0]
		return nil
	}
	for s := range d.dirty.spreads {
		if len(s.have) > 0 || len(s.pools) == 0 {
			continue
		}
		if batch = append(batch, s); len(batch) == spreadsAtOnce {
			if err := put(); err != nil {
				return err
			}
		}
	}
	return put()
}

func refusalOf(r *refused) string {
	return fmt.Sprintf("the kernel on the proxy host rejected the nftables update: %v; contact the load balancer administrator", errors.Unwrap(r.err))
}

// revertRejected discards the pending change to o and reports the affected frontends as rejected.
// It returns o's tenant, or false if o has no change that can be discarded.
func (d *Dataplane) blame(o owner, message string) (lb.TenantID, bool) {
	switch s, g := o.socket, o.spread; {
	case s != nil && s.want != nil:
		id := s.want.id
		d.unwant(s)
		d.refuse(id, reasonPending, message)
		return id.Tenant, true
	case g != nil && len(g.pools) > 0:
		g.want = g.have
		for o := range g.pools {
			for id, f := range o.frontends {
				if s := d.sockets[id.Socket()]; s.want != nil && s.want.id == f.f.ID {
					d.unwant(s)
				}
				d.refuse(id, reasonPending, message)
			}
		}
		return g.key.Tenant, true
	}
	return "", false
}

// revertTenants discards the pending changes of the given tenants and reports their changed
// frontends as rejected.
func (d *Dataplane) blameAll(tenants map[lb.TenantID]bool, message string) {
	for s := range d.dirty.spreads {
		if len(s.pools) > 0 && tenants[s.key.Tenant] && !slices.Equal(s.want, s.have) {
			d.blame(owner{spread: s}, message)
		}
	}
	for s := range d.dirty.sockets {
		if s.want != nil && tenants[s.want.id.Tenant] && !s.want.same(s.have) {
			d.blame(owner{socket: s}, message)
		}
	}
}

// equal reports whether both routes produce the same set elements.
func (r *route) same(have *route) bool {
	return have != nil && r.open == have.open && r.admitted == have.admitted && r.mark == have.mark && r.hasPort == have.hasPort && r.port == have.port &&
		r.limited == have.limited && r.comment == have.comment && slices.Equal(r.sources, have.sources)
}

// revertSocket discards the pending change to s, so that it keeps its current route.
func (d *Dataplane) unwant(s *socket) {
	s.want = s.have
	d.hold(s)
}

// buildChange collects the updates for all dirty objects into one transaction.
func (d *Dataplane) change() *change {
	c := newChange(d.layout)
	c.whole, c.remove = d.missing, d.replace
	for s := range d.dirty.spreads {
		s.put(c, d.layout)
	}
	for s := range d.dirty.sockets {
		s.put(c, d.layout)
	}
	hostAddresses := sync.OnceValues(d.addresses)
	for a := range d.dirty.vips {
		a.put(c, d.layout.of(a.at).vips)
		a.wantAssigned = a.assigners > 0
		if a.wantAssigned && !d.assigned.ours[a.at] {
			host, err := hostAddresses()
			_, owned := host[a.at]
			a.wantAssigned = err == nil && !owned // syncHostAddresses reports the error.
		}
		c.update(d.layout.of(a.at).assigned, a.at.AsSlice(), a.haveAssigned, a.wantAssigned)
	}
	for a := range d.dirty.members {
		a.put(c, d.layout.of(a.at).members)
	}
	for t := range d.dirty.targets {
		t.put(c, d.layout)
	}
	return c
}

// markCommitted records that the kernel now has the desired state, and returns the state that was
// replaced.
func (d *Dataplane) committed() departed {
	gone := departed{routes: map[*socket]*route{}}
	for s := range d.dirty.spreads {
		if len(s.have) > 0 {
			gone.slots = append(gone.slots, departedSlots{s, s.have})
		}
		s.have, s.listed = s.want, len(s.pools) > 0 || s.quiet < quietSweeps
		if !s.listed {
			delete(d.byMark, s.mark)
			if d.byNote[s.note] == s {
				delete(d.byNote, s.note)
			}
			d.marks.free(s.mark)
		}
	}
	for s := range d.dirty.sockets {
		if s.have != nil && s.have.served() {
			gone.routes[s] = s.have
		}
		s.have = s.want
		gone.sockets = append(gone.sockets, s)
	}
	for a := range d.dirty.vips {
		a.have, a.haveAssigned = a.users > 0, a.wantAssigned
		if !a.have && a.assigners == 0 {
			delete(d.vips, a.at)
		}
	}
	for a := range d.dirty.members {
		if a.have = a.users > 0; !a.have {
			delete(d.members, a.at)
		}
	}
	for t := range d.dirty.targets {
		if t.have = t.users > 0; !t.have {
			delete(d.targets, t.port)
		}
	}
	// Queue the changed addresses for syncHostAddresses.
	for a := range d.dirty.vips {
		d.assigned.look[a.at] = struct{}{}
	}
	d.dirty = newDirty()
	d.missing, d.replace = false, false
	return gone
}

// checkHost reads the host's sysctls. It records the IP families that have forwarding disabled, and
// warns if conntrack ignores mid-stream packets.
func (d *Dataplane) checkHost() error {
	const loose = "net.netfilter.nf_conntrack_tcp_loose"
	v, err := d.ns.sysctls(loose, forwarding4, forwarding6)
	if err != nil {
		return err
	}
	if !d.begun && v[loose] == "0" {
		d.log.Warn("TCP connections without a conntrack entry will time out instead of being reset; set the sysctl to 1", "sysctl", loose)
	}
	d.closedTo = map[*family]string{}
	for f, name := range map[*family]string{d.layout.v4: forwarding4, d.layout.v6: forwarding6} {
		if v[name] == "0" {
			d.closedTo[f] = name
		}
	}
	return nil
}

const (
	forwarding4 = "net.ipv4.ip_forward"
	forwarding6 = "net.ipv6.conf.all.forwarding"
)
