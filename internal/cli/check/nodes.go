package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/util/validation"
)

// checkNodes uses the proxies' health check results to report unreachable targets. It covers all targets that
// are not draining, including Pods, separately for each hub namespace and proxy pool. It sends no traffic
// itself.
func (r *Report) checkNodes(f *Facts) {
	if f.IsForbidden("proxies") || f.IsForbidden("proxyreports") || f.IsForbidden("leases") {
		r.add(Result{Area: areaNodes, Object: "targets", State: output.Skipped, Message: "no permission to read health check results", Fix: "Use a hub administrator's kubeconfig."})
		return
	}
	all := map[checkScope]map[inspect.TargetID]string{} // The values are target names.
	pools := map[string]int{}                           // number of proxy pools per namespace
	for _, g := range f.TargetGroups {
		for _, pool := range inspect.ProxyPoolsFor(f.Objects, g) {
			by := checkScope{g.Namespace, pool}
			for i := range g.Spec.Targets {
				if g.IsDraining(i) {
					continue
				}
				if all[by] == nil {
					all[by] = map[inspect.TargetID]string{}
					pools[g.Namespace]++
				}
				all[by][inspect.IDOf(g, i)] = g.Spec.Targets[i].Name
			}
		}
	}
	for _, by := range slices.SortedFunc(maps.Keys(all), checkScope.compare) {
		if s, found := inspect.TunnelStage(f.Objects, f.TenantOf(by.namespace)); found && s.State == output.Broken {
			continue // checkAgents has reported why health checks fail.
		}

		object := "namespace " + by.namespace
		if t := f.TenantOf(by.namespace); t != nil {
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

// checkReachability reports the targets that fail health checks on a pool's live proxies. If all proxies agree,
// it adds one result. Otherwise it adds one for each proxy with failures, because the network between that
// proxy and the targets is the likely cause.
func (r *Report) checkReachability(f *Facts, object string, by checkScope, targets map[inspect.TargetID]string) {
	proxies := slices.DeleteFunc(inspect.ProxyViews(f.Objects, by.pool), func(v *proxystate.Proxy) bool { return !v.Serving() })
	if len(proxies) == 0 {
		return
	}
	unhealthy := map[string][]string{} // Keyed by proxy name.
	for _, v := range proxies {
		for id, name := range targets {
			if inspect.ReportsUnhealthy(f.Objects, v, id) {
				unhealthy[v.Name] = append(unhealthy[v.Name], name)
			}
		}
		slices.Sort(unhealthy[v.Name])
		unhealthy[v.Name] = slices.Compact(unhealthy[v.Name])
	}
	total := len(slices.Compact(slices.Sorted(maps.Values(targets)))) // A Pod can be in several groups.
	bad := slices.DeleteFunc(slices.Clone(proxies), func(v *proxystate.Proxy) bool { return len(unhealthy[v.Name]) == 0 })
	if len(bad) == 0 {
		r.add(Result{Area: areaNodes, Object: object, State: output.OK, Message: fmt.Sprintf("no failed health checks (%s, %s)", output.Count(len(proxies), "live proxy"), output.Count(total, "target"))})
		return
	}
	if len(bad) == len(proxies) && !slices.ContainsFunc(bad, func(v *proxystate.Proxy) bool { return !slices.Equal(unhealthy[v.Name], unhealthy[bad[0].Name]) }) {
		names := unhealthy[bad[0].Name]
		c := Result{Area: areaNodes, Object: object, State: output.Warning, Message: fmt.Sprintf("all live proxies check %s and report these as unhealthy: %s", output.Count(total, "target"), diagnostic.List(names, output.MaxListedNames))}
		c.Fix = explainCommand(f, by.namespace, names[0])
		if len(names) == total {
			c.State = output.Broken
			c.Fix = unreachableFix(f, by.namespace) + " For details, run: " + c.Fix
		}
		r.add(c)
		return
	}
	for _, v := range bad {
		cutOff := inspect.HealthOf(f.Objects, v).CutOff
		if slices.ContainsFunc(cutOff, func(g *v1alpha1.TargetGroup) bool { return g.Namespace == by.namespace }) {
			continue // checkProxy has reported this.
		}
		c := Result{Area: areaNodes, Object: object, State: output.Warning, Message: fmt.Sprintf("proxies disagree on target health; proxy %s checks %s and reports these as unhealthy: %s", v.Name, output.Count(total, "target"), diagnostic.List(unhealthy[v.Name], output.MaxListedNames))}
		if len(unhealthy[v.Name]) == total {
			c.State = output.Broken
		}
		c.Fix = "Check the NetworkPolicies, routes and firewalls between proxy " + v.Name + " and these targets. For details, run: " +
			explainCommand(f, by.namespace, unhealthy[v.Name][0])
		r.add(c)
	}
}

func unreachableFix(f *Facts, namespace string) string {
	if f.UsesTunnel(namespace) {
		return inspect.TunnelPolicyFix
	}
	return "Check the routes from the proxy hosts to the targets, " +
		"and that NetworkPolicies and firewalls allow their ports and health checks."
}

// explainCommand returns the command that shows the health checks of an existing target. The report suggests it
// as the next step for an unhealthy target.
func explainCommand(f *Facts, namespace, target string) string {
	g, _ := inspect.FindTarget(f.Objects, namespace, target)
	if inspect.IsAgentNodeGroup(g) {
		return "fairlead explain node " + diagnostic.Argument(target, "NODE") + " --hub-namespace " + namespace
	}

	users := inspect.SelectingLoadBalancers(f.Objects, g)
	if len(users) == 0 {
		return "kubectl describe targetgroup " + g.Name + " -n " + namespace
	}
	// A tenant writes the origin, and an administrator pastes this command into a shell.
	if origin, ok := hubname.ServiceOf(users[0]); ok && isLabel(origin.Namespace) && isLabel(origin.Name) {
		return fmt.Sprintf("fairlead explain service %s -n %s --hub-namespace %s", origin.Name, origin.Namespace, namespace)
	}
	return "fairlead explain loadbalancer " + users[0].Name + " -n " + namespace
}

func isLabel(s string) bool { return len(validation.IsDNS1123Label(s)) == 0 }
