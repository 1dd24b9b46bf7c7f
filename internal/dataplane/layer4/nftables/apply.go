package nftables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
)

// maxRejections limits the retries in one Apply call. Each time the kernel rejects an object, Apply
// retries without it. At the limit, Apply drops all pending changes of the tenants that own the
// rejected objects.
const maxRejections = 50

// Recover implements dataplane.Dataplane. It reads the table that a previous process left in the kernel. It returns
// how the table differs from checkpoint. It also copies each port's class and frontend ID from checkpoint, because a
// later drain needs them.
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
					if s := d.model.sockets[at]; s != nil && s.have != nil && s.have.comment == portcount.Owner(f.ID) {
						s.have.id = f.ID
						s.have.class = f.Class
					}
				}
			}
		}
		for _, l := range checkpoint.Listeners {
			if s := d.model.sockets[l.Socket]; s == nil || s.have == nil || !s.have.isActive() {
				drift.Missing += len(l.Frontends)
			}
		}
	}
	for at, s := range d.model.sockets {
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
	d.kernel.reset()
	d.repairErr = nil
	if err := d.reload(); err != nil {
		return err
	}
	if err := d.addresses.load(); err != nil {
		return err
	}
	if err := d.kernel.startDriftChecks(); err != nil {
		return err
	}
	d.drains.inherit(d.addresses.owned)

	d.started = true
	d.watchOnce.Do(func() {
		d.watching.Go(d.watch)
		if !d.layout.disableLimits {
			d.watching.Go(func() { d.limiter.run(d.done) })
		}
		d.watching.Go(func() { newSentinelWatcher(d.log, d.conns.evictions).run(d.done, d.flowsBySentinel) })
	})
	return nil
}

// reload replaces the cached kernel state with a fresh read of the table. The caller must then
// rebuild the desired state.
func (d *Dataplane) reload() error {
	r, err := d.kernel.read()
	if err != nil {
		return err
	}
	d.model.load(r)
	return nil
}

// replan rebuilds the desired state from the whole configuration.
func (d *Dataplane) replan(config *lb.Config) {
	d.model.resetDesired()
	d.drains.restoreRefs()
	d.addresses.restoreRefs()

	full := lb.Diff(nil, config)
	d.model.plan(&full)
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
	if len(d.model.forwardingDisabled) > 0 && len(d.model.rejected) > 0 {
		if err := d.checkHost(); err != nil {
			return dataplane.Outcome{}, err
		}
	}
	directProblems := d.direct.Apply(d.model.config, next, changes)

	d.model.slotTables.health = next.Health
	rejectedBefore := len(d.model.rejected)
	if d.model.stale {
		d.replan(next)
	} else {
		d.model.retryRejected()
		d.model.plan(&changes)
	}
	d.model.planDelegations(d.direct.TakeDelegationChanges())
	d.drains.retainDirect(d.direct.Observe().Closing)

	replaced, err := d.commitAll(next)
	if err != nil {
		d.model.stale = true
		return dataplane.Outcome{}, err
	}
	d.model.stale = false
	d.repairErr = nil
	d.model.config = next
	d.counters.configured.Store(true)
	d.finishUpdate(&changes, replaced)

	out := dataplane.Outcome{Result: dataplane.None, Rejected: d.model.problems(directProblems)}
	if !changes.Empty() || len(replaced.routes)+len(replaced.slots) > 0 || rejectedBefore > len(d.model.rejected) {
		out.Result, out.Reason = dataplane.Hot, cmp.Or(changes.String(), "the nftables table differed from the desired configuration")
	}
	return out, nil
}

// commitAll writes all pending changes to the kernel. If the kernel rejects an object, commitAll
// records a problem for it and retries without that change. After maxRejections, it skips all
// changes of the affected tenants.
func (d *Dataplane) commitAll(next *lb.Config) (replacedState, error) {
	reread := false
	rejectedTenants := map[lb.TenantID]bool{}
	for n := range maxRejections + len(next.Tenants) + 1 {
		if err := d.model.preloadSlotTables(d.kernel.commit); err != nil {
			// Continue: the transaction below writes the same elements and returns any error.
			d.log.Info("failed to write nftables target maps in batches; retrying in a single transaction", "err", err)
		}
		c := d.model.buildChange()
		if c.empty() {
			return d.model.markCommitted(), nil
		}
		err := d.kernel.commit(c)
		if err == nil {
			return d.model.markCommitted(), nil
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
			d.replan(next)
			continue
		}
		tenant, ok := d.model.revertRejected(r.owner, rejectionMessage(r))
		if !ok {
			return replacedState{}, fmt.Errorf("updating nftables table inet %s: %w", d.layout.table.Name, err)
		}
		rejectedTenants[tenant] = true
		if n >= maxRejections-1 {
			d.model.revertTenants(rejectedTenants, rejectionMessage(r))
		}
	}
	return replacedState{}, fmt.Errorf("updating nftables table inet %s: the kernel rejected more than %d objects", d.layout.table.Name, maxRejections)
}

func rejectionMessage(r *rejectedError) string {
	return fmt.Sprintf("the kernel on the proxy host rejected the nftables update: %v; contact the load balancer administrator", errors.Unwrap(r.err))
}

// finishUpdate starts the drains and updates the host's addresses after changes were committed.
func (d *Dataplane) finishUpdate(changes *lb.Changes, replaced replacedState) {
	d.model.releaseSockets(replaced.sockets)
	d.drains.update(d.model, changes, replaced)
	d.syncHostAddresses(replaced.vips)
}

// syncHostAddresses updates the host's addresses, and rejects the frontends whose address could not
// be added.
func (d *Dataplane) syncHostAddresses(changed []netip.Addr) {
	for a, err := range d.addresses.sync(changed) {
		d.model.rejectAddress(a, err)
	}
}

// collectGarbage removes conntrack marks and addresses that are no longer configured from the
// nftables table, once their last connections have closed.
func (d *Dataplane) collectGarbage() {
	if d.model.stale || len(d.model.slotTables.dirty)+len(d.model.vips.dirty) == 0 {
		return
	}
	if err := d.kernel.commit(d.model.buildChange()); err != nil { // The next Apply retries with the whole configuration.
		d.log.Warn("failed to remove unused elements from the nftables table", "err", err)
		d.model.stale = true
		return
	}
	replaced := d.model.markCommitted()
	d.syncHostAddresses(replaced.vips)
}

// checkHost reads the host's sysctls. It records the IP families that have forwarding disabled, and
// warns if conntrack ignores mid-stream packets.
func (d *Dataplane) checkHost() error {
	const loose = "net.netfilter.nf_conntrack_tcp_loose"
	v, err := d.conns.ns.sysctls(loose, forwarding4, forwarding6)
	if err != nil {
		return err
	}
	if !d.started && v[loose] == "0" {
		d.log.Warn("TCP connections without a conntrack entry will time out instead of being reset; to fix this, set the named sysctl to 1", "sysctl", loose)
	}
	d.model.forwardingDisabled = map[*family]string{}
	for f, name := range map[*family]string{d.layout.v4: forwarding4, d.layout.v6: forwarding6} {
		if v[name] == "0" {
			d.model.forwardingDisabled[f] = name
		}
	}
	return nil
}

const (
	forwarding4 = "net.ipv4.ip_forward"
	forwarding6 = "net.ipv6.conf.all.forwarding"
)
