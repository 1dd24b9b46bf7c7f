package monitor

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// There is one sample per pathInterval.
const (
	// Failures are sustained if they span minSpan samples, and no part of the window is healthy. Those of a
	// rollout or a failover end sooner. A part may be empty, because a large Envoy is read less often.
	minSpan                    = 8
	windowSamples, partSamples = 16, 4
	minFailures                = 5
	// A warning starts and ends at these percentages of failed connections.
	warnPercent, clearPercent = 15, 5
	// recentSamples is how long no connection must complete before tests start.
	recentSamples = 3
)

type counts struct{ completed, failed uint64 }

func (c counts) failsAtLeast(percent uint64) bool {
	return c.failed > 0 && 100*c.failed >= percent*(c.completed+c.failed)
}

func sum(samples []counts) (total counts) {
	for _, s := range samples {
		total.completed += s.completed
		total.failed += s.failed
	}
	return total
}

// trend is what the connections of a port or pool show.
type trend struct {
	// failing is true while a sustained share fails. client and target are an example from when that began,
	// so that the message stays the same.
	failing bool
	client  netip.Addr
	target  netip.AddrPort
	// recent covers the last recentSamples.
	recent counts
	// fellSilent is true if steady connections have just stopped. They may be lost before they are counted.
	fellSilent bool
	// tenant had the port during these connections. It is empty for a pool.
	tenant lb.TenantID
}

func (v trend) allFail() bool { return v.recent.failsAtLeast(100) }

// warning returns the ConnectionsFailing warning, if the trend is failing. connections is a phrase such as
// "the connections to port 80".
func (v trend) warning(connections string) failure {
	if !v.failing {
		return failure{}
	}

	var example string
	if v.client.IsValid() {
		example += " from " + v.client.String()
	}
	if v.target.IsValid() {
		example += " to " + v.target.String()
	}
	if example != "" {
		example = ", for example" + example
	}
	return failuref(clusterv1.ReasonConnectionsFailing, "sees many of %s fail%s", connections, example)
}

// history holds the recent connections of a port or pool.
type history struct {
	trend
	totals dataplane.Outcomes
	// window has the newest sample first.
	window [windowSamples]counts
}

// evaluate adds one sample to h: the connections since the last reading of the running totals. It starts a
// warning if a sustained share of warnPercent fails, and ends it below clearPercent.
func evaluate(h history, totals dataplane.Outcomes) history {
	if totals.Completed < h.totals.Completed || totals.Failed < h.totals.Failed {
		h.totals = dataplane.Outcomes{} // The counters have restarted.
	}
	copy(h.window[1:], h.window[:])
	h.window[0] = counts{completed: totals.Completed - h.totals.Completed, failed: totals.Failed - h.totals.Failed}
	h.totals = totals

	all := sum(h.window[:])
	switch {
	case !all.failsAtLeast(clearPercent):
		h.trend = trend{}
	case !h.failing && all.failed >= minFailures && all.failsAtLeast(warnPercent) && isSustained(h.window[:]):
		h.trend = trend{failing: true, client: totals.Client, target: totals.Target}
	}
	h.recent = sum(h.window[:recentSamples])
	h.fellSilent = h.recent == (counts{}) && isSteady(h.window[recentSamples:][:minSpan])
	return h
}

// isSteady reports whether about one connection per sample has completed, or more.
func isSteady(window []counts) bool {
	for part := range slices.Chunk(window, partSamples) {
		if sum(part).completed < partSamples {
			return false
		}
	}
	return true
}

// isSustained reports whether the failures in window are more than a brief burst: they span at least minSpan
// samples, and every part of the window that has connections also has clearPercent of failures.
func isSustained(window []counts) bool {
	for part := range slices.Chunk(window, partSamples) {
		if c := sum(part); c.completed > 0 && !c.failsAtLeast(clearPercent) {
			return false
		}
	}

	hasFailures := func(c counts) bool { return c.failed > 0 }
	newest := slices.IndexFunc(window, hasFailures)
	return slices.ContainsFunc(window[min(newest+minSpan, len(window)):], hasFailures)
}

// counter follows the running totals of one data plane.
type counter[K comparable] struct {
	read      func() (map[K]dataplane.Outcomes, error)
	histories map[K]history
}

// sample reads a data plane's running totals of completed and failed connections, and records in trends which
// ports or pools keep failing. Those get warnings and tests. A failed read counts as no connections.
func (c *counter[K]) sample(trends map[K]trend) error {
	totals, err := c.read()
	for key, h := range c.histories {
		if _, found := totals[key]; found {
			continue
		}
		c.histories[key] = evaluate(h, h.totals)
		if err == nil && sum(h.window[:]) == (counts{}) {
			delete(c.histories, key)
		}
	}
	for key, outcomes := range totals {
		c.histories[key] = evaluate(c.histories[key], outcomes)
	}

	for key, h := range c.histories {
		if !trends[key].failing {
			trends[key] = cmp.Or(h.trend, trends[key])
		}
	}
	maps.DeleteFunc(trends, func(_ K, v trend) bool { return v == trend{} })
	return err
}

type counters struct {
	handshakes []counter[lb.Socket]
	dials      []counter[dataplane.PoolRef]
}

// newCounters returns a counter for each kind of connection statistics that the data planes offer: clients'
// handshakes by port, and connections to targets by pool. The Monitor reads them to notice failures in real
// traffic. They are not Prometheus metrics.
func newCounters(dataplanes ...Evidence) (c counters) {
	for _, d := range dataplanes {
		if d.Handshakes != nil {
			c.handshakes = append(c.handshakes, counter[lb.Socket]{read: d.Handshakes.Handshakes, histories: map[lb.Socket]history{}})
		}
		if d.Dials != nil {
			c.dials = append(c.dials, counter[dataplane.PoolRef]{read: d.Dials.Dials, histories: map[dataplane.PoolRef]history{}})
		}
	}
	return c
}

// forget discards the connections of a port, so that its next tenant does not see their addresses.
func (c counters) forget(socket lb.Socket) {
	for _, source := range c.handshakes {
		if h, found := source.histories[socket]; found {
			source.histories[socket] = history{totals: h.totals}
		}
	}
}

// traffic is an immutable evaluation of the ports and pools that recently had connections.
type traffic struct {
	ports map[lb.Socket]trend
	pools map[dataplane.PoolRef]trend
	// failing counts those with a warning.
	failing map[lb.TenantID]int
}

// readTraffic samples the outcomes of clients' connections, and replaces m.traffic. If all connections to a
// pool have just begun to fail, it schedules a test of that pool.
func (m *Monitor) readTraffic(c counters) {
	next := traffic{ports: map[lb.Socket]trend{}, pools: map[dataplane.PoolRef]trend{}, failing: map[lb.TenantID]int{}}
	var err error
	for _, source := range c.handshakes {
		err = errors.Join(err, source.sample(next.ports))
	}
	for _, source := range c.dials {
		err = errors.Join(err, source.sample(next.pools))
	}
	if err != nil {
		m.options.Logger.Debug("failed to read the outcomes of connections", "err", err)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	for socket, v := range next.ports {
		p := cmp.Or(m.ports[socket], m.externalPorts[socket])
		previous, known := m.traffic.ports[socket]
		if p == nil || (known && previous.tenant != p.tenant) {
			c.forget(socket)
			delete(next.ports, socket)
			continue
		}

		v.tenant = p.tenant
		next.ports[socket] = v
		if v.failing {
			next.failing[p.tenant]++
		}
	}
	for ref, v := range next.pools {
		if v.failing {
			next.failing[ref.Tenant]++
		}
		if v.allFail() && !m.traffic.pools[ref].allFail() {
			m.suspect(ref)
		}
	}
	m.metrics.setFailing(m.traffic.failing, next.failing)
	m.traffic = next
	m.trackSilence(time.Now())
}
