package ipam

import (
	"slices"

	"fairlead.dev/fairlead/internal/diag"
)

// SetFrozen replaces the set of frozen pools, each with the problem to report. Decide neither
// allocates nor releases addresses or ports in a frozen pool.
func (l *Allocations) SetFrozen(pools map[string]diag.Problem) { l.frozen = pools }

// PoolsServedBy returns the address pools that have entries served by the proxy pool.
func (l *Allocations) PoolsServedBy(proxyPool string) []string {
	var out []string
	for name, p := range l.pools {
		if p.servedBy[proxyPool] > 0 {
			out = append(out, name)
		}
	}
	return out
}

// RestoringPools returns the names of the pools that are being restored.
func (l *Allocations) RestoringPools() []string {
	var out []string
	for name, p := range l.pools {
		if p.Restoring {
			out = append(out, name)
		}
	}
	return out
}

// PoolOf returns the name of the pool whose ranges contain w. For a host port, it returns the
// alphabetically first pool for those hosts, preferring pools whose port range contains the port.
func (l *Allocations) PoolOf(w Key) (string, bool) {
	if w.Hosts == "" {
		p, _, _ := l.poolAt(w.Address)
		if p == nil {
			return "", false
		}
		return p.Name, true
	}
	var withPort, candidates []string
	for name, p := range l.pools {
		if p.Hosts != w.Hosts {
			continue
		}
		if candidates = append(candidates, name); p.HostPorts.Contains(w.Port.Number) {
			withPort = append(withPort, name)
		}
	}
	if len(withPort) > 0 {
		return slices.Min(withPort), true
	}
	if len(candidates) > 0 {
		return slices.Min(candidates), true
	}
	return "", false
}

// IgnoresUnreachable reports whether the pool assumes that unreachable proxies have stopped
// serving.
func (l *Allocations) IgnoresUnreachable(pool string) bool {
	p := l.pools[pool]
	return p != nil && p.IgnoreUnreachable
}

// Claim is a proxy's report that it serves an address for a LoadBalancer although the Address
// objects do not record this. Proxies report claims after a hub restore or replacement.
type Claim struct {
	Proxy, ProxyPool string
	Key              Key
	Holder           Holder
}

// checkFrozen returns a problem if the pool is frozen.
func (l *Allocations) checkFrozen(pool string) *diag.Problem {
	if f, frozen := l.frozen[pool]; frozen {
		return new(f)
	}
	return nil
}

// releasable returns surplus, or nil if the LoadBalancer has an entry in a pool that is frozen or
// being restored. In that case the surplus entries may be the ones that carry traffic.
func (c *chooser) releasable(surplus []Entry) []Entry {
	for _, e := range c.allAllocated {
		if p := c.pools[e.Pool]; c.checkFrozen(e.Pool) != nil || p != nil && p.Restoring {
			return nil
		}
	}
	return surplus
}
