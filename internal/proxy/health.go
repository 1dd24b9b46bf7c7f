package proxy

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/util/sets"
)

// presumedUnhealthy returns the targets in the next configuration that count as unhealthy until
// their first health check result:
//
//   - If a pool's health check changes, unhealthy targets stay unhealthy. If one check replaces
//     several, a target stays unhealthy only if it failed all of them, because one closed port does
//     not mean that a node is down.
//   - A new target starts unhealthy if its pool has another healthy target, because a host may have
//     an address long before it serves. So does a target that returns from a drain.
func presumedUnhealthy(running, next *lb.Config) lb.Health {
	if running == nil {
		return nil
	}
	unhealthy := map[lb.Probe]bool{}
	for id, t := range next.Tenants {
		previous := running.Tenants[id]
		if previous == nil || previous == t {
			continue
		}
		for name, pool := range t.Pools {
			before, g := previous.Pools[name], t.Groups[pool.Group]
			if before == nil || !isCheckEnabled(pool.Check) || !isCheckEnabled(before.Check) || g == nil {
				continue
			}
			if before.Check == pool.Check {
				forEachNewTarget(previous.Groups[before.Group], g, running.Health[pool.Check], func(a netip.Addr) { unhealthy[lb.Probe{Check: pool.Check, Address: a}] = true })
				continue
			}
			for i := range g.Targets {
				p := lb.Probe{Check: pool.Check, Address: g.Targets[i].Address}
				all, several := unhealthy[p]
				unhealthy[p] = (all || !several) && running.Health.Status(before.Check, p.Address) == lb.Unhealthy
			}
		}
	}
	maps.DeleteFunc(unhealthy, func(_ lb.Probe, ok bool) bool { return !ok })
	out := lb.Health{}
	for p := range unhealthy {
		out.SetUnhealthy(p)
	}
	return out
}

// forEachNewTarget calls yield for each target that serves in next but was absent or draining in
// previous. Such a target was not being checked, so its entry in found may be outdated.
// forEachNewTarget does nothing unless an existing target is healthy.
func forEachNewTarget(previous, next *lb.Group, found lb.HealthStatuses, yield func(netip.Addr)) {
	if previous == nil || previous == next {
		return
	}
	existing := map[netip.Addr]bool{}
	for i := range previous.Targets {
		if m := &previous.Targets[i]; !m.Draining {
			existing[m.Address] = true
		}
	}
	stays := func(m lb.Target) bool { return !m.Draining && existing[m.Address] && found[m.Address] == lb.Healthy }
	if !slices.ContainsFunc(next.Targets, stays) {
		return
	}
	for i := range next.Targets {
		if m := &next.Targets[i]; !m.Draining && !existing[m.Address] {
			yield(m.Address)
		}
	}
}

func isCheckEnabled(c lb.Check) bool { return c.Kind != lb.CheckNone && c.Kind != "" }

func (l *loop) presumeHealth(next *lb.Config) {
	for check, entries := range presumedUnhealthy(l.applied, next) {
		for a := range entries {
			if l.presumedHealth == nil {
				l.presumedHealth = lb.Health{}
			}
			l.presumedHealth.SetUnhealthy(lb.Probe{Check: check, Address: a})
		}
	}
}

func (l *loop) prunePresumedHealth(wanted map[lb.TenantID]map[lb.Probe]struct{}) {
	for check, entries := range l.presumedHealth {
		for a := range entries {
			ok := false
			for _, probes := range wanted {
				_, ok = probes[lb.Probe{Check: check, Address: a}]
				if ok {
					break
				}
			}
			if !ok {
				delete(entries, a)
			}
		}
	}
}

// inheritedHealthTTL is how long after a restart the proxy uses the previous process's results for
// health checks that have not run yet.
const inheritedHealthTTL = 30 * time.Second

// currentHealth returns the health check results. A target that has not been checked yet is
// unhealthy if presumedUnhealthy listed it. Otherwise it keeps its result from before the proxy
// restarted, if any.
func (l *loop) currentHealth() lb.Health {
	if time.Now().After(l.inheritedUntil) {
		l.inheritedHealth = nil
	}
	h := l.o.Checker.Statuses()
	h, l.presumedHealth = overlay(h, l.presumedHealth)
	h, l.inheritedHealth = overlay(h, l.inheritedHealth)
	return h
}

// overlay merges two sets of health check results into h, preferring current over fallback. missing
// holds the results that came from fallback.
func overlay(current, fallback lb.Health) (h, missing lb.Health) {
	for check, entries := range fallback {
		for a, v := range entries {
			if _, known := current[check][a]; !known {
				if missing == nil {
					missing = lb.Health{}
				}
				if missing[check] == nil {
					missing[check] = lb.HealthStatuses{}
				}
				missing[check][a] = v
			}
		}
	}
	if missing == nil {
		return current, nil
	}
	h = make(lb.Health, len(current)+len(missing))
	maps.Copy(h, current)
	for check, entries := range missing {
		all := make(lb.HealthStatuses, len(current[check])+len(entries))
		maps.Copy(all, current[check])
		maps.Copy(all, entries)
		h[check] = all
	}
	return h, missing
}

// hintHealth passes the ready targets of each changed LoadBalancer to the health checker.
func (l *loop) hintHealth() {
	for _, c := range l.changes {
		t := l.applied.Tenants[lb.TenantID(c.Key.Namespace)]
		if c.Resource != watch.LoadBalancers || c.Object == nil || t == nil {
			continue
		}
		list := c.Object.GetAnnotations()[v1alpha1.AnnotationReadyTargets]
		if list == "" {
			continue
		}
		names, done := sets.New(strings.Split(list, ",")...), map[groupCheck]bool{}
		var pools []*lb.Pool
		for _, f := range frontendsOf(t, c.Key.Name) {
			pools = append(pools, t.PoolsOf(f)...)
		}
		for _, pool := range pools {
			if t.Groups[pool.Group] == nil || done[groupCheck{pool.Group, pool.Check}] {
				continue
			}
			done[groupCheck{pool.Group, pool.Check}] = true
			var ready, others []netip.Addr
			for _, m := range t.Groups[pool.Group].Targets {
				if names.Has(m.Name) {
					ready = append(ready, m.Address)
				} else {
					others = append(others, m.Address)
				}
			}
			l.o.Checker.Hint(pool.Check, ready, others)
		}
	}
}

// invalidateFallbacks is needed because a change of the ready targets leaves the Config as it is.
func (l *loop) invalidateFallbacks(c watch.Change) {
	id := lb.TenantID(c.Key.Namespace)
	if c.Resource == watch.LoadBalancers && l.fallbackSources[id] != nil {
		l.fallbackSources[id] = nil
	}
}

// updateFallbacks passes the fallbacks of each changed tenant to the health checker.
func (l *loop) updateFallbacks() {
	if l.fallbackSources == nil {
		l.fallbackSources = map[lb.TenantID]*lb.Snapshot{}
	}
	for id := range l.fallbackSources {
		if l.applied.Tenants[id] == nil {
			delete(l.fallbackSources, id)
			l.o.Checker.SetFallbacks(id, nil)
		}
	}

	builder := l.builder
	if l.checkpointBuilder != nil {
		builder = l.checkpointBuilder
	}
	for id, t := range l.applied.Tenants {
		if l.fallbackSources[id] != t {
			l.fallbackSources[id] = t
			l.o.Checker.SetFallbacks(id, builder.Fallbacks(id, t))
		}
	}
}
