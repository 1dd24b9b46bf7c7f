package explain

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/diag"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// targetReport is one proxy's report entry for a target.
type targetReport struct {
	proxy *ack.Proxy
	entry *v1alpha1.ReportedTarget
}

// targetReports returns what each live proxy reports about target i of g, sorted by proxy name.
func targetReports(o *inspect.Objects, g *v1alpha1.TargetGroup, i int) []targetReport {
	var out []targetReport
	for _, v := range inspect.ProxyViews(o, "") {
		report := v.Reports[g.Namespace]
		if !v.Live || v.OutOfService || report == nil {
			continue
		}
		for j := range report.Targets {
			if e := &report.Targets[j]; e.GroupUID == string(g.UID) && e.TargetUID == g.Spec.Targets[i].UID {
				out = append(out, targetReport{v, e})
			}
		}
	}
	return out
}

// checksStage reports the health check results for target i of g.
func checksStage(o *inspect.Objects, g *v1alpha1.TargetGroup, i int) output.Stage {
	r := output.Stage{Name: "checks", State: output.OK}
	m := inspect.TargetStatus(g, i)
	var since *metav1.Time
	if m != nil {
		since = m.Since
	}
	if o.AnyForbidden("proxies", "leases", "proxyreports", "loadbalancerclasses") {
		r.Message = "no failed health checks in the TargetGroup's status"
		switch {
		case m == nil || m.State != inspect.TargetUnhealthy:
		case inspect.MayBeHealthy(g, m):
			r.State, r.Reason, r.Since = output.Warning, v1alpha1.ReasonTargetsUnhealthy, since
			r.Message = "the target fails the health check on at least one Service's port; you do not have permission to read the results for its other ports"
			if m.Message != "" {
				r.Evidence = []output.Evidence{{State: output.Warning, Text: m.Message}}
			}
		default:
			r.State, r.Reason, r.Message, r.Since = output.Broken, v1alpha1.ReasonTargetsUnhealthy, m.Message, since
		}
		return r
	}
	pools := inspect.ProxyPoolsFor(o, g)
	if len(pools) == 0 {
		r.State, r.Message = output.Skipped, "the target is not health checked, because no proxy serves a LoadBalancer that selects it"
		return r
	}
	unhealthy := map[string]bool{}
	var others []string
	for _, s := range targetReports(o, g, i) {
		switch {
		case !slices.Contains(pools, s.proxy.Pool):
		case inspect.FailsGroupCheck(o, g.Namespace, s.entry):
			unhealthy[s.proxy.Name] = true
			text := strings.TrimSpace(fmt.Sprintf("%s: %s %s %s", s.proxy.Name, s.entry.Check, s.entry.Address, s.entry.Message))
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Broken, Text: text, Since: since})
		case s.entry.State == v1alpha1.ReportedUnhealthy && !slices.Contains(others, s.entry.Check):
			others = append(others, s.entry.Check)
		}
	}
	if len(others) > 0 {
		slices.Sort(others)
		r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: "the Node fails these Service-specific health checks, which is expected for a Service that has no Pod on the Node: " + diag.List(others, output.MaxListedNames)})
	}
	live := 0
	for _, v := range inspect.ProxyViews(o, "") {
		if v.Live && !v.OutOfService && v.Reported && slices.Contains(pools, v.Pool) {
			live++
		}
	}
	at := partialFailures(o, g, i)
	switch {
	case live == 0:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoProxies, "there is no live proxy to run health checks"
	case len(unhealthy) == 0:
		r.Message = fmt.Sprintf("the Node passes health checks from %s", output.Count(live, "live proxy"))
	case len(at) > 0:
		r.State, r.Reason = output.Warning, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("the Node fails health checks only on the node port of %s", diag.List(at, output.MaxListedNames))
	case len(unhealthy) < live:
		r.State, r.Reason = output.Warning, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("the Node fails health checks from %d of %d proxies; check the network between those proxies and the Node", len(unhealthy), live)
	default:
		r.State, r.Reason = output.Broken, v1alpha1.ReasonTargetsUnhealthy
		r.Message = fmt.Sprintf("the Node fails health checks from all live proxies (%d)", live)
		r.Fix = "Connect to the health check port from a proxy host. If the connection is refused, check that kube-proxy is running on the Node. If it times out, check the firewall and that the Node is up."
	}
	return r
}

// partialFailures returns the names of the LoadBalancers whose node port fails its health check on
// target i of g. It returns nil if every node port fails, or if the proxies do not health check
// each node port separately for g.
func partialFailures(o *inspect.Objects, g *v1alpha1.TargetGroup, i int) []string {
	if g.TCPFallbackReason() == "" {
		return nil
	}
	var fails []string
	passes := false
	for _, l := range inspect.SelectingLoadBalancers(o, g) {
		s := inspect.SnapshotOf(o, l)
		if s == nil || l.Spec.HealthCheck != nil {
			continue
		}
		for _, m := range inspect.EvaluateTargets(o, l, s) {
			switch {
			case m.ID != inspect.IDOf(g, i):
			case m.State == output.Broken:
				fails = append(fails, displayName(l))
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
