package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ExplainProxy reports whether a proxy is live and has applied the hub's configuration.
func ExplainProxy(o *Objects, name string) Explanation {
	e := Explanation{Kind: kindProxy, Subject: "Proxy " + name, Now: o.Now}
	i := slices.IndexFunc(o.Proxies, func(p *v1alpha1.Proxy) bool { return p.Name == name })
	if i < 0 {
		e.Stages = append(e.Stages, Stage{Name: "registered", State: Broken, Message: "the hub has no Proxy " + name,
			Fix: "List proxies with kubectl get proxies. If the proxy never registered, check its logs."})
		e.Stages = append(e.Stages, skippedStages("process", "hub", "applied", "ports", "targets", "releases")...)
		e.conclude()
		return e
	}
	p := o.Proxies[i]
	v := proxyView(o, p)
	process := processStage(o, p, v)
	e.Stages = append(e.Stages, registeredStage(o, p), process, hubStage(o, p))
	if process.State.isFailing() {
		e.Stages = append(e.Stages, skippedStages("applied", "ports", "targets")...)
	} else {
		e.Stages = append(e.Stages, appliedStage(o, p, v), portsStage(v), proxyTargetsStage(o, v))
		e.Stages = append(e.Stages, announcementStages(p)...)
	}
	e.Stages = append(e.Stages, releasesStage(o, v))
	e.conclude()
	return e
}

func registeredStage(o *Objects, p *v1alpha1.Proxy) Stage {
	r := Stage{Name: "registered", State: OK, Message: "pool " + p.Spec.Pool}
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
	if !used && !o.isForbidden("loadbalancerclasses") {
		r.State, r.Message = Warning, r.Message+": the proxy is idle because no LoadBalancerClass uses this pool"
	}
	return r
}

// processStage reports whether the proxy process is running and ready.
func processStage(o *Objects, p *v1alpha1.Proxy, v *ack.Proxy) Stage {
	state, text, since := proxyState(o, v)
	r := Stage{Name: "process", State: state, Message: text, Since: since}
	switch {
	case p.Spec.Fenced != nil:
		r.State, r.Reason = Broken, "Fenced"
	case p.Status.Phase == v1alpha1.ProxyDecommissioned:
		r.State, r.Reason = Broken, "Decommissioned"
	case !v.Live:
		r.Fix = "Check that the proxy is running and can reach the hub. If its host is permanently down, set spec.fenced on the Proxy to mark it as out of service, so that drains and address releases stop waiting for it."
	case state == Waiting:
		r.Reason = clusterv1.ReasonPending
		r.Fix = "Wait, or check the proxy's logs for progress."
	case state == Broken:
		if c := currentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0); c != nil {
			r.Reason, r.Message = c.Reason, c.Message
		}
		r.Fix = cmp.Or(Fix(r.Reason), "Check the proxy's logs.")
	case hubChangedCondition(p) != nil:
		r.State, r.Message, r.Since = OK, "live", nil
	}
	return r
}

// hubStage reports a problem if the proxy is recovering from a hub restore or last synced with a
// different hub.
func hubStage(o *Objects, p *v1alpha1.Proxy) Stage {
	r := Stage{Name: "hub", State: OK, Message: "the proxy is synced with this hub"}
	if c := hubChangedCondition(p); c != nil {
		r.State, r.Reason, r.Message, r.Since = Waiting, c.Reason, "the proxy keeps its last configuration because the hub may have been restored or replaced: "+c.Message, &c.LastTransitionTime
		return r
	}
	if o.HubUID != "" && p.Status.HubUID != "" && o.HubUID != p.Status.HubUID {
		r.State, r.Message = Warning, fmt.Sprintf("the proxy last synced with a different hub (UID %s); this hub's UID is %s", p.Status.HubUID, o.HubUID)
	}
	return r
}

// appliedStage compares the proxy's applied resource versions with the hub's objects.
func appliedStage(o *Objects, p *v1alpha1.Proxy, v *ack.Proxy) Stage {
	r := Stage{Name: "applied", State: OK, Message: fmt.Sprintf("the proxy serves %s and has applied changes up to these resource versions: LoadBalancers %d, TargetGroups %d, Addresses %d",
		count(int(p.Status.Frontends), "port"), v.Applied[ack.LoadBalancers], v.Applied[ack.TargetGroups], v.Applied[ack.Addresses])}
	newer := 0
	behind := func(o metav1.Object, applied ack.Version) {
		if version, err := ack.ParseVersion(o.GetResourceVersion()); err == nil && version > applied {
			newer++
		}
	}
	for _, l := range o.LoadBalancers {
		behind(l, v.Applied[ack.LoadBalancers])
	}
	for _, g := range o.TargetGroups {
		behind(g, v.Applied[ack.TargetGroups])
	}
	for _, a := range o.Addresses {
		behind(a, v.Applied[ack.Addresses])
	}
	if newer > 0 {
		r.State = Warning
		r.Message += fmt.Sprintf("; the proxy has not confirmed newer changes to %s yet (confirmation can take 10s)", count(newer, "object"))
	}
	if len(p.Status.UnconfirmedNamespaces) > 0 {
		r.State = Warning
		r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: fmt.Sprintf("the proxy cannot write ProxyReports in %s (%s), so it is unknown whether it applied changes there", count(len(p.Status.UnconfirmedNamespaces), "namespace"), diag.List(p.Status.UnconfirmedNamespaces, maxListedNames))})
	}
	return r
}

// portsStage lists the ports that the proxy reports as rejected or degraded.
func portsStage(v *ack.Proxy) Stage {
	r := Stage{Name: "ports", State: OK}
	rejected, degraded, failing := 0, 0, 0
	for _, namespace := range slices.Sorted(maps.Keys(v.Reports)) {
		report := v.Reports[namespace]
		for i := range report.Rejected {
			f := &report.Rejected[i]
			rejected++
			r.Reason = cmp.Or(r.Reason, f.Problem.Reason)
			r.Evidence = append(r.Evidence, Evidence{State: Broken, Text: fmt.Sprintf("rejected %s of LoadBalancer %s/%s: %s: %s", portName(f), namespace, f.LoadBalancer, f.Problem.Reason, f.Problem.Message)})
		}
		for i := range report.Degraded {
			f := &report.Degraded[i]
			if clusterv1.IsTrafficFailure(f.Problem.Reason) {
				failing++
				r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: fmt.Sprintf("%s/%s: %s: %s", namespace, f.LoadBalancer, f.Problem.Reason, f.Problem.Message)})
				if f.Problem.Reason == clusterv1.ReasonForwardingBlocked { // Only this reason points to a fault on the proxy's host, so the other reasons remain warnings.
					r.State, r.Reason = Broken, cmp.Or(r.Reason, f.Problem.Reason)
				}
				continue
			}
			if f.Problem.Reason == clusterv1.ReasonHealthChecksSlowed {
				r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: fmt.Sprintf("%s/%s: %s: raise the Tenant's spec.quota.healthChecksPerSecond", namespace, f.LoadBalancer, f.Problem.Reason)})
				continue
			}
			degraded++
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: fmt.Sprintf("the proxy serves %s of LoadBalancer %s/%s but ignores %s: %s: %s", portName(f), namespace, f.LoadBalancer, cmp.Or(f.Problem.Field, "a requested feature"), f.Problem.Reason, f.Problem.Message)})
		}
		if report.Truncated {
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: "the ProxyReport in namespace " + namespace + " is truncated, so some problems may not be shown"})
		}
	}
	r.Message = "all ports are served"
	switch {
	case rejected > 0:
		r.State, r.Message = Broken, fmt.Sprintf("the proxy does not serve all ports: it rejected %d, and ignores unsupported settings on %d", rejected, degraded)
	case failing > 0:
		r.State, r.Message = worse(r.State, Warning), "connections fail for "+count(failing, "LoadBalancer")
	case len(r.Evidence) > 0:
		r.State, r.Message = Warning, "the proxy rejected no ports, but ignores unsupported settings on "+count(degraded, "port")
	}
	r.Evidence = truncateEvidence(r.Evidence)
	return r
}

// proxyTargetsStage lists the targets that a proxy reports as unhealthy, and flags those that no
// other proxy reports.
func proxyTargetsStage(o *Objects, v *ack.Proxy) Stage {
	r := Stage{Name: "targets", State: OK, Message: "no unhealthy targets"}
	others := slices.DeleteFunc(proxyViews(o, v.Pool), func(x *ack.Proxy) bool { return x.Name == v.Name || !x.Live || x.OutOfService || !x.Reported })
	all, alone := map[targetID]bool{}, map[targetID]bool{}
	for _, namespace := range slices.Sorted(maps.Keys(v.Reports)) {
		report := v.Reports[namespace]
		for i := range report.Targets {
			m := &report.Targets[i]
			id := targetID{namespace, m.GroupUID, m.TargetUID}
			if !failsGroupCheck(o, namespace, m) || all[id] {
				continue
			}
			all[id] = true
			text := strings.TrimSpace(fmt.Sprintf("%s/%s %s: %s %s", namespace, m.Target, m.Address, m.Check, m.Message))
			if len(others) > 0 && !slices.ContainsFunc(others, func(x *ack.Proxy) bool { return reportsUnhealthy(o, x, id) }) {
				alone[id] = true
				text += "; only this proxy reports a failure, so check its network path to the target"
			}
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: text})
		}
	}
	if len(all) > 0 {
		r.State, r.Reason, r.Message = Warning, v1alpha1.ReasonTargetsUnhealthy, fmt.Sprintf("unhealthy targets: %d, including %d that the other proxies consider healthy", len(all), len(alone))
	}
	r.Evidence = truncateEvidence(r.Evidence)
	return r
}

// targetID identifies a target by namespace, TargetGroup UID and target UID.
type targetID struct{ namespace, group, target string }

func idOf(g *v1alpha1.TargetGroup, i int) targetID {
	return targetID{g.Namespace, string(g.UID), g.Spec.Targets[i].UID}
}

// reportsUnhealthy reports whether the target fails its TargetGroup's health check on proxy v.
func reportsUnhealthy(o *Objects, v *ack.Proxy, id targetID) bool {
	report := v.Reports[id.namespace]
	return report != nil && slices.ContainsFunc(report.Targets, func(m v1alpha1.ReportedTarget) bool {
		return m.GroupUID == id.group && m.TargetUID == id.target && failsGroupCheck(o, id.namespace, &m)
	})
}

// failsGroupCheck reports whether m is a failure of the TargetGroup's health check. It ignores
// per-LoadBalancer checks, which also fail on healthy Nodes that have no Pod of the Service.
func failsGroupCheck(o *Objects, namespace string, m *v1alpha1.ReportedTarget) bool {
	if m.State != v1alpha1.ReportedUnhealthy {
		return false
	}
	i := slices.IndexFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool { return g.Namespace == namespace && string(g.UID) == m.GroupUID })
	return i < 0 || translate.AppliesToTargetGroup(o.TargetGroups[i].Spec.HealthCheck, m.Check)
}

// releasesStage lists the addresses that cannot be reused until proxy v confirms that it stopped
// serving them.
func releasesStage(o *Objects, v *ack.Proxy) Stage {
	r := Stage{Name: "releases", State: OK, Message: "the proxy does not block the reuse of any address"}
	if o.isForbidden("addresses") {
		return Stage{Name: "releases", State: Skipped, Message: "no permission to list Addresses"}
	}
	for _, a := range o.Addresses {
		if a.Spec.Phase == v1alpha1.AddressReleasing && a.Spec.ProxyPool == v.Pool && len(releaseBlockers(o, a, v)) > 0 {
			r.Evidence = append(r.Evidence, Evidence{State: Warning, Text: a.Spec.Address + " of " + holderNames(a), Since: a.Spec.ReleasingSince})
		}
	}
	if n := len(r.Evidence); n > 0 {
		r.State, r.Reason, r.Message = Warning, clusterv1.ReasonReleaseBlocked, fmt.Sprintf("%d addresses cannot be reused until this proxy confirms that it stopped serving them", n)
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
func truncateEvidence(all []Evidence) []Evidence {
	slices.SortStableFunc(all, func(a, b Evidence) int { return cmp.Compare(rank(a.State), rank(b.State)) })
	if len(all) <= maxEvidence {
		return all
	}
	return append(all[:maxEvidence:maxEvidence], Evidence{State: Warning, Text: fmt.Sprintf("and %d more; see kubectl get proxyreports -A", len(all)-maxEvidence)})
}

func portName(f *v1alpha1.FrontendProblem) string {
	if f.Port == 0 {
		return "all ports"
	}
	return fmt.Sprintf("%s/%d", cmp.Or(f.Protocol, clusterv1.ProtocolTCP), f.Port)
}
