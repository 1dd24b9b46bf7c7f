package proxy

import (
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
)

const (
	// unreachableTimeout is how long a target's TCP handshakes must get no answer before it is disconnected.
	unreachableTimeout = 5 * time.Second
	// disconnectPollInterval is the time between two looks at the failed targets that are still connected.
	// The Checker does not signal that an Unhealthy target has also become unreachable.
	disconnectPollInterval = time.Second

	// A target may be overloaded by the clients of a disconnected target, if it fails more than
	// commonCauseWindow after that target did, and at most overloadWindow after the disconnection.
	commonCauseWindow = 5 * time.Second
	overloadWindow    = time.Minute
	// overloadTimeout is the least time for which such a target keeps its connections.
	overloadTimeout = 5 * time.Minute
)

// disconnectCause says why a target is disconnected. It is the value of a metric's label.
type disconnectCause string

const (
	causeUnreachable disconnectCause = "unreachable"
	causeUnhealthy   disconnectCause = "unhealthy"
)

// disconnector decides which failed targets of control planes lose their open connections. The clients of an
// API server hold one connection, and never reconnect while the server answers their pings.
//
// It uses only this proxy's health checks. A target is disconnected if it has failed for a whole timeout,
// during which another target has stayed healthy:
//
//	The target                             Timeout
//	answers no TCP handshake               unreachableTimeout
//	fails in any other way                 the pool's drain timeout; none if that is 0
//	may be overloaded by another's clients at least overloadTimeout, and half of the targets must be healthy
//
// The last row overrides the others, because a server with a full listen queue also answers no handshake.
//
// Only the loop's goroutine uses a disconnector.
type disconnector struct {
	checker Checker
	log     *slog.Logger
	metrics *Metrics

	tenants map[lb.TenantID]*disconnectingTenant
	// disconnected is the last result of update. The map is never modified.
	disconnected map[lb.PoolTarget]bool
	// due is when to call poll, or zero if only a change of the configuration or of health can end a wait.
	due time.Time
}

// disconnectingTenant holds the pools of the control planes in a Snapshot.
type disconnectingTenant struct {
	snapshot *lb.Snapshot
	pools    map[lb.PoolID]*disconnectingPool
}

// disconnectingPool is a pool and its history, which outlasts changes of its settings and targets.
type disconnectingPool struct {
	*lb.Pool
	// disconnections holds the last disconnection of each target, also for some time after it has left the pool.
	disconnections map[netip.Addr]disconnection
}

// disconnection records when a target became Unhealthy, and when its connections were then reset.
type disconnection struct {
	failed, reset time.Time
}

// healthyPeers describes the Healthy targets of a pool that get new connections.
type healthyPeers struct {
	count int
	// since is when the one that has been Healthy for the longest time became so.
	since time.Time
}

func newDisconnector(checker Checker, log *slog.Logger, metrics *Metrics) *disconnector {
	return &disconnector{checker: checker, log: log, metrics: metrics, tenants: map[lb.TenantID]*disconnectingTenant{}}
}

// poll reports whether the disconnected targets of the applied Config are outdated because time has passed.
func (d *disconnector) poll(applied *lb.Config, now time.Time) bool {
	if d.due.IsZero() || now.Before(d.due) || applied == nil {
		return false
	}
	return !maps.Equal(d.update(applied, applied.Health, now), applied.Disconnected)
}

// update returns the value of Config.Disconnected for config and its health check results.
func (d *disconnector) update(config *lb.Config, results lb.Health, now time.Time) map[lb.PoolTarget]bool {
	d.trackPools(config, now)
	d.due = time.Time{}

	var next map[lb.PoolTarget]bool
	for id, t := range d.tenants {
		for _, p := range t.pools {
			for _, address := range d.updatePool(id, p, t.snapshot.Groups[p.Group], results, now) {
				if next == nil {
					next = map[lb.PoolTarget]bool{}
				}
				next[lb.PoolTarget{Tenant: id, Pool: p.ID, Address: address}] = true
			}
		}
	}
	d.disconnected = next
	return next
}

// trackPools updates d.tenants. It reads only the Snapshots that have changed.
func (d *disconnector) trackPools(config *lb.Config, now time.Time) {
	maps.DeleteFunc(d.tenants, func(id lb.TenantID, _ *disconnectingTenant) bool { return config.Tenants[id] == nil })

	for id, snapshot := range config.Tenants {
		previous := d.tenants[id]
		if previous != nil && previous.snapshot == snapshot {
			continue
		}

		t := &disconnectingTenant{snapshot: snapshot, pools: map[lb.PoolID]*disconnectingPool{}}
		for _, pool := range controlPlanePools(snapshot) {
			group := snapshot.Groups[pool.Group]
			if group == nil {
				continue
			}
			p := &disconnectingPool{Pool: pool, disconnections: map[netip.Addr]disconnection{}}
			if previous != nil && previous.pools[pool.ID] != nil {
				p.inherit(previous.pools[pool.ID], group, now)
			}
			t.pools[pool.ID] = p
		}
		d.tenants[id] = t
	}
}

func controlPlanePools(s *lb.Snapshot) (pools []*lb.Pool) {
	for _, f := range s.Frontends {
		if f.ControlPlane {
			pools = append(pools, s.PoolsOf(f)...)
		}
	}
	return pools
}

// inherit copies the history from an earlier version of the pool. Removing a failed target does not relieve the
// one that its clients moved to, so its entry stays until overloadTimeout has passed for that one.
func (p *disconnectingPool) inherit(previous *disconnectingPool, group *lb.Group, now time.Time) {
	for address, last := range previous.disconnections {
		isInGroup := slices.ContainsFunc(group.Targets, func(t lb.Target) bool { return t.Address == address })
		if isInGroup || now.Sub(last.reset) < overloadWindow+overloadTimeout {
			p.disconnections[address] = last
		}
	}
}

// updatePool returns the addresses of the pool's disconnected targets. It sets d.due if others may follow.
func (d *disconnector) updatePool(tenant lb.TenantID, p *disconnectingPool, group *lb.Group, results lb.Health, now time.Time) (out []netip.Addr) {
	var failed []lb.Target
	serving := 0
	for _, target := range group.Targets {
		if !target.Draining {
			serving++
		}
		if results.Status(p.Check, target.Address) == lb.Unhealthy {
			failed = append(failed, target)
		}
	}
	if len(failed) == 0 {
		return nil
	}
	peers := d.healthyPeers(p.Pool, group, results)
	if peers.count == 0 {
		return nil // The clients have no better server. With FailOpen, the failed ones even get new connections.
	}

	for _, target := range failed {
		if d.disconnected[lb.PoolTarget{Tenant: tenant, Pool: p.ID, Address: target.Address}] {
			out = append(out, target.Address)
			continue
		}
		state, _ := d.checker.Detail(lb.Probe{Check: p.Check, Address: target.Address})
		cause := p.cause(target.Address, state, peers, serving, now)
		if cause == "" {
			d.due = now.Add(disconnectPollInterval)
			continue
		}

		out = append(out, target.Address)
		if target.Draining {
			continue // In every rollout, the host of a draining target is turned off.
		}
		p.disconnections[target.Address] = disconnection{failed: state.Since, reset: now}
		d.metrics.disconnections.WithLabelValues(string(cause)).Inc()
		d.log.Warn("resetting the connections to a failed API server, so that its clients reconnect to a healthy one",
			"tenant", tenant, "pool", p.ID, "target", target.Name, "address", target.Address, "cause", cause, "err", state.Err)
	}
	return out
}

// healthyPeers returns the targets to which the clients of a disconnected target would move. A target
// without a result does not count.
func (d *disconnector) healthyPeers(pool *lb.Pool, group *lb.Group, results lb.Health) (peers healthyPeers) {
	for _, target := range lb.Eligible(group, pool, results) {
		state, _ := d.checker.Detail(lb.Probe{Check: pool.Check, Address: target.Address})
		if state.Status != lb.Healthy || results.Status(pool.Check, target.Address) != lb.Healthy {
			continue
		}
		if peers.count == 0 || state.Since.Before(peers.since) {
			peers.since = state.Since
		}
		peers.count++
	}
	return peers
}

// cause returns why a failed target must be disconnected now, or "" if it keeps its connections. serving is
// the number of the pool's targets that are not draining.
func (p *disconnectingPool) cause(address netip.Addr, state health.Detail, peers healthyPeers, serving int, now time.Time) disconnectCause {
	// After an outage of this proxy's own network, the targets recover one by one. Only a check that
	// failed after a peer's recovery shows a fault of the target.
	if state.Status != lb.Unhealthy || state.Err == nil || !state.Checked.After(peers.since) {
		return ""
	}
	hasLasted := func(failed time.Time, timeout time.Duration) bool {
		return now.Sub(failed) >= timeout && now.Sub(peers.since) >= timeout
	}

	if p.mayBeOverloaded(address, state.Since) && (!hasLasted(state.Since, overloadTimeout) || 2*peers.count < serving) {
		return ""
	}
	if !state.UnreachableSince.IsZero() && hasLasted(state.UnreachableSince, unreachableTimeout) {
		return causeUnreachable
	}
	if p.DrainTimeout > 0 && hasLasted(state.Since, p.DrainTimeout) {
		return causeUnhealthy
	}
	return ""
}

// mayBeOverloaded reports whether a target became Unhealthy just as the clients of another failed target were
// moving to it. Disconnecting it too would pass the load on to the next target.
func (p *disconnectingPool) mayBeOverloaded(address netip.Addr, failed time.Time) bool {
	for other, last := range p.disconnections {
		if other != address && failed.After(last.failed.Add(commonCauseWindow)) && failed.Before(last.reset.Add(overloadWindow)) {
			return true
		}
	}
	return false
}
