package simulation

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
	"fairlead.dev/fairlead/internal/util/wake"
)

// poolOf returns a frontend's target pool and group, or nil if it has none.
func poolOf(config *lb.Config, f lb.FrontendID) (*lb.Pool, *lb.Group) {
	t := config.Tenants[f.Tenant]
	if t == nil {
		return nil, nil
	}
	for _, x := range t.Frontends {
		if pool := t.Pools[x.Pool]; x.ID == f && pool != nil {
			return pool, t.Groups[pool.Group]
		}
	}
	return nil, nil
}

// hostChecker implements proxy.Checker. The simulation decides when each probe runs.
type hostChecker struct{ *host }

func (c hostChecker) Changed() <-chan struct{} { return c.healthChanged }

func (hostChecker) SetRateLimits(map[lb.TenantID]int)         {}
func (hostChecker) Slowed() map[lb.TenantID]map[lb.Check]bool { return nil }
func (hostChecker) SetFallbacks(lb.TenantID, lb.Fallbacks)    {}
func (hostChecker) Hint(lb.Check, []netip.Addr, []netip.Addr) {}

func (hostChecker) Detail(lb.Probe) (health.Detail, bool) { return health.Detail{}, false }

func (c hostChecker) SetProbes(byTenant map[lb.TenantID]map[lb.Probe]struct{}) {
	all := map[lb.Probe]struct{}{}
	for _, probes := range byTenant {
		maps.Copy(all, probes)
	}
	c.probes = slices.SortedFunc(maps.Keys(all), lb.Probe.Compare)
	maps.DeleteFunc(c.found, func(p lb.Probe, _ lb.HealthStatus) bool { return !slices.Contains(c.probes, p) })
}

func (c hostChecker) Statuses() lb.Health {
	out := lb.Health{}
	for p, v := range c.found {
		if out[p.Check] == nil {
			out[p.Check] = lb.HealthStatuses{}
		}
		out[p.Check][p.Address] = v
	}
	return out
}

// check runs one random health check, and reports whether its result changed.
func (h *host) check() bool {
	all := h.probes
	if !h.up || len(all) == 0 {
		return false
	}
	return h.probe(all[h.w.n(len(all))])
}

func (h *host) checkAll() {
	if !h.w.Checks || !h.up {
		return
	}
	for _, p := range h.probes {
		h.probe(p)
	}
}

func (h *host) probe(p lb.Probe) bool {
	v := lb.Healthy
	if h.w.down[p.Address.String()] || h.unreachable[p.Address] {
		v = lb.Unhealthy
	}
	if h.found[p] == v {
		return false
	}
	h.found[p] = v
	wake.Signal(h.healthChanged)
	h.w.trace("%s: target %s is %s", h.name, p.Address, v)
	return true
}
