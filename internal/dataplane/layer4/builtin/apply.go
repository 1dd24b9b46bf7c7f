package builtin

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// Apply implements dataplane.Dataplane. Connections read the configuration while it changes, so Apply publishes
// new groups, pools and frontends before it retires old ones. It then ends the open sessions that the new
// configuration forbids.
func (d *Dataplane) Apply(ctx context.Context, next *lb.Config, changes lb.Changes) (dataplane.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return dataplane.Outcome{}, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return dataplane.Outcome{}, errClosed
	}
	d.health = next.Health
	d.limiter.apply(changes.Limits)
	stale, startDrain := d.applyGroups(changes.Groups)
	d.markStaleByHealth(changes.Health, stale)
	for t := range stale {
		d.refresh(t)
	}
	for _, s := range startDrain {
		s()
	}
	for _, c := range changes.Pools {
		if c.New != nil {
			d.setPool(c)
		}
	}
	for _, c := range changes.Listeners {
		if c.New == nil {
			d.closeListener(c.Socket)
		}
	}
	for _, c := range changes.Frontends {
		if c.New != nil {
			d.setFrontend(c.New)
			if l := d.listeners[c.ID.Socket()]; l != nil && l.isOpen() {
				d.opts.Ports.SetExternal(d.publicSocket(l), c.New.External)
			}
		}
	}
	opened := d.applyListeners(changes.Listeners)
	for _, c := range changes.Frontends {
		if f := d.frontends[c.ID]; c.New == nil && f != nil {
			d.dropFrontend(f)
		}
	}
	for _, c := range changes.Pools {
		if c.New == nil {
			d.dropPool(poolKey{c.Tenant, c.ID})
		}
	}
	for _, c := range changes.Groups {
		if c.New == nil {
			d.removedGroups[groupKey{c.Tenant, c.ID}] = struct{}{}
		}
	}
	d.abortForbidden(next, &changes)
	d.abortDisconnected(changes.Disconnected)
	d.pruneGroups()
	d.hostAddresses.prune()
	d.configured.Store(true)
	return d.outcome(changes, opened), nil
}

// applyGroups updates the targets of the changed groups, and returns the lookup tables that must be rebuilt. The
// caller runs startDrain only after rebuilding them, so that new clients already go to other targets.
func (d *Dataplane) applyGroups(changes []lb.GroupChange) (stale map[*table]struct{}, startDrain []func()) {
	stale = map[*table]struct{}{}
	for _, c := range changes {
		g := d.group(groupKey{c.Tenant, c.ID})
		startDrain = append(startDrain, d.setGroup(g, c.New))
		for t := range g.tables {
			stale[t] = struct{}{}
		}
	}
	return stale, startDrain
}

// markStaleByHealth adds to stale each lookup table that contains a target whose health changed.
func (d *Dataplane) markStaleByHealth(changes []lb.HealthChange, stale map[*table]struct{}) {
	addresses := map[lb.Check]map[netip.Addr]struct{}{}
	for _, c := range changes {
		changed := addresses[c.Probe.Check]
		if changed == nil {
			changed = map[netip.Addr]struct{}{}
			addresses[c.Probe.Check] = changed
		}
		changed[c.Probe.Address] = struct{}{}
	}
	for check, changed := range addresses {
		for t := range d.byCheck[check] {
			if t.group.view.hasAny(changed) {
				stale[t] = struct{}{}
			}
		}
	}
}

// setPool creates or updates a target pool. If the pool now refers to a different target group or
// port, setPool recreates the pool and its frontends, so that connections to the old targets drain.
func (d *Dataplane) setPool(c lb.PoolChange) {
	key := poolKey{c.Tenant, c.ID}
	old := d.pools[key]
	if old != nil {
		previous := old.config.Load()
		if previous.Group == c.New.Group && previous.Port == c.New.Port {
			old.config.Store(&poolConfig{c.New, d.table(c.Tenant, c.New)})
			d.dropTable(previous.table)
			if previous.DrainTimeout != c.New.DrainTimeout {
				for _, m := range d.groups[groupKey{c.Tenant, c.New.Group}].targets {
					m.rearm()
				}
			}
			return
		}
	}
	d.newPool(key, c.New)
	if old == nil {
		return
	}
	d.dropDials(old)
	for _, f := range slices.Clone(old.frontends) {
		d.setFrontend(f.config.Load().Frontend)
	}
	d.dropTable(old.config.Load().table)
}

func (d *Dataplane) newPool(key poolKey, p *lb.Pool) *pool {
	n := &pool{poolKey: key}
	n.config.Store(&poolConfig{p, d.table(key.tenant, p)})
	d.pools[key] = n
	return n
}

// dropPool deletes a pool that is no longer configured. If frontends still use it, an empty pool replaces it.
func (d *Dataplane) dropPool(key poolKey) {
	p := d.pools[key]
	switch {
	case p == nil:
	case len(p.frontends) > 0: // Frontends still refer to the removed pool, so keep an empty one for them.
		d.setPool(lb.PoolChange{Tenant: key.tenant, ID: key.id, New: &lb.Pool{ID: key.id}})
	default:
		delete(d.pools, key)
		d.dropDials(p)
		d.dropTable(p.config.Load().table)
	}
}

// pruneGroups deletes the target groups that are no longer configured and have no connections left.
func (d *Dataplane) pruneGroups() {
	for key := range d.removedGroups {
		g := d.groups[key]
		switch {
		case g == nil:
			delete(d.removedGroups, key)
		case len(g.tables) > 0 || len(g.view.targets) > 0: // The group is in use again.
			delete(d.removedGroups, key)
		default:
			d.sweep(g, g.view)
			if len(g.targets) == 0 {
				delete(d.groups, key)
				delete(d.removedGroups, key)
			}
		}
	}
}

// setFrontend creates or updates the frontends of a port. Open connections are unaffected if the
// port still forwards to their target group and port. Otherwise their frontend drains.
func (d *Dataplane) setFrontend(next *lb.Frontend) {
	old, s := d.frontends[next.ID], &split{Frontend: next}
	if old == nil {
		old = &split{counters: d.newCounters()}
		d.tracker.markServed(next.ID)
	}
	s.counters = old.counters
	for _, share := range next.Shares() {
		key := poolKey{next.ID.Tenant, share.Backend.Pool}
		p := d.pools[key]
		if p == nil { // The frontend refers to a missing pool. Use an empty one, which rejects all clients.
			p = d.newPool(key, &lb.Pool{ID: key.id})
		}
		f := findFrontend(s.distinct, p)
		if f == nil {
			f = findFrontend(old.distinct, p)
			if f == nil {
				f = d.newFrontend(next, p, s.counters)
			} else {
				previous := f.config.Swap(&frontendConfig{next, p})
				previous.pool.removeFrontend(f)
				p.frontends = append(p.frontends, f)
				d.assign(f)
			}
			s.distinct = append(s.distinct, f)
		}
		s.byShare = append(s.byShare, f)
	}
	d.frontends[next.ID] = s
	if l := d.listeners[next.ID.Socket()]; l != nil {
		l.front.CompareAndSwap(old, s)
	}
	for _, f := range old.distinct {
		if !slices.Contains(s.distinct, f) {
			d.retire(f)
		}
	}
}

// dropFrontend stops serving a removed load balancer port, and starts to drain its connections.
func (d *Dataplane) dropFrontend(s *split) {
	delete(d.frontends, s.ID)
	d.dropCounters(s.counters)
	d.tracker.unmarkServed(s.ID)
	if l := d.listeners[s.ID.Socket()]; l != nil {
		l.front.CompareAndSwap(s, nil)
	}
	for _, f := range s.distinct {
		d.retire(f)
	}
}

func (d *Dataplane) retire(f *frontend) {
	p := f.config.Load().pool
	p.removeFrontend(f)
	f.retire(p.config.Load().DrainTimeout)
	if f.id.Protocol == lb.UDP { // The next datagram of each client follows the new configuration.
		f.abortAll()
	}
}

// closeListener stops accepting clients at a socket that is no longer configured. A UDP socket stays open until its
// flows end, and is remembered so that a new listener for the same socket can reuse it.
func (d *Dataplane) closeListener(s lb.Socket) {
	if l := d.listeners[s]; l != nil {
		l.front.Store(nil)
		l.close()
		d.releasePort(l)
		if l.udp != nil && !l.udp.isClosed() {
			d.drainingUDP[s] = l.udp
		}
		delete(d.listeners, s)
		delete(d.unbound, l)
	}
}

// applyListeners opens new listeners and retries those that failed earlier. It returns the number
// of listeners opened.
func (d *Dataplane) applyListeners(changes []lb.ListenerChange) int {
	for s, u := range d.drainingUDP {
		if u.isClosed() {
			delete(d.drainingUDP, s)
		}
	}
	for _, c := range changes {
		if c.New == nil {
			continue
		}
		l := d.listeners[c.Socket]
		if l == nil {
			l = newListener(c.Socket)
			d.listeners[c.Socket] = l
			d.unbound[l] = lb.Problem{}
		}
		// A socket currently has exactly one frontend.
		l.front.Store(d.frontends[c.New.Frontends[0]])
	}

	var opened []*listener
	for l := range d.unbound {
		f := l.front.Load()
		if f == nil {
			continue
		}
		var p lb.Problem
		var err error
		if f.AssignAddress {
			if err = d.hostAddresses.ensure(BindAddress(d.opts.BindAs, f.ID.Address)); err != nil {
				p = d.opts.assignProblem(f.ID, err)
			}
		}
		if err == nil && !l.isOpen() {
			if err = d.openWithinLimit(l, f.ID.Tenant); err != nil {
				p = d.opts.bindProblem(f.ID, err)
			}
		}
		if err == nil {
			delete(d.unbound, l)
			d.opts.Ports.SetExternal(d.publicSocket(l), f.External)
			opened = append(opened, l)
			continue
		}
		if d.unbound[l] != p {
			d.log.Info("failed to open listener for frontend", "tenant", f.ID.Tenant, "loadbalancer", f.ID.LoadBalancer, "socket", l.socket.String(), "reason", p.Reason, "err", err)
		}
		d.unbound[l] = p
	}

	if err := d.opts.Ports.Sync(); err != nil {
		d.log.Error("failed to redirect ports to their listeners", "err", err)
		for _, l := range opened {
			d.unbound[l] = redirectProblem(l.front.Load().ID, err)
		}
		return 0
	}
	return len(opened)
}

// outcome builds the result of Apply. It lists the ports that still cannot be served, for example because
// another process has bound them, so that the proxy can report them. opened counts the listeners that this
// Apply opened: a successful retry is a change even if the configuration is the same.
func (d *Dataplane) outcome(c lb.Changes, opened int) dataplane.Outcome {
	o := dataplane.Outcome{Result: dataplane.None}
	if !c.Empty() || opened > 0 {
		o.Result, o.Reason = dataplane.Hot, cmp.Or(c.String(), fmt.Sprintf("%d listeners opened on retry", opened))
	}
	for _, p := range d.unbound {
		if p.Reason != "" {
			o.Rejected = append(o.Rejected, p)
		}
	}
	slices.SortFunc(o.Rejected, lb.Problem.Compare)
	return o
}
