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

// healthTracker owns what the Checker has been told to check, and the health of the targets that it has
// not checked yet. Only the loop's goroutine uses it.
type healthTracker struct {
	checker Checker
	metrics *Metrics

	// dirty is true if the results may have changed since the last update was committed.
	dirty  bool
	probes probeTracker
	// presumed holds the assumed health of new targets and of targets whose health check settings changed.
	presumed lb.Health
	// inherited holds results from before the restart, which expire at inheritedUntil.
	inherited      lb.Health
	inheritedUntil time.Time
	// fallbackSources holds the snapshots from which the Checker's fallbacks were derived. An entry is
	// nil if a LoadBalancer of the tenant has changed since then.
	fallbackSources map[lb.TenantID]*lb.Snapshot
}

func newHealthTracker(checker Checker, metrics *Metrics) *healthTracker {
	return &healthTracker{checker: checker, metrics: metrics, fallbackSources: map[lb.TenantID]*lb.Snapshot{}}
}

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

// presume records the targets that count as unhealthy when next replaces running. That lasts only until their
// first health check result, and keeps traffic from new targets that may not serve yet; see
// presumedUnhealthy.
func (h *healthTracker) presume(running, next *lb.Config) {
	for check, entries := range presumedUnhealthy(running, next) {
		for a := range entries {
			if h.presumed == nil {
				h.presumed = lb.Health{}
			}
			h.presumed.SetUnhealthy(lb.Probe{Check: check, Address: a})
		}
	}
}

// updateProbes tells the Checker which probes the applied Config needs.
func (h *healthTracker) updateProbes(applied *lb.Config) {
	probes, distinct, changed := h.probes.update(applied)
	if !changed {
		return
	}
	h.checker.SetRateLimits(checkRateLimits(applied))
	h.checker.SetProbes(probes)
	h.prunePresumed(probes)
	h.metrics.probes(distinct)
}

// prunePresumed forgets the presumed health of the probes that no tenant needs any more. They would never get
// a result to replace it.
func (h *healthTracker) prunePresumed(wanted map[lb.TenantID]map[lb.Probe]struct{}) {
	for check, entries := range h.presumed {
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

// inherit records the probes that were failing before the proxy restarted.
func (h *healthTracker) inherit(failing []lb.Probe) {
	h.inherited = lb.HealthWithUnhealthy(failing)
	h.inheritedUntil = time.Now().Add(inheritedHealthTTL)
}

// current returns the health check results. A target that has not been checked yet is
// unhealthy if presumedUnhealthy listed it. Otherwise it keeps its result from before the proxy
// restarted, if any.
func (h *healthTracker) current() lb.Health {
	if time.Now().After(h.inheritedUntil) {
		h.inherited = nil
	}
	results := h.checker.Statuses()
	results, h.presumed = overlay(results, h.presumed)
	results, h.inherited = overlay(results, h.inherited)
	return results
}

// overlay fills in assumed health for the targets that have no health check result yet. h holds current, plus
// the entries of fallback that current lacks. missing holds only those entries, and the caller keeps it as
// the next fallback, so that an assumption ends with the first real result.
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

// hint tells the health checker which targets are about to pass or fail, according to the ready-targets
// annotation of each changed LoadBalancer. The annotation can show a change before the next scheduled check
// would.
func (h *healthTracker) hint(applied *lb.Config, changes map[changeKey]watch.Change) {
	for _, c := range changes {
		t := applied.Tenants[lb.TenantID(c.Key.Namespace)]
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
			h.checker.Hint(pool.Check, ready, others)
		}
	}
}

// invalidateFallbacks makes updateFallbacks recompute a tenant's fallbacks after one of its LoadBalancers has
// changed. The fallbacks depend on the LoadBalancer's ready targets, which can change while the Config stays
// the same.
func (h *healthTracker) invalidateFallbacks(c watch.Change) {
	id := lb.TenantID(c.Key.Namespace)
	if c.Resource == watch.LoadBalancers && h.fallbackSources[id] != nil {
		h.fallbackSources[id] = nil
	}
}

// updateFallbacks passes the fallbacks of each changed tenant to the health checker. A fallback is other
// evidence that decides a target's health when its check is inconclusive, such as the node ports of a Node
// whose health port is unreachable.
func (h *healthTracker) updateFallbacks(applied *lb.Config, fallbacksOf func(lb.TenantID, *lb.Snapshot) lb.Fallbacks) {
	for id := range h.fallbackSources {
		if applied.Tenants[id] == nil {
			delete(h.fallbackSources, id)
			h.checker.SetFallbacks(id, nil)
		}
	}

	for id, t := range applied.Tenants {
		if h.fallbackSources[id] != t {
			h.fallbackSources[id] = t
			h.checker.SetFallbacks(id, fallbacksOf(id, t))
		}
	}
}
