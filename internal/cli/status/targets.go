package status

import (
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// countTargets returns the numbers of active targets and of all targets, by namespace. A Pod counts
// once, however many Services it has. Nodes count only if a load balancer uses them.
func countTargets(o *inspect.Objects) (active, total map[string]int) {
	type target struct{ namespace, name, uid string }
	inactive := map[target]bool{}
	for _, g := range o.TargetGroups {
		if inspect.IsAgentNodeGroup(g) && !isUsed(o, g) {
			continue
		}
		for i := range g.Spec.Targets {
			t := target{g.Namespace, g.Spec.Targets[i].Name, g.Spec.Targets[i].UID}
			inactive[t] = inactive[t] || inspect.TargetStatus(g, i) != nil
		}
	}

	active, total = map[string]int{}, map[string]int{}
	for t, isInactive := range inactive {
		total[t.namespace]++
		if !isInactive {
			active[t.namespace]++
		}
	}
	return active, total
}

func isUsed(o *inspect.Objects, g *v1alpha1.TargetGroup) bool {
	return slices.ContainsFunc(o.LoadBalancers, func(l *clusterv1.LoadBalancer) bool { return translate.Selects(l, g) }) ||
		slices.ContainsFunc(o.Routes, func(r *v1alpha1.Route) bool { return inspect.RouteUses(r, g) })
}

// addTargetGroups warns of TargetGroups that are invalid or unhealthy. It omits the failed health checks of a proxy
// that reaches none of a group's targets, because that proxy's own problem covers them.
func (v *Overview) addTargetGroups(o *inspect.Objects, faults proxyFaults) {
	proxies := inspect.ProxyViews(o, "")
	for _, g := range o.TargetGroups {
		warn := func(reason, message string, since *metav1.Time) {
			object := fmt.Sprintf("TargetGroup %s/%s", g.Namespace, g.Name)
			v.add(Problem{State: output.Warning, Object: object, Title: o.DescribeGroup(g), Reason: reason, Message: message, Since: since})
		}
		accepted := inspect.CurrentCondition(g.Status.Conditions, v1alpha1.ConditionAccepted, g.Generation)
		if accepted != nil && accepted.Status == metav1.ConditionFalse {
			warn(accepted.Reason, accepted.Message, &accepted.LastTransitionTime)
		}

		c := inspect.CurrentCondition(g.Status.Conditions, v1alpha1.ConditionHealthy, g.Generation)
		if c == nil || c.Status == metav1.ConditionTrue {
			continue
		}
		failing := failingTargets(g, proxies, faults.cutOff[g])
		if c.Reason == v1alpha1.ReasonTargetsUnhealthy && len(failing) > 0 {
			warn(c.Reason, "health checks fail for "+diagnostic.Clauses(failing, output.MaxListedNames), &c.LastTransitionTime)
		} else if c.Reason != v1alpha1.ReasonTargetsUnhealthy || len(faults.cutOff[g]) == 0 {
			warn(c.Reason, c.Message, &c.LastTransitionTime)
		}
	}
}

// failingTargets names each unhealthy target of g with the proxies on which it fails, because a
// target that one proxy cannot reach still serves through the others. It adds the first proxy's error.
func failingTargets(g *v1alpha1.TargetGroup, proxies []*proxystate.Proxy, ignoredProxies []string) []string {
	failsOn := map[string][]string{} // Keyed by target UID.
	for _, p := range proxies {
		if !p.Serving() || slices.Contains(ignoredProxies, p.Name) {
			continue
		}
		for uid, state := range inspect.TargetStates(p, g) {
			if state == v1alpha1.ReportedUnhealthy {
				failsOn[uid] = append(failsOn[uid], p.Name)
			}
		}
	}

	var out []string
	for _, t := range g.Spec.Targets {
		if names := failsOn[t.UID]; len(names) > 0 {
			out = append(out, t.Name+" from "+diagnostic.List(names, output.MaxListedNames)+checkError(g, t.UID, proxies, names[0]))
		}
	}
	return out
}

// checkError returns why a target fails its health check on the named proxy, in parentheses after a space. It
// returns "" if the proxy does not say.
func checkError(g *v1alpha1.TargetGroup, targetUID string, proxies []*proxystate.Proxy, name string) string {
	for _, p := range proxies {
		report := p.Reports[g.Namespace]
		if p.Name != name || report == nil {
			continue
		}
		for _, t := range report.Targets {
			isTarget := t.GroupUID == string(g.UID) && t.TargetUID == targetUID
			if isTarget && t.Message != "" && translate.AppliesToTargetGroup(g.Spec.HealthCheck, t.Check) {
				return " (" + translate.WithoutAliases(t.Message, g.Spec.Targets) + ")"
			}
		}
	}
	return ""
}
