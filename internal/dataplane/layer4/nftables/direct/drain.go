package direct

import (
	"maps"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// requiredEmptyScans is the number of consecutive scans that must find no flow before a drain is complete.
const requiredEmptyScans = 2

// drain tracks the flows of a draining or removed target, or of a removed frontend.
type drain struct {
	// target is the zero value for a frontend, and for a target that only a previous configuration had.
	target lb.TargetKey
	since  time.Time
	// timeout is lb.DrainUnset if the load balancer's timeout applies. Zero means no limit.
	timeout time.Duration
	// removed is true if the target has left its group.
	removed bool

	// open is the number of flows in the last scan.
	open       int64
	emptyScans int
}

// hasExpired reports whether the flows of a load balancer with the given drain timeout must end.
func (d *drain) hasExpired(loadBalancerTimeout time.Duration, now time.Time) bool {
	timeout := d.timeout
	if timeout == lb.DrainUnset {
		timeout = loadBalancerTimeout
	}
	return timeout > 0 && now.Sub(d.since) >= timeout
}

// record stores the number of open flows that a scan found. began is when the scan started.
func (d *drain) record(open int64, began time.Time) {
	d.open = open
	switch {
	case open > 0:
		d.emptyScans = 0
	case began.Sub(d.since) >= settleDelay: // Until then, a handshake can still complete.
		d.emptyScans++
	}
}

func (d *drain) isEmpty() bool { return d.emptyScans >= requiredEmptyScans }

// updateDrains starts and cancels drains after the group's targets have changed from previous. Each target
// that is draining or has been removed gets a record, in which scans count its open flows and against which
// they check the drain timeout. A running drain keeps its start time, and ends if the address serves again.
func (g *group) updateDrains(previous []lb.Target, now time.Time) {
	start := func(t lb.Target) *drain {
		d := g.drains[t.Address]
		if d == nil {
			d = &drain{since: now}
			g.drains[t.Address] = d
		}
		d.target = t.Key()
		d.timeout = lb.DrainUnset
		if t.Draining {
			d.timeout = t.DrainTimeout
		}
		return d
	}

	for _, t := range previous {
		if !g.serving[t.Address] {
			start(t).removed = true
		}
	}
	for _, t := range g.Targets {
		if g.serving[t.Address] {
			delete(g.drains, t.Address)
		} else {
			start(t).removed = false
		}
	}
}

// drainOf returns the drain of an address that is not a serving target of the group. A cached flow can lead
// to a target that this process never saw, for example after a restart. drainOf then starts a drain for it.
func (g *group) drainOf(address netip.Addr, now time.Time) *drain {
	d := g.drains[address]
	if d == nil {
		d = &drain{since: now, timeout: lb.DrainUnset, removed: true}
		g.drains[address] = d
	}
	return d
}

// hasExpired reports whether a drain has timed out for all load balancers of the group.
func (g *group) hasExpired(d *drain, now time.Time) bool {
	for p := range g.profiles {
		if !d.hasExpired(p.key.drainTimeout, now) {
			return false
		}
	}
	return true
}

// openFlows returns the number of flows to report for a target's drain, where 0 means that the drain is
// complete. The cache can lack flows after a restart, an overflow or the loss of a peer. The result is then
// at least 1, so that a target is not reported as drained while it may still have clients.
func (c *cache) openFlows(g *group, d *drain, now time.Time) int64 {
	mayMissFlows := now.Before(c.completeAt) && !g.hasExpired(d, now)
	if mayMissFlows || !d.isEmpty() {
		return max(d.open, 1)
	}
	return 0
}

// RestrictDraining applies new source ranges to frontends that have moved to another data plane, but still
// have flows here. successors holds their current settings. The next scan ends the flows of excluded clients.
// Without it, a client that has lost access would keep the connections that it opened before the move.
func (f *Forwarder) RestrictDraining(successors map[lb.FrontendID]*lb.Frontend) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, successor := range successors {
		if front := f.model.frontends[id.Socket()]; front != nil && front.closed != nil && front.ID == id {
			front.Frontend = successor
			front.profile.cache.scanBy(time.Now())
		}
	}
}

// distrustCaches records that the caches may lack open flows, for example after a restart or the loss of
// another proxy. Each such flow sends a packet or times out within tcpTimeout. Until then, openFlows reports
// a target as drained only after its drain timeout.
func (m *model) distrustCaches(now time.Time) {
	for _, c := range m.caches {
		c.completeAt = now.Add(tcpTimeout)
	}
}

func (c *cache) hasDrains() bool {
	for _, g := range c.groups {
		if len(g.drains) > 0 {
			return true
		}
	}
	return len(c.closed) > 0
}

// publish computes the result of Observe: the open flows of each draining target and removed frontend. It
// signals Options.Changed if the result has changed.
func (f *Forwarder) publish(now time.Time) {
	next := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for c := range f.model.draining {
		if !c.hasDrains() {
			delete(f.model.draining, c)
		}
		for front := range c.closed {
			next.Closing[front.ID] = max(front.closed.open, 1)
		}
		for _, g := range c.groups {
			for _, d := range g.drains {
				open := c.openFlows(g, d, now)
				if open == 0 || d.target.UID == "" {
					continue
				}
				if next.Draining[c.tenant] == nil {
					next.Draining[c.tenant] = map[lb.TargetKey]int64{}
				}
				next.Draining[c.tenant][d.target] += open
			}
		}
	}

	previous := f.observation.Load()
	if maps.Equal(previous.Closing, next.Closing) && maps.EqualFunc(previous.Draining, next.Draining, maps.Equal) {
		return
	}
	f.observation.Store(&next)
	wake.Signal(f.changed)
}
