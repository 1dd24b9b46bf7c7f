package drain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/translate"
)

// Plan computes how draining the targets would affect each LoadBalancer and Route, and changes nothing.
// "fairlead drain" prints the result for --dry-run, and uses it to reject an unsafe drain.
func Plan(o *inspect.Objects, t Targets) (Result, error) {
	refs, err := t.find(o)
	if err != nil {
		return Result{}, err
	}
	refs = withRelatedTargets(o, refs)
	d := Result{Subject: t.String(), State: Planned, LoadBalancers: []LoadBalancerLine{}, pausedMachines: describePaused(o, refs)}
	for _, p := range refs {
		d.sourceKind = cmp.Or(d.sourceKind, generatedFrom(p.group))
	}
	d.recordTargets(refs)
	draining := map[inspect.TargetID]bool{}
	for _, p := range refs {
		id := inspect.IDOf(p.group, p.index)
		draining[id] = true
		d.tracked = append(d.tracked, trackedTarget{id, p.group.Spec.Targets[p.index].Name})
	}
	seen := map[string]bool{}
	for _, p := range refs {
		for _, l := range inspect.SelectingLoadBalancers(o, p.group) {
			if key := l.Namespace + "/" + l.Name; !seen[key] {
				seen[key] = true
				d.LoadBalancers = append(d.LoadBalancers, drainLine(o, l, draining))
			}
		}
	}
	for _, r := range o.Routes {
		if slices.ContainsFunc(refs, func(p targetRef) bool { return inspect.RouteUses(r, p.group) }) {
			d.LoadBalancers = append(d.LoadBalancers, routeDrainLine(o, r, draining))
		}
	}
	slices.SortFunc(d.LoadBalancers, func(a, b LoadBalancerLine) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	return d, nil
}

// drainLine counts the targets of l that receive new connections before and after the drain.
func drainLine(o *inspect.Objects, l *clusterv1.LoadBalancer, draining map[inspect.TargetID]bool) LoadBalancerLine {
	line := LoadBalancerLine{Namespace: l.Namespace, Name: l.Name}
	if origin, ok := hubname.ServiceOf(l); ok {
		line.Origin = origin.String()
	}
	passes, unknownReason := healthPredicate(o, l)
	line.unknownReason = unknownReason
	all, moves := 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		for i := range g.Spec.Targets {
			if !inspect.IsEligible(o, g, i) || !passes(g, i) {
				continue
			}
			weight := int(g.Spec.Targets[i].EffectiveWeight())
			line.Before++
			all += weight
			if draining[inspect.IDOf(g, i)] {
				moves += weight
			} else {
				line.After++
			}
		}
	}
	if all > 0 {
		line.ShiftedPercent = (100*moves + all/2) / all
	}
	if s := inspect.SnapshotOf(o, l); s != nil {
		for _, p := range s.Pools {
			line.DrainTimeout = p.DrainTimeout.String()
			break // All ports of a LoadBalancer have the same drain timeout.
		}
	}
	return line
}

// routeDrainLine returns the row for Route r in the plan of a drain: how many healthy targets receive new
// connections before and after it. It counts the backend that loses the largest share, so that RejectIfUnsafe
// notices one that would be left without targets.
func routeDrainLine(o *inspect.Objects, r *v1alpha1.Route, draining map[inspect.TargetID]bool) LoadBalancerLine {
	line := LoadBalancerLine{Namespace: r.Namespace, Name: r.Name, Route: inspect.DescribeRoute(r)}
	for _, b := range r.Spec.Backends {
		only, before, after := &v1alpha1.Route{ObjectMeta: r.ObjectMeta, Spec: v1alpha1.RouteSpec{Backends: []v1alpha1.RouteBackend{b}}}, 0, 0
		for _, g := range o.TargetGroups {
			for i := range g.Spec.Targets {
				if m := inspect.TargetStatus(g, i); !inspect.RouteUses(only, g) || !inspect.IsEligible(o, g, i) || m != nil && m.State == inspect.TargetUnhealthy {
					continue
				}
				before++
				if !draining[inspect.IDOf(g, i)] {
					after++
				}
			}
		}
		if before > 0 && 100*(before-after)/before >= line.ShiftedPercent {
			line.Before, line.After, line.ShiftedPercent = before, after, 100*(before-after)/before
		}
	}
	return line
}

// healthPredicate returns a function that reports whether target i of g is healthy for l. It
// prefers ProxyReports to the TargetGroup's status, because that status omits the results of l's
// spec.healthCheck. If health cannot be determined, unknownReason says why.
func healthPredicate(o *inspect.Objects, l *clusterv1.LoadBalancer) (passes func(g *v1alpha1.TargetGroup, i int) bool, unknownReason string) {
	switch o.BackendOf(l).Health {
	case translate.HealthFromReadiness:
		return func(g *v1alpha1.TargetGroup, i int) bool { return inspect.IsReady(&g.Spec.Targets[i]) }, ""
	case translate.HealthFromAnnotations:
		return func(g *v1alpha1.TargetGroup, i int) bool {
			return slices.Contains(l.Status.ActiveTargets, g.Spec.Targets[i].Name)
		}, ""
	case translate.HealthFromResource:
		return func(*v1alpha1.TargetGroup, int) bool { return true }, "only the provider reports target health; see status.targets of " + o.DescribeBackend(l).Owner
	}
	own := l.Spec.HealthCheck != nil && l.Spec.HealthCheck.Type != clusterv1.HealthCheckNone
	if own {
		unknownReason = healthUnknownReason(o, l)
	}
	var s *lb.Snapshot
	if o.CanEvaluateTargets() {
		s = inspect.SnapshotOf(o, l)
	}
	if s == nil || len(s.Frontends) == 0 {
		return func(g *v1alpha1.TargetGroup, i int) bool {
			m := inspect.TargetStatus(g, i)
			return m == nil || m.State != inspect.TargetUnhealthy
		}, unknownReason
	}
	good := map[inspect.TargetID]bool{}
	for _, m := range inspect.EvaluateTargets(o, l, s) {
		good[m.ID] = good[m.ID] || m.State == output.OK
	}
	return func(g *v1alpha1.TargetGroup, i int) bool { return good[inspect.IDOf(g, i)] }, unknownReason
}

// healthUnknownReason returns why the health check results for l are unavailable, or "" if a live proxy has a
// complete report. Without those results, a drain cannot verify that a healthy target remains, and needs
// --force.
func healthUnknownReason(o *inspect.Objects, l *clusterv1.LoadBalancer) string {
	_, class := o.ClassOf(l)
	switch {
	case !o.CanEvaluateTargets():
		return "no permission to read health check results"
	case class == nil || class.Spec.Proxy == nil:
		return "" // Only proxies run health checks.
	}
	for _, v := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
		report := v.Reports[l.Namespace]
		if v.Live && !v.OutOfService && v.Reported && !slices.Contains(v.UnconfirmedNamespaces, l.Namespace) && (report == nil || !report.Truncated) {
			return ""
		}
	}
	return "no live proxy in pool " + class.Spec.Proxy.Pool + " has reported complete health check results"
}

// RejectIfUnsafe rejects the plan if it might leave a LoadBalancer without healthy targets, or if a
// Machine is paused. It reports whether it rejected the plan.
func (d *Result) RejectIfUnsafe() bool {
	var withoutTargets, unknown []string
	unknownReason := ""
	for _, l := range d.LoadBalancers {
		name := cmp.Or(l.Route, "LoadBalancer "+l.Namespace+"/"+l.Name)
		if l.Origin != "" {
			name = "Service " + l.Origin
		}
		switch {
		case l.Before == l.After:
		case l.After == 0:
			withoutTargets = append(withoutTargets, name)
		case l.unknownReason != "":
			unknown, unknownReason = append(unknown, name), l.unknownReason
		}
	}
	var reason []string
	if len(unknown) > 0 {
		reason = append(reason, fmt.Sprintf("cannot verify that %s has another healthy target: %s", diagnostic.List(unknown, output.MaxListedNames), unknownReason))
		d.Fix = "Make sure that a proxy is running, and retry with a hub administrator's kubeconfig. To drain anyway and risk failed connections, use --force."
	}
	if len(withoutTargets) > 0 {
		reason = slices.Insert(reason, 0, "no healthy target would remain for "+diagnostic.List(withoutTargets, output.MaxListedNames))
		d.Fix = "Add targets or fix the unhealthy ones first. To drain anyway and let new connections fail, use --force."
	}
	if len(d.pausedMachines) > 0 {
		reason = append(reason, "the manager does not drain Machines that are paused or being moved to another management cluster: "+diagnostic.List(d.pausedMachines, output.MaxListedNames))
		if len(withoutTargets) == 0 {
			d.Fix = "Unpause the Machines or finish the move first. With --force, the drain starts once the Machines are unpaused."
		}
	}
	if len(reason) == 0 {
		return false
	}
	d.State, d.Message = Rejected, strings.Join(reason, "; ")
	return true
}
