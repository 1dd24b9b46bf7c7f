package explain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Proxy reports whether a proxy is live and has applied the hub's configuration.
func Proxy(o *inspect.Objects, name string) Explanation {
	e := Explanation{Kind: kindProxy, Subject: "Proxy " + name, Now: o.Now}
	i := slices.IndexFunc(o.Proxies, func(p *v1alpha1.Proxy) bool { return p.Name == name })
	if i < 0 {
		e.Stages = append(e.Stages, output.Stage{Name: "registered", State: output.Broken, Message: "the hub has no Proxy " + name,
			Fix: "List proxies with kubectl get proxies. If the proxy never registered, check its logs."})
		e.Stages = append(e.Stages, skippedStages("process", "hub", "applied", "ports", "targets", "releases")...)
		e.conclude()
		return e
	}
	p := o.Proxies[i]
	v := inspect.ProxyView(o, p)
	process := inspect.ProxyProcessStage(o, p, v)
	e.Stages = append(e.Stages, registeredStage(o, p), process, inspect.ProxyHubStage(o, p))
	e.Stages = append(e.Stages, inspect.ProxyKernelStages(p, v)...)
	e.isServing = v.Serving() && v.Fitness != v1alpha1.ProxyFailing
	if process.State.IsFailing() && !e.isServing {
		e.Stages = append(e.Stages, skippedStages("applied", "ports", "targets")...)
	} else {
		e.Stages = append(e.Stages, appliedStage(o, p, v), portsStage(v), proxyTargetsStage(o, v))
		e.Stages = append(e.Stages, announcementStages(p)...)
	}
	if h := inspect.HealthOf(o, v); h.State == output.Broken && e.FirstFailure() == nil {
		h.Name = "traffic"
		e.Stages = append(e.Stages, h.Stage)
	}
	e.Stages = append(e.Stages, releasesStage(o, v))
	e.conclude()
	return e
}

// registeredStage describes the pool, zone, data plane and version of a proxy. It warns if no LoadBalancerClass uses
// the pool, because the proxy then has nothing to serve.
func registeredStage(o *inspect.Objects, p *v1alpha1.Proxy) output.Stage {
	r := output.Stage{Name: "registered", State: output.OK, Message: "pool " + p.Spec.Pool}
	if p.Spec.Zone != "" {
		r.Message += ", zone " + p.Spec.Zone
	}
	if p.Status.Dataplane != "" {
		r.Message += ", data plane " + p.Status.Dataplane
	}
	if p.Status.Version != "" {
		r.Message += ", version " + p.Status.Version
	}
	used := slices.ContainsFunc(o.Classes, func(c *v1alpha1.LoadBalancerClass) bool {
		return c.Spec.Proxy != nil && c.Spec.Proxy.Pool == p.Spec.Pool
	})
	if !used && !o.IsForbidden("loadbalancerclasses") {
		r.State, r.Message = output.Warning, r.Message+": the proxy is idle because no LoadBalancerClass uses this pool"
	}
	return r
}

// appliedStage warns if the hub has LoadBalancers, TargetGroups or Addresses that are newer than the resource
// versions which the proxy has acknowledged. It also warns about namespaces in which the proxy cannot write its
// ProxyReports.
func appliedStage(o *inspect.Objects, p *v1alpha1.Proxy, v *proxystate.Proxy) output.Stage {
	r := output.Stage{Name: "applied", State: output.OK, Message: fmt.Sprintf("the proxy serves %s and has applied changes up to these resource versions: LoadBalancers %d, TargetGroups %d, Addresses %d",
		output.Count(int(p.Status.Frontends), "port"), v.Applied[proxystate.LoadBalancers], v.Applied[proxystate.TargetGroups], v.Applied[proxystate.Addresses])}
	newer := 0
	classes := tenancy.ClassesByPool(slices.Values(o.Classes))
	tenants := tenancy.TenantsByNamespace(slices.Values(o.Tenants))
	behind := func(o metav1.Object, applied proxystate.Version) {
		if t := tenants[o.GetNamespace()]; t != nil && !classes.Allows(t, v.Pool) {
			return // The proxy does not watch the Tenants of other pools.
		}
		if version, err := proxystate.ParseVersion(o.GetResourceVersion()); err == nil && version > applied {
			newer++
		}
	}
	for _, l := range o.LoadBalancers {
		behind(l, v.Applied[proxystate.LoadBalancers])
	}
	for _, g := range o.TargetGroups {
		behind(g, v.Applied[proxystate.TargetGroups])
	}
	for _, a := range o.Addresses {
		if a.Spec.ProxyPool == v.Pool {
			behind(a, v.Applied[proxystate.Addresses])
		}
	}
	if newer > 0 {
		r.State = output.Warning
		r.Message += fmt.Sprintf("; the proxy has not confirmed newer changes to %s yet (confirmation can take 10s)", output.Count(newer, "object"))
	}
	if len(p.Status.UnconfirmedNamespaces) > 0 {
		r.State = output.Warning
		r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("the proxy cannot write ProxyReports in %s (%s), so it is unknown whether it applied changes there", output.Count(len(p.Status.UnconfirmedNamespaces), "namespace"), diagnostic.List(p.Status.UnconfirmedNamespaces, output.MaxListedNames))})
	}
	return r
}

// portsStage lists the ports that the proxy reports as rejected or degraded.
func portsStage(v *proxystate.Proxy) output.Stage {
	r := output.Stage{Name: "ports", State: output.OK}
	rejected, degraded, failing := 0, 0, 0
	for _, namespace := range slices.Sorted(maps.Keys(v.Reports)) {
		report := v.Reports[namespace]
		for i := range report.Rejected {
			f := &report.Rejected[i]
			rejected++
			r.Reason = cmp.Or(r.Reason, f.Problem.Reason)
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Broken, Text: fmt.Sprintf("rejected %s of LoadBalancer %s/%s: %s: %s", portName(f), namespace, f.LoadBalancer, f.Problem.Reason, f.Problem.Message)})
		}
		for i := range report.Degraded {
			f := &report.Degraded[i]
			if clusterv1.IsTrafficFailure(f.Problem.Reason) {
				failing++
				r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("%s/%s: %s: %s", namespace, f.LoadBalancer, f.Problem.Reason, f.Problem.Message)})
				if f.Problem.Reason == clusterv1.ReasonForwardingBlocked { // Only this reason points to a fault on the proxy's host, so the other reasons remain warnings.
					r.State, r.Reason = output.Broken, cmp.Or(r.Reason, f.Problem.Reason)
				}
				continue
			}
			if f.Problem.Reason == clusterv1.ReasonHealthChecksSlowed {
				r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("%s/%s: %s: raise the Tenant's spec.quota.healthChecksPerSecond", namespace, f.LoadBalancer, f.Problem.Reason)})
				continue
			}
			degraded++
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: fmt.Sprintf("the proxy serves %s of LoadBalancer %s/%s but ignores %s: %s: %s", portName(f), namespace, f.LoadBalancer, cmp.Or(f.Problem.Field, "a requested feature"), f.Problem.Reason, f.Problem.Message)})
		}
		if report.Truncated {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: "the ProxyReport in namespace " + namespace + " is truncated, so some problems may not be shown"})
		}
	}
	r.Message = "all ports are served"
	switch {
	case rejected > 0:
		r.State, r.Message = output.Broken, fmt.Sprintf("the proxy does not serve all ports: it rejected %d, and ignores unsupported settings on %d", rejected, degraded)
	case failing > 0:
		r.State, r.Message = output.Worse(r.State, output.Warning), "connections fail for "+output.Count(failing, "LoadBalancer")
	case len(r.Evidence) > 0:
		r.State, r.Message = output.Warning, "the proxy rejected no ports, but ignores unsupported settings on "+output.Count(degraded, "port")
	}
	r.Evidence = truncateEvidence(r.Evidence)
	return r
}

// proxyTargetsStage lists the targets that a proxy reports as unhealthy, and flags those that no
// other proxy reports.
func proxyTargetsStage(o *inspect.Objects, v *proxystate.Proxy) output.Stage {
	r := output.Stage{Name: "targets", State: output.OK, Message: "no unhealthy targets"}
	others := slices.DeleteFunc(inspect.ProxyViews(o, v.Pool), func(x *proxystate.Proxy) bool { return x.Name == v.Name || !x.Live || x.OutOfService || !x.Reported })
	all, alone := map[inspect.TargetID]bool{}, map[inspect.TargetID]bool{}
	for _, namespace := range slices.Sorted(maps.Keys(v.Reports)) {
		report := v.Reports[namespace]
		for i := range report.Targets {
			m := &report.Targets[i]
			id := inspect.TargetID{Namespace: namespace, GroupUID: m.GroupUID, TargetUID: m.TargetUID}
			if !inspect.FailsGroupCheck(o, namespace, m) || all[id] {
				continue
			}
			all[id] = true
			text := strings.TrimSpace(fmt.Sprintf("%s/%s %s: %s %s", namespace, m.Target, m.Address, m.Check, m.Message))
			text = o.WithoutAliases(id, text)
			if len(others) > 0 && !slices.ContainsFunc(others, func(x *proxystate.Proxy) bool { return inspect.ReportsUnhealthy(o, x, id) }) {
				alone[id] = true
				text += "; only this proxy reports a failure, so check its network path to the target"
			}
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: text})
		}
	}
	if len(all) > 0 {
		r.State, r.Reason, r.Message = output.Warning, v1alpha1.ReasonTargetsUnhealthy, fmt.Sprintf("unhealthy targets: %d, including %d that the other proxies consider healthy", len(all), len(alone))
	}
	r.Evidence = truncateEvidence(r.Evidence)
	return r
}

// releasesStage lists the addresses that cannot be reused until proxy v confirms that it stopped
// serving them.
func releasesStage(o *inspect.Objects, v *proxystate.Proxy) output.Stage {
	r := output.Stage{Name: "releases", State: output.OK, Message: "the proxy does not block the reuse of any address"}
	if o.IsForbidden("addresses") {
		return output.Stage{Name: "releases", State: output.Skipped, Message: o.Cannot("list Addresses")}
	}
	for _, a := range o.Addresses {
		if a.Spec.Phase == v1alpha1.AddressReleasing && a.Spec.ProxyPool == v.Pool && len(inspect.ReleaseBlockers(o, a, v)) > 0 {
			r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: a.Spec.Address + " of " + holderNames(a), Since: a.Spec.ReleasingSince})
		}
	}
	if n := len(r.Evidence); n > 0 {
		r.State, r.Reason, r.Message = output.Warning, clusterv1.ReasonReleaseBlocked, fmt.Sprintf("%d addresses cannot be reused until this proxy confirms that it stopped serving them", n)
		if n == 1 {
			r.Message = "1 address cannot be reused until this proxy confirms that it stopped serving it"
		}
	}
	r.Evidence = truncateEvidence(r.Evidence)
	return r
}

// maxEvidence is the maximum number of findings listed per stage.
const maxEvidence = 20

// truncateEvidence keeps the most severe findings and replaces the rest with a count.
func truncateEvidence(all []output.Evidence) []output.Evidence {
	slices.SortStableFunc(all, func(a, b output.Evidence) int { return a.State.Compare(b.State) })
	if len(all) <= maxEvidence {
		return all
	}
	return append(all[:maxEvidence:maxEvidence], output.Evidence{State: output.Warning, Text: fmt.Sprintf("and %d more; see kubectl get proxyreports -A", len(all)-maxEvidence)})
}

func portName(f *v1alpha1.FrontendProblem) string {
	if f.Port == 0 {
		return "all ports"
	}
	return fmt.Sprintf("%s/%d", cmp.Or(f.Protocol, clusterv1.ProtocolTCP), f.Port)
}
