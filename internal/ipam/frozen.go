package ipam

import (
	"slices"

	"fairlead.dev/fairlead/internal/diag"
)

// SetFrozen replaces the set of frozen pools, each with the problem to report. Decide neither
// allocates nor releases addresses or ports in a frozen pool.
func (l *Ledger) SetFrozen(pools map[string]diag.Problem) { l.frozen = pools }

// PoolsServedBy returns the address pools that have entries served by the proxy pool.
func (l *Ledger) PoolsServedBy(proxyPool string) []string {
	var out []string
	for name, p := range l.pools {
		if p.servedBy[proxyPool] > 0 {
			out = append(out, name)
		}
	}
	return out
}

// RestoringPools returns the names of the pools that are being restored.
func (l *Ledger) Restoring() []string {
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
func (l *Ledger) PoolOf(w What) (string, bool) {
	if w.Hosts == "" {
		p, _, _ := l.poolAt(w.Address)
		if p == nil {
			return "", false
		}
		return p.Name, true
	}
	var with, any []string
	for name, p := range l.pools {
		if p.Hosts != w.Hosts {
			continue
		}
		if any = append(any, name); p.HostPorts.Contains(w.Port.Number) {
			with = append(with, name)
		}
	}
	if len(with) > 0 {
		return slices.Min(with), true
	}
	if len(any) > 0 {
		return slices.Min(any), true
	}
	return "", false
}

// IgnoresUnreachable reports whether the pool assumes that unreachable proxies have stopped
// serving.
func (l *Ledger) IgnoresSilent(pool string) bool {
	p := l.pools[pool]
	return p != nil && p.IgnoreSilent
}

// Claim is a proxy's report that it serves an address for a LoadBalancer although the Address
// objects do not record this. Proxies report claims after a hub restore or replacement.
type Claim struct {
	Proxy, ProxyPool string
	What             What
	Holder           Holder
}

// checkFrozen returns a problem if the pool is frozen.
func (l *Ledger) checkFrozen(pool string) *diag.Problem {
	if f, frozen := l.frozen[pool]; frozen {
		return new(f)
	}
	return nil
}

// releasable returns surplus, or nil if the LoadBalancer has an entry in a pool that is frozen or
// being restored. In that case the surplus entries may be the ones that carry traffic.
func (c *chooser) given(surplus []Entry) []Entry {
	for _, e := range c.allGranted {
		if p := c.pools[e.Pool]; c.checkFrozen(e.Pool) != nil || p != nil && p.Restoring {
			return nil
		}
	}
	return surplus
}
