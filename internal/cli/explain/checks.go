package explain

import (
	"fmt"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// targetReport is one proxy's report entry for a target.
type targetReport struct {
	proxy *proxystate.Proxy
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

// checksStage reports, for "explain node", which proxies find that target i of g fails its health check. Failed
// checks of single Services do not count, because they are expected on a Node without a Pod of that Service. A
// user who cannot read the proxies' reports gets the summary in the TargetGroup's status.
func checksStage(o *inspect.Objects, g *v1alpha1.TargetGroup, i int) output.Stage {
	r := output.Stage{Name: "checks", State: output.OK}
	m := inspect.TargetStatus(g, i)
	var since *metav1.Time
	if m != nil {
		since = m.Since
	}
	if o.AnyForbidden("proxies", "leases", "proxyreports", "loadbalancerclasses") {
		r.Message = "no failed health checks in the TargetGroup's status"
		if m != nil && m.State == inspect.TargetUnhealthy {
			r.State, r.Reason, r.Message, r.Since = output.Broken, v1alpha1.ReasonTargetsUnhealthy, m.Message, since
		}
		return r
	}
	pools := inspect.ProxyPoolsFor(o, g)
	if len(pools) == 0 {
		r.State, r.Message = output.Skipped, "the target is not health checked, because no proxy serves a LoadBalancer or Route that selects it"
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
			text = o.WithoutAliases(inspect.IDOf(g, i), text)
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Broken, Text: text, Since: since})
		case s.entry.State == v1alpha1.ReportedUnhealthy && !slices.Contains(others, s.entry.Check):
			others = append(others, s.entry.Check)
		}
	}
	if len(others) > 0 {
		slices.Sort(others)
		r.Evidence = append(r.Evidence, output.Evidence{State: output.OK, Text: "the Node fails these Service-specific health checks, which is expected for a Service that has no Pod on the Node: " + diagnostic.List(others, output.MaxListedNames)})
	}
	live := 0
	for _, v := range inspect.ProxyViews(o, "") {
		if v.Live && !v.OutOfService && v.Reported && slices.Contains(pools, v.Pool) {
			live++
		}
	}
	switch {
	case live == 0:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoProxies, "there is no live proxy to run health checks"
	case len(unhealthy) == 0:
		r.Message = fmt.Sprintf("the Node passes health checks from %s", output.Count(live, "live proxy"))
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
