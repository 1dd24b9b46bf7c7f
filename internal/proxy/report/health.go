package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

// tenantHealth caches the health entries of one tenant's targets.
type tenantHealth struct {
	snapshot *lb.Snapshot
	checks   *namespaceChecks
	entries  []v1alpha1.ReportedTarget
	// uses is the set of health checks that the tenant uses. unchecked holds the probes that have no
	// result yet, and the time when each started waiting.
	uses      map[lb.Check]struct{}
	unchecked map[lb.Probe]time.Time
}

// health finds the targets that are unhealthy or overdue for their first health check, and adds
// them to the proxy's reports. It reuses the previous result for tenants whose configuration and
// health are unchanged.
func (x *contentBuilder) health(s *State, now time.Time, changed bool, in func(string) *content) (nextRun time.Time) {
	for id := range x.tenants {
		if s.Config.Tenants[id] == nil {
			delete(x.tenants, id)
		}
	}
	updated := changedChecks(x.lastHealth, s.Config.Health)
	x.lastHealth = s.Config.Health
	for id, t := range s.Config.Tenants {
		h := x.tenants[id]
		if h == nil || h.snapshot != t || h.checks != s.Checks[string(id)] || len(h.unchecked) > 0 || changed && h.hasMessages() || h.usesAny(updated) {
			h = x.evaluateTenant(t, s.Checks[string(id)], s.Config.Health, now, h)
			x.tenants[id] = h
		}
		if len(h.entries) > 0 {
			c := in(string(id))
			c.Targets = append(c.Targets, h.entries...)
		}
		for _, since := range h.unchecked {
			if due := since.Add(UncheckedGracePeriod); due.After(now) && (nextRun.IsZero() || due.Before(nextRun)) {
				nextRun = due
			}
		}
	}
	return nextRun
}

// changedChecks returns the checks for which any target's status changed.
func changedChecks(old, next lb.Health) map[lb.Check]struct{} {
	out := map[lb.Check]struct{}{}
	for _, c := range lb.Diff(&lb.Config{Health: old}, &lb.Config{Health: next}).Health {
		out[c.Probe.Check] = struct{}{}
	}
	return out
}

// hasMessages reports whether the tenant's report may contain health check or DNS error messages.
// Their text can change even if no target's health does.
func (h *tenantHealth) hasMessages() bool { return len(h.entries)+len(h.snapshot.Unresolved) > 0 }

// usesAny reports whether the tenant uses one of the health checks. The caller passes the checks whose results
// have changed, to learn whether it must compute the tenant's report entries again.
func (h *tenantHealth) usesAny(checks map[lb.Check]struct{}) bool {
	few, many := h.uses, checks
	if len(checks) < len(h.uses) {
		few, many = checks, h.uses
	}
	for c := range few {
		if _, ok := many[c]; ok {
			return true
		}
	}
	return false
}

type groupCheck struct {
	group lb.GroupID
	check lb.Check
}

// groupTarget identifies a target within one TargetGroup.
type groupTarget struct {
	groupUID string
	key      lb.TargetKey
}

// closedPort is the failed TCP check of a Pod.
type closedPort struct {
	target groupTarget
	entry  v1alpha1.ReportedTarget
}

// evaluateTenant lists the targets that a tenant's ProxyReport must name: those that are unhealthy, unresolved
// or forbidden, or that have had no check result for UncheckedGracePeriod. previous is the last result, or
// nil, and tells since when each target has been waiting for its first check.
func (x *contentBuilder) evaluateTenant(t *lb.Snapshot, checks *namespaceChecks, statuses lb.Health, now time.Time, previous *tenantHealth) *tenantHealth {
	h := &tenantHealth{snapshot: t, checks: checks, uses: map[lb.Check]struct{}{}, unchecked: map[lb.Probe]time.Time{}}
	var out []v1alpha1.ReportedTarget
	done := make(map[groupCheck]bool)
	listening := map[groupTarget]bool{}
	var closedPorts []closedPort
	for _, p := range t.Pools {
		gc := groupCheck{p.Group, p.Check}
		g := t.Groups[p.Group]
		if g == nil || done[gc] {
			continue
		}
		done[gc] = true
		h.uses[p.Check] = struct{}{}
		for i := range g.Targets {
			m := &g.Targets[i]
			if m.Draining {
				continue
			}
			v := statuses.Status(p.Check, m.Address)
			checksPodPort := m.IsPod && p.Check.Kind == lb.CheckTCP
			if v == lb.Healthy {
				if checksPodPort {
					listening[groupTarget{m.GroupUID, m.Key()}] = true
				}
				continue
			}
			probe := lb.Probe{Check: p.Check, Address: m.Address}
			e := v1alpha1.ReportedTarget{
				TargetGroup: m.TargetGroup, GroupUID: m.GroupUID, Target: m.Name, TargetUID: m.UID,
				Address: m.Address.String(), Check: p.Check.String(), State: v1alpha1.ReportedUnhealthy,
			}
			if v == lb.Unchecked {
				since := now
				if previous != nil {
					if s, ok := previous.unchecked[probe]; ok {
						since = s
					}
				}
				h.unchecked[probe] = since
				if now.Sub(since) < UncheckedGracePeriod {
					continue
				}
				e.State = v1alpha1.ReportedUnchecked
			} else if x.explain != nil {
				e.Message = truncate(x.explain(probe), 1024)
			}
			if checksPodPort && v == lb.Unhealthy {
				closedPorts = append(closedPorts, closedPort{groupTarget{m.GroupUID, m.Key()}, e})
			} else {
				out = append(out, e)
			}
		}
	}
	// A Pod that listens on another port of its Service is not unhealthy. The monitor warns of the closed port.
	for _, closed := range closedPorts {
		if !listening[closed.target] {
			out = append(out, closed.entry)
		}
	}
	out = append(out, x.unresolved(t)...)
	for _, m := range t.Forbidden {
		if !m.Draining {
			out = append(out, v1alpha1.ReportedTarget{
				TargetGroup: m.TargetGroup, GroupUID: m.GroupUID, Target: m.Name, TargetUID: m.UID,
				Check: lb.PolicyCheck, State: v1alpha1.ReportedUnhealthy, Message: truncate(m.Message, 1024),
			})
		}
	}
	slices.SortFunc(out, func(a, b v1alpha1.ReportedTarget) int {
		return cmp.Or(cmp.Compare(a.TargetUID, b.TargetUID), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Check, b.Check), cmp.Compare(a.GroupUID, b.GroupUID))
	})
	out = slices.Compact(out)
	if len(out) > MaxEntries/2 {
		out = mergeEntries(out, checks)
	}
	h.entries = out
	return h
}

// unresolved returns report entries for targets whose DNS name has no usable address. It skips
// names whose lookup has not finished.
func (x *contentBuilder) unresolved(t *lb.Snapshot) []v1alpha1.ReportedTarget {
	var out []v1alpha1.ReportedTarget
	for _, a := range t.Unresolved {
		message := ""
		switch {
		case a.Used > 0:
			continue // Some addresses of the DNS name are in use. Any problem with the others is reported on the LoadBalancer instead.
		case a.Disallowed > 0:
			message = "all addresses of this DNS name are outside the Tenant's spec.targetCIDRs; ask the hub administrator to allow their range"
		case x.names == nil:
			message = "DNS resolution is disabled on this proxy"
		default:
			err := x.names.Err(a.Name)
			if err == nil {
				continue
			}
			message = err.Error()
		}
		out = append(out, v1alpha1.ReportedTarget{
			TargetGroup: a.TargetGroup, GroupUID: a.GroupUID, Target: a.Target, TargetUID: a.UID,
			Address: a.Name, Check: "DNS", State: v1alpha1.ReportedUnhealthy, Message: truncate(message, 1024),
		})
	}
	return out
}

// mergeEntries combines a target's failing checks, so that a dead node with a thousand ports takes
// one entry. The TargetGroup's check stays separate from per-LoadBalancer checks, because it alone
// determines the target's health.
func mergeEntries(ms []v1alpha1.ReportedTarget, own *namespaceChecks) []v1alpha1.ReportedTarget {
	type target struct {
		group, uid, address string
		state               v1alpha1.ReportedState
		own                 bool
	}
	var out []v1alpha1.ReportedTarget
	at := map[target]int{}
	more := map[target]int{}
	for _, m := range ms {
		k := target{m.GroupUID, m.TargetUID, m.Address, m.State, own.isGroupCheck(m.TargetGroup, m.Check)}
		if _, ok := at[k]; ok {
			more[k]++
			continue
		}
		at[k] = len(out)
		out = append(out, m)
	}
	for k, n := range more {
		m := &out[at[k]]
		m.Message = truncate(strings.TrimPrefix(fmt.Sprintf("%s; and %d more health checks have the same result", m.Message, n), "; "), 1024)
	}
	return out
}
