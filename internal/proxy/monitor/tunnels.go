package monitor

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/model/verdict"
)

// entryTurn is how long a proxy leaves an entry address to its peers while no connector answers. It covers
// the connectors' attempts on their other endpoints.
const entryTurn = 20 * time.Second

// tunnels holds the state of the tunnels to tenants. Monitor.mu guards it.
//
// Connectors that cannot reach the proxies' hosts send all tunnels to one entry address. If the path to its owner
// breaks, every proxy loses its tunnels, and no peer looks better. The owner therefore counts a fault while
// no connector of any tenant answers it, and the proxies take turns until one does. The address carries nothing
// in that state, so a tenant cannot use this to disturb another.
type tunnels struct {
	// connecting is the argument of SetConnecting, and reachable that of SetTunnels.
	connecting []lb.TenantID
	reachable  map[lb.TenantID]bool
	// limited is the argument of SetConnectorLimits.
	limited map[netip.AddrPort]bool
	// silentEntries holds the entry addresses on which no connector answered, and when this proxy last had each.
	silentEntries map[netip.Addr]time.Time
}

func (t *tunnels) isDown(id lb.TenantID) bool {
	answers, known := t.reachable[id]
	return known && !answers
}

func (t *tunnels) allDown() bool {
	return len(t.reachable) > 0 && !slices.Contains(slices.Collect(maps.Values(t.reachable)), true)
}

// SetConnecting names the tenants whose tunnels have not connected since the proxy started. Their addresses
// count as unchecked, so the proxy leaves them with its peers. That moves no address of a running proxy.
func (m *Monitor) SetConnecting(tenants []lb.TenantID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outdated = m.outdated || !slices.Equal(tenants, m.tunnels.connecting)
	m.tunnels.connecting = tenants
}

// SetTunnels records whether a connector of each tenant answers this proxy. The pings find a broken path
// long before the health checks do. The caller must not modify the map afterwards.
func (m *Monitor) SetTunnels(reachable map[lb.TenantID]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	previous := m.tunnels
	m.tunnels.reachable = reachable

	for id, t := range m.tenants {
		if previous.isDown(id) != m.tunnels.isDown(id) {
			t.findings = nil
			m.outdated = true
		}
	}
}

// SetConnectorLimits names a target of each Service that has recently lost connections to a full connector.
// The aliases have their IPv4 form. The caller must not modify the map afterwards.
func (m *Monitor) SetConnectorLimits(targets map[netip.AddrPort]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tunnels.limited = targets
}

// connectorFailure returns a failure if a full connector refuses or closes the connections of a pool.
func (d *diagnosis) connectorFailure(ref dataplane.PoolRef) failure {
	s := d.pools[ref]
	if len(d.connectorLimited) == 0 || s == nil || !s.isTunneled() {
		return failure{}
	}
	for _, target := range s.group.Targets {
		if d.connectorLimited[netip.AddrPortFrom(tunneladdr.IPv4(target.Address), s.Port)] {
			return failuref(clusterv1.ReasonConnectionLimitReached,
				"loses connections to target port %d, because a connector of this cluster is full and they hold the largest part of it; "+
					"the connectors' memory limit sets their capacity", s.Port)
		}
	}
	return failure{}
}

// watchEntries detects that this proxy announces an entry address, at which connectors open their tunnels,
// while no connector of any tenant answers. The path to this proxy may be broken, so the address is recorded
// in tunnels.silentEntries, where it counts as a fault and moves to a peer. It stays there for entryTurn
// after the move.
func (m *Monitor) watchEntries() {
	m.mu.Lock()
	var suspects []netip.Addr
	if m.tunnels.allDown() {
		for _, t := range m.tenants {
			suspects = append(suspects, t.entries...)
		}
	}
	previous := m.tunnels.silentEntries
	m.mu.Unlock()

	silent := map[netip.Addr]time.Time{}
	for _, a := range suspects {
		if m.peers.Announces(a) { // The announcer calls the Monitor, so m.mu must be free.
			silent[a] = time.Now()
		} else if time.Since(previous[a]) < entryTurn {
			silent[a] = previous[a]
		}
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.tunnels.silentEntries = silent
	m.outdated = m.outdated || !maps.EqualFunc(previous, silent, func(_, _ time.Time) bool { return true })
}

// addTunnels adds the state of the tunnels to the verdict. The addresses of a tenant whose tunnel has not
// connected since the start count as unchecked, so that the peers keep them. An entry address, at which
// connectors reach the proxies, gets a fault if no connector answers while this proxy has it.
func (all findings) addTunnels() {
	for _, id := range all.tunnels.connecting {
		if t := all.tenants[id]; t != nil {
			for a := range t.backends {
				all.add(a, unchecked(sharedMargin))
			}
		}
	}

	for _, t := range all.tenants {
		for _, a := range t.entries {
			var f verdict.Finding
			if _, isSilent := all.tunnels.silentEntries[a]; isSilent {
				f = fault("no connector answers while it has this entry address; check the routes and firewalls between it and the clusters")
			}
			f.NeedsTraffic = true
			all.add(a, f)
		}
	}
}
