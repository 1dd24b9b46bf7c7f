package explain

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
)

// maxListedTargets is the maximum number of healthy targets that are listed by name.
const maxListedTargets = 5

// targetsStage reports which targets of l receive connections. If Fairlead's proxies check the targets, it
// evaluates their results for "fairlead explain". For other backends, it shows the health that the backend
// reports, if any.
func targetsStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "targets", State: output.Skipped}
	switch o.BackendOf(l).Health {
	case translate.HealthFromReadiness:
		return readinessStage(o, l)
	case translate.HealthFromAnnotations:
		r.Message = "target health is reported by the external controller that manages this load balancer"
		return r
	case translate.HealthFromResource:
		return providerStage(o, l)
	}
	if !o.CanEvaluateTargets() {
		return groupStatusStage(o, l)
	}
	s := inspect.SnapshotOf(o, l)
	if s == nil || len(s.Frontends) == 0 {
		return r
	}
	// s.Problems covers the whole namespace, so drop those of TargetGroups that l does not select.
	unrelated := map[string]bool{}
	for _, g := range o.TargetGroups {
		if g.Namespace == l.Namespace {
			unrelated[g.Name] = !translate.Selects(l, g)
		}
	}
	problems := slices.DeleteFunc(slices.Clone(s.Problems), func(p lb.Problem) bool {
		return p.Object.Kind == lb.KindTargetGroup && unrelated[p.Object.Name]
	})
	if len(inspect.SnapshotTargets(s))+len(s.Unresolved) == 0 {
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoTargets, translate.NoTargets(l)
		for _, p := range problems {
			if p.Object.Kind == lb.KindTargetGroup {
				r.Message = "every target was rejected, so connections are refused"
				r.Reason = p.Reason
				r.Evidence = append(r.Evidence, output.Evidence{State: output.Broken, Text: problemText(p)})
			}
		}
		return r
	}
	evaluated := inspect.EvaluateTargets(o, l, s)
	usable := 0
	for _, m := range evaluated {
		if m.State == output.OK {
			usable++
		}
	}
	r.State, r.Message = output.OK, fmt.Sprintf("%d of %d targets receive connections; health check: %s", usable, len(evaluated), describeChecks(s))
	backends := splitEvidence(s)
	if len(backends) > 0 { // Weights and priorities decide which of the targets receive connections.
		r.Message = fmt.Sprintf("%d of %d targets are available; health check: %s", usable, len(evaluated), describeChecks(s))
	}
	excuseNodesWithoutPods(l, evaluated)
	switch {
	case usable == 0 && anyProxyHasTarget(o, l, evaluated):
		r.State, r.Reason = output.Warning, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "no target passes its health check on every proxy"
	case usable == 0 && anyDraining(evaluated):
		r.State, r.Reason = output.Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets are unhealthy or draining"
	case usable == 0 && failsOpen(s):
		r.State, r.Reason = output.Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check, but still receive connections because of failOpen"
	case usable == 0:
		r.State, r.Reason = output.Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = "all targets fail their health check"
	case slices.ContainsFunc(evaluated, func(m inspect.EvaluatedTarget) bool { return m.State != output.OK && m.State != output.Skipped }):
		r.State = output.Warning
		if slices.ContainsFunc(evaluated, func(m inspect.EvaluatedTarget) bool { return m.State == output.Broken }) {
			r.Reason = v1alpha1.ReasonTargetsUnhealthy
		}
	}
	r.Evidence = slices.Concat(backends, targetEvidence(evaluated))
	for _, p := range problems {
		if p.Object.Kind == lb.KindTargetGroup && p.Effect == lb.Rejected {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: problemText(p)})
		}
	}
	return r
}

// anyProxyHasTarget reports whether a target that is unhealthy on some proxies is healthy on another. If no
// target is healthy on all proxies, that makes the difference between a warning and an outage.
func anyProxyHasTarget(o *inspect.Objects, l *clusterv1.LoadBalancer, targets []inspect.EvaluatedTarget) bool {
	_, class := o.ClassOf(l)
	for _, v := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
		isHealthy := func(t inspect.EvaluatedTarget) bool { return t.OnlyUnhealthy && !slices.Contains(t.FailsOn, v.Name) }
		if v.ReportsFully(l.Namespace) && slices.ContainsFunc(targets, isHealthy) {
			return true
		}
	}
	return false
}

// splitEvidence describes the weight, priority and targets of each backend of the ports that split their connections
// between several backends. It warns of a backend that has a weight but no targets.
func splitEvidence(s *lb.Snapshot) (out []output.Evidence) {
	for _, f := range s.Frontends {
		for i, share := range f.Split {
			pool := s.Pools[share.Backend.Pool]
			e := output.Evidence{State: output.OK, Text: fmt.Sprintf("%s, backend %d: weight %d", f.ID.Socket(), i+1, share.Weight)}
			if share.Priority > 0 {
				e.Text += fmt.Sprintf(", priority %d", share.Priority)
			}
			targets := len(s.Groups[pool.Group].Targets)
			e.Text += fmt.Sprintf(", port %d on %s", pool.Port, output.Count(targets, "target"))
			if targets == 0 && share.Weight > 0 {
				e.State = output.Warning
			}
			out = append(out, e)
		}
	}
	return out
}

// excuseNodesWithoutPods marks the Nodes that fail a Service's own health check as Skipped instead of Broken,
// provided that another target works. With externalTrafficPolicy: Local, a Node without a ready Pod of the Service is
// expected to fail that check.
func excuseNodesWithoutPods(l *clusterv1.LoadBalancer, targets []inspect.EvaluatedTarget) {
	if !translate.ForService(l) || l.Spec.HealthCheck == nil || !slices.ContainsFunc(targets, func(m inspect.EvaluatedTarget) bool { return m.State == output.OK }) {
		return
	}
	for i := range targets {
		if m := &targets[i]; m.OnlyUnhealthy {
			m.State, m.Text = output.Skipped, "gets no connections, which is normal with externalTrafficPolicy: Local if it has no ready Pod of this Service"
		}
	}
}

// groupStatusStage reports target health from TargetGroup status. It is the fallback for users with
// limited permissions.
func groupStatusStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "targets", State: output.OK}
	if _, err := translate.Selector(l); err != nil {
		return output.Stage{Name: "targets", State: output.Skipped, Message: err.Error()}
	}
	active, all := 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		all += len(g.Spec.Targets)
		active += len(g.Spec.Targets) - len(g.Status.Targets)
		for _, t := range g.Status.Targets {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: strings.TrimSpace(fmt.Sprintf("%s %s: %s", t.Name, t.State, t.Message)), Since: t.Since})
		}
	}
	r.Message = fmt.Sprintf("%d of %d targets are active according to TargetGroup status", active, all)
	switch {
	case all == 0:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoTargets, translate.NoTargets(l)
	case active == 0:
		r.State, r.Reason = output.Broken, v1alpha1.ReasonTargetsUnhealthy
	case active < all:
		r.State = output.Warning
	}
	return r
}

func problemText(p lb.Problem) string {
	return fmt.Sprintf("%s %s, %s: %s: %s", p.Object.Kind, p.Object.Name, cmp.Or(p.Field, "spec"), p.Reason, p.Message)
}

func failsOpen(s *lb.Snapshot) bool {
	for _, p := range s.Pools {
		if !p.FailOpen {
			return false
		}
	}
	return true
}

func anyDraining(ms []inspect.EvaluatedTarget) bool {
	return slices.ContainsFunc(ms, func(m inspect.EvaluatedTarget) bool { return m.Draining })
}

// targetEvidence lists all targets with problems, followed by up to maxListedTargets healthy ones.
func targetEvidence(ms []inspect.EvaluatedTarget) []output.Evidence {
	ms = slices.Clone(ms)
	slices.SortStableFunc(ms, func(a, b inspect.EvaluatedTarget) int {
		return cmp.Or(a.State.Compare(b.State), cmp.Compare(a.Name, b.Name))
	})
	var out []output.Evidence
	active := 0
	for _, m := range ms {
		if m.State == output.OK {
			active++
			if active > maxListedTargets {
				continue
			}
		}
		words := slices.Compact([]string{m.Name, m.Address, m.Text}) // A target may be named after its address.
		out = append(out, output.Evidence{State: m.State, Text: strings.Join(words, " "), Since: m.Since})
	}
	if active > maxListedTargets {
		out = append(out, output.Evidence{State: output.OK, Text: fmt.Sprintf("%d more targets are active", active-maxListedTargets)})
	}
	return out
}

// describeChecks lists the health checks of s. UDP ports often have none.
func describeChecks(s *lb.Snapshot) string {
	names := inspect.HealthCheckNames(s)
	if i := slices.Index(names, lb.Check{Kind: lb.CheckNone}.String()); i >= 0 && len(names) > 1 {
		names = append(slices.Delete(names, i, i+1), "none on other ports")
	}
	return strings.Join(names, ", ")
}
