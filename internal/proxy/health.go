package proxy

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

// presumedUnhealthy returns the probes in next that count as unhealthy until their first result:
//
//   - If a pool's health check changes, unhealthy targets stay unhealthy. If one probe replaces
//     several, all of them must have failed, because a working node refuses the ports of Services
//     without Pods.
//   - A new target starts unhealthy if its pool has a healthy one, because a host may have an
//     address long before it serves.
func carried(runs, next *lb.Program) lb.Health {
	if runs == nil {
		return nil
	}
	unhealthy := map[lb.Probe]bool{}
	for id, t := range next.Tenants {
		was := runs.Tenants[id]
		if was == nil || was == t {
			continue
		}
		for name, pool := range t.Pools {
			before, g := was.Pools[name], t.Groups[pool.Group]
			if before == nil || !asks(pool.Check) || !asks(before.Check) || g == nil {
				continue
			}
			if before.Check == pool.Check {
				newcomers(was.Groups[before.Group], g, runs.Health[pool.Check], func(a netip.Addr) { unhealthy[lb.Probe{Check: pool.Check, Address: a}] = true })
				continue
			}
			for i := range g.Members {
				p := lb.Probe{Check: pool.Check, Address: g.Members[i].Address}
				all, several := unhealthy[p]
				unhealthy[p] = (all || !several) && runs.Health.Of(before.Check, p.Address) == lb.Unhealthy
			}
		}
	}
	maps.DeleteFunc(unhealthy, func(_ lb.Probe, is bool) bool { return !is })
	out := lb.Health{}
	for p := range unhealthy {
		out.SetUnhealthy(p)
	}
	return out
}

// forEachNewTarget calls yield for each unchecked target that next adds, but only if an existing
// target is healthy.
func newcomers(was, next *lb.Group, found lb.Verdicts, yield func(netip.Addr)) {
	if was == nil || was == next {
		return
	}
	there := map[netip.Addr]bool{}
	for i := range was.Members {
		there[was.Members[i].Address] = true
	}
	stays := func(m lb.Member) bool { return !m.Draining && there[m.Address] && found[m.Address] == lb.Healthy }
	if !slices.ContainsFunc(next.Members, stays) {
		return
	}
	for i := range next.Members {
		if a := next.Members[i].Address; !there[a] && found[a] == lb.Unchecked {
			yield(a)
		}
	}
}

func asks(c lb.Check) bool { return c.Kind != lb.CheckNone && c.Kind != "" }

// presumeHealth records the probes in next that count as unhealthy until their first result.
func (l *loop) carry(next *lb.Program) {
	for check, of := range carried(l.applied, next) {
		for a := range of {
			if l.carried == nil {
				l.carried = lb.Health{}
			}
			l.carried.SetUnhealthy(lb.Probe{Check: check, Address: a})
		}
	}
}

// prunePresumedHealth drops the presumed status of probes that no tenant uses any more.
func (l *loop) uncarry(wanted map[lb.TenantID]map[lb.Probe]struct{}) {
	for check, of := range l.carried {
		for a := range of {
			is := false
			for _, probes := range wanted {
				if _, is = probes[lb.Probe{Check: check, Address: a}]; is {
					break
				}
			}
			if !is {
				delete(of, a)
			}
		}
	}
}

// inheritedHealthTTL is how long the previous process's health results substitute for missing ones.
const beliefFor = 30 * time.Second

// currentHealth returns the checker's results. Probes without a result fall back to their presumed
// status, and then to the previous process's result.
func (l *loop) verdicts() lb.Health {
	if time.Now().After(l.beforeUntil) {
		l.before = nil
	}
	h := l.o.Checker.Verdicts()
	h, l.carried = overlay(h, l.carried)
	h, l.before = overlay(h, l.before)
	return h
}

// overlay fills the gaps in current from fallback. missing holds the fallback entries that it used.
func overlay(own, before lb.Health) (h, missing lb.Health) {
	for check, of := range before {
		for a, v := range of {
			if _, known := own[check][a]; !known {
				if missing == nil {
					missing = lb.Health{}
				}
				if missing[check] == nil {
					missing[check] = lb.Verdicts{}
				}
				missing[check][a] = v
			}
		}
	}
	if missing == nil {
		return own, nil
	}
	h = make(lb.Health, len(own)+len(missing))
	maps.Copy(h, own)
	for check, of := range missing {
		all := make(lb.Verdicts, len(own[check])+len(of))
		maps.Copy(all, own[check])
		maps.Copy(all, of)
		h[check] = all
	}
	return h, missing
}
