package cli

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/diag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// targetReport is one proxy's report entry for a target.
type said struct {
	proxy *ack.Proxy
	entry *v1alpha1.ReportedMember
}

// targetReports returns the live proxies' entries for target i of g, sorted by proxy name.
func saidOf(o *Objects, g *v1alpha1.TargetGroup, i int) []said {
	var out []said
	for _, v := range views(o, "") {
		report := v.Reports[g.Namespace]
		if !v.Live || v.Out || report == nil {
			continue
		}
		for j := range report.Members {
			if e := &report.Members[j]; e.GroupUID == string(g.UID) && e.TargetUID == g.Spec.Targets[i].UID {
				out = append(out, said{v, e})
			}
		}
	}
	return out
}

// targetStatus returns the status entry for target i of g. It returns nil for active targets, which
// have no entry.
func memberStatus(g *v1alpha1.TargetGroup, i int) *v1alpha1.MemberStatus {
	for j := range g.Status.Targets {
		if g.Status.Targets[j].UID == g.Spec.Targets[i].UID {
			return &g.Status.Targets[j]
		}
	}
	return nil
}

// checksStage reports the health check results for target i of g.
func checksRung(o *Objects, g *v1alpha1.TargetGroup, i int) Rung {
	r := Rung{Name: "checks", State: OK}
	m := memberStatus(g, i)
	var since *metav1.Time
	if m != nil {
		since = m.Since
	}
	if o.MayNot("proxies", "leases", "proxyreports", "loadbalancerclasses") {
		r.Message = "no failed health checks in the TargetGroup's status"
		switch {
		case m == nil || m.State != stateUnhealthy:
		case mayPass(g, m):
			r.State, r.Reason, r.Since = Warning, v1alpha1.ReasonTargetsUnhealthy, since
			r.Message = "health checks fail on at least one Service's port; no permission to read the results for other ports"
			if m.Message != "" {
				r.Evidence = []Evidence{{State: Warning, Text: m.Message}}
			}
		default:
			r.State, r.Reason, r.Message, r.Since = Broken, v1alpha1.ReasonTargetsUnhealthy, m.Message, since
		}
		return r
	}
	pools := poolsOf(o, g)
	if len(pools) == 0 {
		r.State, r.Message = Skipped, "not checked, because no proxy serves a LoadBalancer that selects this target"
		return r
	}
	unwell := map[string]bool{}
	var others []string
	for _, s := range saidOf(o, g, i) {
		switch {
		case !slices.Contains(pools, s.proxy.Pool):
		case sick(o, g.Namespace, s.entry):
			unwell[s.proxy.Name] = true
			text := strings.TrimSpace(fmt.Sprintf("%s: %s %s %s", s.proxy.Name, s.entry.Check, s.entry.Address, s.entry.Message))
			r.Evidence = append(r.Evidence, Evidence{State: Broken, Text: text, Since: since})
		case s.entry.State == v1alpha1.ReportedUnhealthy && !slices.Contains(others, s.entry.Check):
			others = append(others, s.entry.Check)
		}
	}
	if len(others) > 0 {
		slices.Sort(others)
		r.Evidence = append(r.Evidence, Evidence{State: OK, Text: "some per-Service health checks fail, which is expected if the Service has no Pod on this Node: " + diag.List(others, shownNames)})
	}
	live := 0
	for _, v := range views(o, "") {
		if v.Live && !v.Out && v.Reported && slices.Contains(pools, v.Pool) {
			live++
		}
	}
	at := failsOnlyAt(o, g, i)
	switch {
	case live == 0:
		r.State, r.Reason, r.Message = Broken, clusterv1.ReasonNoProxies, "there is no live proxy to run health checks"
	case len(unwell) == 0:
		r.Message = fmt.Sprintf("healthy on %s", count(live, "live proxy"))
	case len(at) > 0:
		r.State, r.Reason = Warning, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("health checks fail only on the port of %s", diag.List(at, shownNames))
	case len(unwell) < live:
		r.State, r.Reason = Warning, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("unhealthy on %d of %d proxies; check the network between those proxies and the Node", len(unwell), live)
	default:
		r.State, r.Reason = Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("unhealthy on all live proxies (%d)", live)
		r.Fix = "Connect to the health check port from a proxy host. If the connection is refused, check that kube-proxy is running on the Node. If it times out, check the firewall and that the Node is up."
	}
	return r
}

// partialFailures returns the LoadBalancers on whose ports target i fails the fallback TCP health
// check. It returns nil if g does not use the fallback or the target fails on all ports.
func failsOnlyAt(o *Objects, g *v1alpha1.TargetGroup, i int) []string {
	if g.CheckedByPort() == "" {
		return nil
	}
	var fails []string
	passes := false
	for _, l := range usersOf(o, g) {
		s := snapshotOf(o, l)
		if s == nil || l.Spec.HealthCheck != nil {
			continue
		}
		for _, m := range judgeMembers(o, l, s) {
			switch {
			case m.id != idOf(g, i):
			case m.state == Broken:
				fails = append(fails, userName(l))
			default:
				passes = true
			}
		}
	}
	if !passes {
		return nil
	}
	return fails
}
