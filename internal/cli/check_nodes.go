package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/diag"
)

// checkNodes uses the proxies' health check results to report unreachable targets.
func (r *Report) checkNodes(f *Facts) {
	if f.isForbidden("proxies") || f.isForbidden("proxyreports") || f.isForbidden("leases") {
		r.add(Check{Area: areaNodes, Object: "targets", State: Skipped, Message: "no permission to read health check results", Fix: "Use a hub administrator's kubeconfig."})
		return
	}
	all := map[checkScope]map[targetID]string{} // The values are target names.
	pools := map[string]int{}                   // number of proxy pools per namespace
	for _, g := range f.TargetGroups {
		for _, pool := range proxyPoolsFor(f.Objects, g) {
			by := checkScope{g.Namespace, pool}
			for i := range g.Spec.Targets {
				if g.IsDraining(i) {
					continue
				}
				if all[by] == nil {
					all[by] = map[targetID]string{}
					pools[g.Namespace]++
				}
				all[by][idOf(g, i)] = g.Spec.Targets[i].Name
			}
		}
	}
	for _, by := range slices.SortedFunc(maps.Keys(all), checkScope.compare) {
		object := "namespace " + by.namespace
		if t := f.tenantOf(by.namespace); t != nil {
			object = "Tenant " + t.Name
		}
		if pools[by.namespace] > 1 {
			object += ", pool " + by.pool
		}
		r.checkReachability(f, object, by, all[by])
	}
}

// checkScope identifies the targets in one namespace that one proxy pool health checks.
type checkScope struct{ namespace, pool string }

func (b checkScope) compare(o checkScope) int {
	return cmp.Or(cmp.Compare(b.namespace, o.namespace), cmp.Compare(b.pool, o.pool))
}

// proxyPoolsFor returns the sorted names of the proxy pools that run health checks on the targets
// of g.
func proxyPoolsFor(o *Objects, g *v1alpha1.TargetGroup) []string {
	var out []string
	for _, l := range selectingLoadBalancers(o, g) {
		if _, class := o.classOf(l); class != nil && class.Spec.Proxy != nil && !slices.Contains(out, class.Spec.Proxy.Pool) {
			out = append(out, class.Spec.Proxy.Pool)
		}
	}
	slices.Sort(out)
	return out
}

// checkReachability reports the targets that fail health checks on a pool's live proxies.
func (r *Report) checkReachability(f *Facts, object string, by checkScope, targets map[targetID]string) {
	proxies := slices.DeleteFunc(proxyViews(f.Objects, by.pool), func(v *ack.Proxy) bool { return !v.Live || v.OutOfService || !v.Reported })
	if len(proxies) == 0 {
		return
	}
	unhealthy := map[string][]string{} // Keyed by proxy name.
	for _, v := range proxies {
		for id, name := range targets {
			if reportsUnhealthy(f.Objects, v, id) {
				unhealthy[v.Name] = append(unhealthy[v.Name], name)
			}
		}
		slices.Sort(unhealthy[v.Name])
	}
	bad := slices.DeleteFunc(slices.Clone(proxies), func(v *ack.Proxy) bool { return len(unhealthy[v.Name]) == 0 })
	if len(bad) == 0 {
		r.add(Check{Area: areaNodes, Object: object, State: OK, Message: fmt.Sprintf("no failed health checks (%s, %s)", count(len(proxies), "live proxy"), count(len(targets), "target"))})
		return
	}
	if len(bad) == len(proxies) && !slices.ContainsFunc(bad, func(v *ack.Proxy) bool { return !slices.Equal(unhealthy[v.Name], unhealthy[bad[0].Name]) }) {
		names := unhealthy[bad[0].Name]
		c := Check{Area: areaNodes, Object: object, State: Warning, Message: fmt.Sprintf("all live proxies check %s and report these as unhealthy: %s", count(len(targets), "target"), diag.List(names, maxListedNames))}
		c.Fix = "fairlead explain node " + names[0] + " --hub-namespace " + by.namespace
		if len(names) == len(targets) {
			c.State = Broken
			c.Fix = "Check the routes from the proxy hosts to the Nodes, and that firewalls allow node ports and health checks. For details, run: " + c.Fix
		}
		r.add(c)
		return
	}
	for _, v := range bad {
		c := Check{Area: areaNodes, Object: object, State: Warning, Message: fmt.Sprintf("proxies disagree on target health; proxy %s checks %s and reports these as unhealthy: %s", v.Name, count(len(targets), "target"), diag.List(unhealthy[v.Name], maxListedNames))}
		if len(unhealthy[v.Name]) == len(targets) {
			c.State = Broken
		}
		c.Fix = "Check the routes and firewalls between proxy " + v.Name + " and these targets. For details, run: fairlead explain node " + unhealthy[v.Name][0] + " --hub-namespace " + by.namespace
		r.add(c)
	}
}
