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
func (r *Report) nodes(f *Facts) {
	if f.hidden("proxies") || f.hidden("proxyreports") || f.hidden("leases") {
		r.add(Check{Area: areaNodes, Object: "targets", State: Skipped, Message: "no permission to read health check results", Fix: "Use a hub administrator's kubeconfig."})
		return
	}
	all := map[checkedBy]map[memberID]string{} // target names
	pools := map[string]int{}                  // number of proxy pools per namespace
	for _, g := range f.TargetGroups {
		for _, pool := range poolsOf(f.Objects, g) {
			by := checkedBy{g.Namespace, pool}
			for i := range g.Spec.Targets {
				if g.Drains(i) {
					continue
				}
				if all[by] == nil {
					all[by] = map[memberID]string{}
					pools[g.Namespace]++
				}
				all[by][idOf(g, i)] = g.Spec.Targets[i].Name
			}
		}
	}
	for _, by := range slices.SortedFunc(maps.Keys(all), checkedBy.compare) {
		object := "namespace " + by.namespace
		if t := f.tenantOf(by.namespace); t != nil {
			object = "Tenant " + t.Name
		}
		if pools[by.namespace] > 1 {
			object += ", pool " + by.pool
		}
		r.reach(f, object, by, all[by])
	}
}

// checkScope identifies the targets in one namespace that one proxy pool checks.
type checkedBy struct{ namespace, pool string }

func (b checkedBy) compare(o checkedBy) int {
	return cmp.Or(cmp.Compare(b.namespace, o.namespace), cmp.Compare(b.pool, o.pool))
}

// proxyPoolsFor returns the sorted names of the proxy pools that check the targets of g.
func poolsOf(o *Objects, g *v1alpha1.TargetGroup) []string {
	var out []string
	for _, l := range usersOf(o, g) {
		if _, class := o.classOf(l); class != nil && class.Spec.Proxy != nil && !slices.Contains(out, class.Spec.Proxy.Pool) {
			out = append(out, class.Spec.Proxy.Pool)
		}
	}
	slices.Sort(out)
	return out
}

// checkReachability reports the targets that fail health checks on a pool's live proxies.
func (r *Report) reach(f *Facts, object string, by checkedBy, targets map[memberID]string) {
	proxies := slices.DeleteFunc(views(f.Objects, by.pool), func(v *ack.Proxy) bool { return !v.Live || v.Out || !v.Reported })
	if len(proxies) == 0 {
		return
	}
	sick := map[string][]string{} // by proxy
	for _, v := range proxies {
		for id, name := range targets {
			if findsSick(f.Objects, v, id) {
				sick[v.Name] = append(sick[v.Name], name)
			}
		}
		slices.Sort(sick[v.Name])
	}
	bad := slices.DeleteFunc(slices.Clone(proxies), func(v *ack.Proxy) bool { return len(sick[v.Name]) == 0 })
	if len(bad) == 0 {
		r.add(Check{Area: areaNodes, Object: object, State: OK, Message: fmt.Sprintf("no failed health checks (%s, %s)", count(len(proxies), "live proxy"), count(len(targets), "target"))})
		return
	}
	if len(bad) == len(proxies) && !slices.ContainsFunc(bad, func(v *ack.Proxy) bool { return !slices.Equal(sick[v.Name], sick[bad[0].Name]) }) {
		names := sick[bad[0].Name]
		c := Check{Area: areaNodes, Object: object, State: Warning, Message: fmt.Sprintf("out of %s, these are unhealthy on all live proxies: %s", count(len(targets), "target"), diag.List(names, shownNames))}
		c.Fix = "fairlead explain node " + names[0] + " --hub-namespace " + by.namespace
		if len(names) == len(targets) {
			c.State = Broken
			c.Fix = "Check the routes from the proxy hosts to the Nodes, and that firewalls allow node ports and health checks. For details, run: " + c.Fix
		}
		r.add(c)
		return
	}
	for _, v := range bad {
		c := Check{Area: areaNodes, Object: object, State: Warning, Message: fmt.Sprintf("proxies disagree on target health; proxy %s checks %s and reports these as unhealthy: %s", v.Name, count(len(targets), "target"), diag.List(sick[v.Name], shownNames))}
		if len(sick[v.Name]) == len(targets) {
			c.State = Broken
		}
		c.Fix = "Check the routes and firewalls between proxy " + v.Name + " and these targets. For details, run: fairlead explain node " + sick[v.Name][0] + " --hub-namespace " + by.namespace
		r.add(c)
	}
}
