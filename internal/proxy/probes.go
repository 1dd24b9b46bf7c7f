package proxy

import (
	"maps"

	"fairlead.dev/fairlead/internal/model/lb"
)

// probeTracker computes the probes that a Config needs. A probe is one health check of one target
// address; see probesOf. The result is cached for each tenant until the tenant's
// configuration changes.
type probeTracker struct {
	tenants map[lb.TenantID]tenantProbes
}

type tenantProbes struct {
	snapshot *lb.Snapshot
	probes   map[lb.Probe]struct{}
}

// update returns the probes by tenant and the number of distinct probes. If nothing changed since
// the last call, it returns zero values.
func (p *probeTracker) update(config *lb.Config) (all map[lb.TenantID]map[lb.Probe]struct{}, distinct int, changed bool) {
	if p.tenants == nil {
		p.tenants, changed = map[lb.TenantID]tenantProbes{}, true
	}
	for id := range p.tenants {
		if config.Tenants[id] == nil {
			delete(p.tenants, id)
			changed = true
		}
	}
	for id, t := range config.Tenants {
		old, ok := p.tenants[id]
		if ok && old.snapshot == t {
			continue
		}
		now := tenantProbes{t, probesOf(t)}
		changed = changed || !ok || old.snapshot.Limits != t.Limits || !maps.Equal(old.probes, now.probes)
		p.tenants[id] = now
	}
	if !changed {
		return nil, 0, false
	}
	all = make(map[lb.TenantID]map[lb.Probe]struct{}, len(p.tenants))
	seen := map[lb.Probe]struct{}{}
	for id, t := range p.tenants {
		all[id] = t.probes
		maps.Copy(seen, t.probes)
	}
	return all, len(seen), true
}

func checkRateLimits(config *lb.Config) map[lb.TenantID]int {
	out := map[lb.TenantID]int{}
	for id, t := range config.Tenants {
		out[id] = t.Limits.HealthChecksPerSecond
	}
	return out
}

type groupCheck struct {
	group lb.GroupID
	check lb.Check
}

// probesOf returns the health checks that the proxy must run for a tenant, as distinct pairs of a check and a
// target address. Draining targets are checked only for control planes, whose disconnector needs the results.
func probesOf(t *lb.Snapshot) map[lb.Probe]struct{} {
	out := map[lb.Probe]struct{}{}
	done := make(map[groupCheck]bool)
	for _, pool := range t.Pools {
		g := t.Groups[pool.Group]
		gc := groupCheck{pool.Group, pool.Check}
		if g == nil || done[gc] || !isCheckEnabled(pool.Check) {
			continue
		}
		done[gc] = true
		for i := range g.Targets {
			if m := &g.Targets[i]; !m.Draining {
				out[lb.Probe{Check: pool.Check, Address: m.Address}] = struct{}{}
			}
		}
	}

	for _, pool := range controlPlanePools(t) {
		if g := t.Groups[pool.Group]; g != nil && isCheckEnabled(pool.Check) {
			for _, target := range g.Targets {
				out[lb.Probe{Check: pool.Check, Address: target.Address}] = struct{}{}
			}
		}
	}
	return out
}
