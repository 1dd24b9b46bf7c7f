package layer7

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// countInterval is the time between counts of the connections that are draining.
	countInterval = 500 * time.Millisecond
	// listenerDrainTimeout is how long the connections of a removed listener stay open.
	listenerDrainTimeout = 5 * time.Minute
)

// drain is a socket address whose connections must end.
type drain struct {
	// at is the local address of a removed listener, or the remote address of a draining target.
	at netip.AddrPort
	// If isTarget is true, tenant and target are set. Otherwise, frontend is.
	isTarget bool
	frontend lb.FrontendID
	tenant   lb.TenantID
	target   lb.TargetKey
}

// trackDrains records the removed listeners and the draining targets, once the Server has confirmed c. Each gets a
// deadline when it first appears, and count then follows its connections until they end.
func (d *Dataplane) trackDrains(in *lb.Config, c *Config) {
	d.mu.Lock()
	defer d.mu.Unlock()

	timeouts := drainingTargets(in, c)
	for x := range d.drains {
		if !x.isTarget && !slices.Contains(d.listeners, x.at) {
			timeouts[x] = listenerDrainTimeout
		}
	}

	current := make(map[lb.FrontendID]netip.AddrPort, len(c.Listeners))
	for _, l := range c.Listeners {
		current[l.ID] = l.Bind
	}
	for id, at := range d.opened {
		if _, ok := current[id]; !ok && !slices.Contains(d.listeners, at) {
			timeouts[drain{at: at, frontend: id}] = listenerDrainTimeout
		}
	}
	d.opened = current

	deadlines := make(map[drain]time.Time, len(timeouts))
	for x, timeout := range timeouts {
		deadline, started := d.drains[x]
		if !started && timeout > 0 {
			deadline = time.Now().Add(timeout)
		}
		deadlines[x] = deadline
	}
	d.drains = deadlines
}

// drainingTargets returns the drain timeout of each draining target of c's backends. trackDrains turns these
// into the deadlines by which the connections to those targets must end.
func drainingTargets(in *lb.Config, c *Config) map[drain]time.Duration {
	timeouts := map[drain]time.Duration{}
	for id := range c.Backends {
		tenant := in.Tenants[id.Tenant]
		pool := tenant.Pools[c.UsersOf(id)[0].Pool]
		for _, target := range tenant.Groups[pool.Group].Targets {
			if !target.Draining {
				continue
			}
			timeout := target.DrainTimeout
			if timeout == lb.DrainUnset {
				timeout = pool.DrainTimeout
			}
			at := netip.AddrPortFrom(target.Address, pool.Port)
			timeouts[drain{at: at, isTarget: true, tenant: id.Tenant, target: target.Key()}] = timeout
		}
	}
	return timeouts
}

// count counts the connections of removed listeners and draining targets, and publishes the result for Observe. It
// also resets the connections of a listener whose drain has timed out, and removes unused addresses from the host. It
// reads the kernel's socket table, so it works for every Server.
func (d *Dataplane) count() {
	d.mu.Lock()
	defer d.mu.Unlock()

	open, err := d.countDrains()
	if err != nil {
		d.o.Logger.Warn("failed to count HTTP connections", "err", err)
		for x := range d.drains {
			open[x] = 1 // Never report a drain as complete without proof.
		}
	}

	for x := range d.drains {
		if !x.isTarget && open[x] == 0 {
			delete(d.drains, x)
			d.synced = false
		}
	}
	if !d.synced && d.wanted != nil {
		if err := d.syncAddresses(); err != nil {
			d.o.Logger.Debug("failed to update the host's addresses", "err", err)
		}
	}

	o := observationOf(open)
	if !maps.Equal(o.Closing, d.observation.Closing) || !maps.EqualFunc(o.Draining, d.observation.Draining, maps.Equal) {
		d.observation = o
		wake.Signal(d.changed)
	}
}

// observationOf converts the connection count of each drain to the result of Observe, which tells the proxy which
// removed frontends and draining targets are still in use.
func observationOf(open map[drain]int64) dataplane.Observation {
	o := dataplane.Observation{Draining: map[lb.TenantID]map[lb.TargetKey]int64{}, Closing: map[lb.FrontendID]int64{}}
	for x, n := range open {
		if !x.isTarget {
			o.Closing[x.frontend] += n
			continue
		}
		if o.Draining[x.tenant] == nil {
			o.Draining[x.tenant] = map[lb.TargetKey]int64{}
		}
		o.Draining[x.tenant][x.target] += n
	}
	return o
}

// countDrains counts the connections of each drain that has any. When the time is up, it resets those
// of a listener. Those to a target may belong to another program, so it only stops counting them.
func (d *Dataplane) countDrains() (map[drain]int64, error) {
	open := map[drain]int64{}
	if len(d.drains) == 0 {
		return open, nil
	}
	byAddress := map[netip.AddrPort][]drain{}
	for x := range d.drains {
		byAddress[x.at] = append(byAddress[x.at], x)
	}

	err := eachConnection(func(local, remote netip.AddrPort) (cut bool) {
		for _, x := range byAddress[local] {
			if !x.isTarget {
				open[x]++
				cut = cut || wake.Due(d.drains[x])
			}
		}
		for _, x := range byAddress[remote] {
			if x.isTarget && !wake.Due(d.drains[x]) {
				open[x]++
			}
		}
		return cut
	})
	return open, err
}
