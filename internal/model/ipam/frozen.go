package ipam

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// SetFrozen pauses allocation and release in the given pools, for example after a hub restore, and
// resumes them in all others. Each map value explains the pause to users.
func (l *Allocations) SetFrozen(pools map[string]diagnostic.Problem) { l.frozen = pools }

// PoolsServedBy returns the names of the AddressPools that have at least one allocated address
// served by the proxies in proxyPool.
func (l *Allocations) PoolsServedBy(proxyPool string) []string {
	var out []string
	for name, p := range l.pools {
		if p.servedBy[proxyPool] > 0 {
			out = append(out, name)
		}
	}
	return out
}

// RestoringPools returns the names of the AddressPools that have spec.restoring set.
func (l *Allocations) RestoringPools() []string {
	var out []string
	for name, p := range l.pools {
		if p.Restoring {
			out = append(out, name)
		}
	}
	return out
}

// PoolOf returns the name of the AddressPool whose ranges contain w, so that an Address can be rebuilt from
// the proxies' reports after a hub restore. If w is a port on the proxy hosts' own addresses, several pools
// can match. PoolOf then prefers those whose port range contains the port, and returns the first by name.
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
		candidates = append(candidates, name)
		if p.HostPorts.Contains(w.Port.Number) {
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

// checkFrozen returns a problem if allocation and release are paused in the pool.
func (l *Allocations) checkFrozen(pool string) *diagnostic.Problem {
	if f, frozen := l.frozen[pool]; frozen {
		return new(f)
	}
	return nil
}

// releasable returns the addresses in surplus, which a LoadBalancer no longer needs, that may be
// released now. It returns none while the hub may be recovering from a restore, because an address
// that looks unneeded may still carry traffic.
func (c *chooser) releasable(surplus []Entry) []Entry {
	for _, e := range c.allAllocated {
		if p := c.pools[e.Pool]; c.checkFrozen(e.Pool) != nil || p != nil && p.Restoring {
			return nil
		}
	}
	return surplus
}
