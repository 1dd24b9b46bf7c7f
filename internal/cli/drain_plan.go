package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/service"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/translate"
)

// PlanDrain computes how draining the targets would affect each LoadBalancer.
func PlanDrain(o *Objects, t Targets) (Drain, error) {
	places, err := t.find(o)
	if err != nil {
		return Drain{}, err
	}
	places = o.everywhere(places)
	d := Drain{Subject: t.String(), State: DrainPlanned, LoadBalancers: []DrainLine{}, standing: o.standing(places)}
	for _, p := range places {
		d.madeFrom = cmp.Or(d.madeFrom, generatedFrom(p.group))
	}
	d.look(places)
	leaving := map[memberID]bool{}
	for _, p := range places {
		id := idOf(p.group, p.index)
		leaving[id] = true
		d.marks = append(d.marks, mark{id, p.group.Spec.Targets[p.index].Name})
	}
	seen := map[string]bool{}
	for _, p := range places {
		for _, l := range usersOf(o, p.group) {
			if key := l.Namespace + "/" + l.Name; !seen[key] {
				seen[key] = true
				d.LoadBalancers = append(d.LoadBalancers, drainLine(o, l, leaving))
			}
		}
	}
	slices.SortFunc(d.LoadBalancers, func(a, b DrainLine) int {
		return cmp.Or(strings.Compare(a.Namespace, b.Namespace), strings.Compare(a.Name, b.Name))
	})
	return d, nil
}

// drainLine counts the targets of l that receive new connections before and after the drain.
func drainLine(o *Objects, l *clusterv1.LoadBalancer, leaving map[memberID]bool) DrainLine {
	line := DrainLine{Namespace: l.Namespace, Name: l.Name}
	if origin, ok := service.Origin(l); ok {
		line.Origin = origin.String()
	}
	passes, doubt := passing(o, l)
	line.doubt = doubt
	all, moves := 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		for i := range g.Spec.Targets {
			if !mayTakeNew(o, g, i) || !passes(g, i) {
				continue
			}
			weight := int(g.Spec.Targets[i].EffectiveWeight())
			line.Before++
			all += weight
			if leaving[idOf(g, i)] {
				moves += weight
			} else {
				line.After++
			}
		}
	}
	if all > 0 {
		line.MovesPercent = (100*moves + all/2) / all
	}
	if s := snapshotOf(o, l); s != nil {
		for _, p := range s.Pools {
			line.OpenFor = p.DrainTimeout.String()
			break // All target pools of a LoadBalancer have the same drain timeout.
		}
	}
	return line
}

// isEligible reports whether target i of g receives new connections when it is healthy.
func mayTakeNew(o *Objects, g *v1alpha1.TargetGroup, i int) bool {
	if m := memberStatus(g, i); g.Drains(i) || m != nil && m.State == stateWaiting {
		return false
	}
	if w := g.Spec.Targets[i].Weight; w != nil && *w == 0 {
		return false
	}
	_, out := problemOfTarget(g, i, o.tenantOf(g.Namespace), o.admission(g.Namespace))
	return !out || o.hidden("tenants")
}

// healthPredicate returns a function that reports whether target i of g is healthy for l. It
// prefers ProxyReports to TargetGroup status, which does not cover a LoadBalancer's own health
// check. If health cannot be determined, unknownReason says why.
func passing(o *Objects, l *clusterv1.LoadBalancer) (passes func(g *v1alpha1.TargetGroup, i int) bool, doubt string) {
	switch o.backendOf(l).Health {
	case translate.HealthFromReadiness:
		return func(g *v1alpha1.TargetGroup, i int) bool { return ready(&g.Spec.Targets[i]) }, ""
	case translate.HealthFromAnnotations:
		return func(g *v1alpha1.TargetGroup, i int) bool {
			return slices.Contains(l.Status.ActiveTargets, g.Spec.Targets[i].Name)
		}, ""
	case translate.HealthFromResource:
		return func(*v1alpha1.TargetGroup, int) bool { return true }, "only the provider reports target health; see status.targets of " + o.describeBackend(l).Owner
	}
	own := l.Spec.HealthCheck != nil && l.Spec.HealthCheck.Type != clusterv1.HealthCheckNone
	if own {
		doubt = unheard(o, l)
	}
	var s *lb.Snapshot
	if o.mayJudge() {
		s = snapshotOf(o, l)
	}
	if s == nil || len(s.Frontends) == 0 {
		for _, g := range o.TargetGroups {
			if doubt == "" && translate.Selects(l, g) && slices.ContainsFunc(g.Status.Targets, func(m v1alpha1.MemberStatus) bool { return mayPass(g, &m) }) {
				doubt = unheard(o, l)
			}
		}
		return func(g *v1alpha1.TargetGroup, i int) bool {
			m := memberStatus(g, i)
			return m == nil || m.State != stateUnhealthy || mayPass(g, m)
		}, doubt
	}
	good := map[memberID]bool{}
	for _, m := range judgeMembers(o, l, s) {
		good[m.id] = good[m.id] || m.state == OK
	}
	return func(g *v1alpha1.TargetGroup, i int) bool { return good[idOf(g, i)] }, doubt
}

// healthUnknownReason returns why the health check results for l are unavailable, or "" if a live
// proxy has a complete report.
func unheard(o *Objects, l *clusterv1.LoadBalancer) string {
	_, class := o.classOf(l)
	switch {
	case !o.mayJudge():
		return "no permission to read health check results"
	case class == nil || class.Spec.Proxy == nil:
		return "" // Only proxies run health checks.
	}
	for _, v := range views(o, class.Spec.Proxy.Pool) {
		report := v.Reports[l.Namespace]
		if v.Live && !v.Out && v.Reported && !slices.Contains(v.Held, l.Namespace) && (report == nil || !report.Truncated) {
			return ""
		}
	}
	return "no live proxy in pool " + class.Spec.Proxy.Pool + " has reported complete health check results"
}

// RejectIfUnsafe rejects the plan if it might leave a LoadBalancer without healthy targets, or if a
// Machine is paused. It reports whether it rejected the plan.
func (d *Drain) Refuse() bool {
	var dark, unknown []string
	doubt := ""
	for _, l := range d.LoadBalancers {
		name := "LoadBalancer " + l.Namespace + "/" + l.Name
		if l.Origin != "" {
			name = "Service " + l.Origin
		}
		switch {
		case l.Before == l.After:
		case l.After == 0:
			dark = append(dark, name)
		case l.doubt != "":
			unknown, doubt = append(unknown, name), l.doubt
		}
	}
	var why []string
	if len(unknown) > 0 {
		why = append(why, fmt.Sprintf("cannot verify that %s has another healthy target: %s", diag.List(unknown, shownNames), doubt))
		d.Fix = "Retry with a hub administrator's kubeconfig while a proxy is live, or use --force and risk failed connections."
	}
	if len(dark) > 0 {
		why = slices.Insert(why, 0, "no healthy target would remain for "+diag.List(dark, shownNames))
		d.Fix = "Add targets or fix the unhealthy ones first. To drain anyway and let new connections fail, use --force."
	}
	if len(d.standing) > 0 {
		why = append(why, "the manager does not drain Machines that are paused or being moved: "+diag.List(d.standing, shownNames))
		if len(dark) == 0 {
			d.Fix = "Unpause the Machines or finish the move first, or use --force to drain them when they resume."
		}
	}
	if len(why) == 0 {
		return false
	}
	d.State, d.Message = DrainRefused, strings.Join(why, "; ")
	return true
}
