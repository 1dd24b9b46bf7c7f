package cli

import (
	"cmp"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/kube"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	managerLease = v1alpha1.ManagerLease
	leaseTimeout = ack.LeaseTimeout
)

// proxyViews returns the liveness, applied resource versions and reports of each proxy in a pool,
// sorted by name. If pool is "", it returns all proxies.
func proxyViews(o *Objects, pool string) []*ack.Proxy {
	var out []*ack.Proxy
	for _, p := range o.Proxies {
		if pool == "" || p.Spec.Pool == pool {
			out = append(out, proxyView(o, p))
		}
	}
	slices.SortFunc(out, func(a, b *ack.Proxy) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

func proxyView(o *Objects, p *v1alpha1.Proxy) *ack.Proxy {
	lease := o.lease(v1alpha1.SystemNamespace, p.Name)
	ago, ok := o.leaseAge(lease)
	// The CLI reads ProxyReports after Proxies, so the reports are at least as recent as the Proxies.
	observed := ack.Observation{Live: ok && ago < leaseTimeout, Renewed: true, ReportsCurrent: true, Reports: map[string]*v1alpha1.ProxyReport{}}
	if lease != nil {
		observed.Lease, _ = ack.ParseLease(lease.Annotations) // If the annotations are invalid, only the Proxy's status is used.
	}
	for _, r := range o.Reports {
		if r.Name == p.Name {
			observed.Reports[r.Namespace] = r
		}
	}
	return ack.NewProxy(p, observed)
}

// proxyState returns a proxy's state, a description and, if known, the time of the last transition.
func proxyState(o *Objects, v *ack.Proxy) (State, string, *metav1.Time) {
	i := slices.IndexFunc(o.Proxies, func(p *v1alpha1.Proxy) bool { return p.Name == v.Name })
	p, lease := o.Proxies[i], o.lease(v1alpha1.SystemNamespace, v.Name)
	ago, renewed := o.leaseAge(lease)
	switch {
	case p.Spec.Fenced != nil:
		return Skipped, fmt.Sprintf("taken out of service (spec.fenced) by %s: %s", p.Spec.Fenced.By, p.Spec.Fenced.Reason), nil
	case p.Status.Phase == v1alpha1.ProxyDecommissioned:
		return Skipped, "decommissioned", nil
	case !renewed:
		return Broken, "unreachable: the proxy has never renewed its Lease", nil
	case !v.Live:
		return Broken, fmt.Sprintf("unreachable: Lease last renewed %s ago", formatDuration(ago)), &metav1.Time{Time: lease.Spec.RenewTime.Time}
	case hubChangedCondition(p) != nil:
		c := hubChangedCondition(p)
		return Warning, fmt.Sprintf("serving its last configuration until the hub has recovered: %s: %s", c.Reason, c.Message), &c.LastTransitionTime
	case !v.Reported && isDecommissioning(p):
		return Waiting, "decommissioning: draining open connections", nil
	case !v.Reported:
		return Waiting, "starting: no configuration applied yet", nil
	}
	if c := currentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0); c != nil && c.Status != metav1.ConditionTrue {
		return Broken, c.Reason + ": " + c.Message, &c.LastTransitionTime
	}
	return OK, fmt.Sprintf("live (Lease renewed %s ago)", formatDuration(ago)), nil
}

// hubChangedCondition returns the HubChanged condition if the proxy is keeping its last configuration
// because the hub was restored or replaced, and nil otherwise.
func hubChangedCondition(p *v1alpha1.Proxy) *metav1.Condition {
	if c := currentCondition(p.Status.Conditions, v1alpha1.ConditionHubChanged, 0); c != nil && c.Status == metav1.ConditionTrue {
		return c
	}
	return nil
}

func isDecommissioning(p *v1alpha1.Proxy) bool {
	c := currentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0)
	return c != nil && c.Reason == "Decommissioning"
}

// programmedStage reports the Programmed condition of l and its current state on each proxy.
func programmedStage(o *Objects, l *clusterv1.LoadBalancer) Stage {
	r := Stage{Name: "programmed", State: Waiting, Reason: clusterv1.ReasonPending, Message: fmt.Sprintf("the manager has not reconciled generation %d yet", l.Generation)}
	c := currentCondition(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	if c != nil {
		r.fromCondition(c, Broken)
		if c.Status != metav1.ConditionTrue && (c.Reason == clusterv1.ReasonPending || c.Reason == clusterv1.ReasonWaitingForProxies) {
			r.State = Waiting
		}
	} else if ev, dead := managerEvidence(o); dead {
		r.State, r.Evidence, r.Fix = Broken, []Evidence{ev}, "Check that the manager is running, and check its logs."
	}
	if r.State == OK {
		r.Message = o.describeBackend(l).Programmed
		if d := currentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation); d != nil && d.Status == metav1.ConditionTrue &&
			(d.Reason == clusterv1.ReasonPartiallyServed || d.Reason == clusterv1.ReasonNotServed) {
			r.State, r.Reason, r.Message, r.Since = Broken, d.Reason, d.Message, &d.LastTransitionTime
		}
	}
	if r.State == Broken && (r.Reason == clusterv1.ReasonPartiallyServed || r.Reason == clusterv1.ReasonNotServed) {
		r.Fix = portFix(l)
	}
	_, class := o.classOf(l)
	if o.backendOf(l).Delegated {
		return r
	}
	if o.isForbidden("proxies") || o.isForbidden("loadbalancerclasses") || o.isForbidden("leases") {
		r.Evidence = append(r.Evidence, Evidence{State: Skipped, Text: "no permission to read proxy status"})
		return r
	}
	if class == nil || class.Spec.Proxy == nil {
		return r
	}
	serving, unreachable := 0, 0
	for _, v := range proxyViews(o, class.Spec.Proxy.Pool) {
		e := proxyEvidence(o, l, v, r.State == OK || c != nil && c.Status == metav1.ConditionTrue)
		switch {
		case e.State == OK, e.State == Warning:
			serving++
		case !v.Live && !v.OutOfService:
			unreachable++
		}
		r.Evidence = append(r.Evidence, e)
	}
	switch {
	case r.State == OK && serving == 0:
		// The Programmed condition stays true even if all proxies go down later.
		r.State, r.Reason, r.Message, r.Since = Broken, clusterv1.ReasonNoProxies, "the LoadBalancer was programmed, but no live proxy serves it now", nil
	case r.State == OK && unreachable > 0:
		r.State, r.Reason, r.Since = Warning, "", nil
		r.Message = fmt.Sprintf("%s; unreachable proxies: %d", onProxies(serving), unreachable)
	case r.State == OK:
		r.Message = onProxies(serving)
	}
	if !r.State.isFailing() && l.Status.AnnouncedBy != "" {
		r.Message += "; announced by " + l.Status.AnnouncedBy
	}
	return r
}

// portFix returns the fix for the first port error that has a known fix, or "".
func portFix(l *clusterv1.LoadBalancer) string {
	for _, p := range l.Status.Ports {
		if fix := Fix(p.Error); p.Error != "" && fix != "" {
			return fmt.Sprintf("%s/%d: %s", p.Protocol, p.Port, fix)
		}
	}
	return ""
}

func onProxies(n int) string {
	if n == 1 {
		return "on 1 proxy"
	}
	return fmt.Sprintf("on %d proxies", n)
}

// proxyEvidence reports the state of l on one proxy. programmed is true if the manager has
// confirmed that all live proxies applied l.
func proxyEvidence(o *Objects, l *clusterv1.LoadBalancer, v *ack.Proxy, programmed bool) Evidence {
	state, text, since := proxyState(o, v)
	if state != OK {
		return Evidence{State: state, Text: v.Name + ": " + text, Since: since}
	}
	if report := v.Reports[l.Namespace]; report != nil {
		for _, f := range report.Rejected {
			if f.LoadBalancer == l.Name {
				return Evidence{State: Broken, Text: fmt.Sprintf("%s: rejected %s: %s: %s", v.Name, portName(&f), f.Problem.Reason, f.Problem.Message)}
			}
		}
	}
	if programmed {
		return Evidence{State: OK, Text: v.Name + ": serving, " + text}
	}
	version, err := ack.ParseVersion(l.ResourceVersion)
	if err == nil && v.Applied[ack.LoadBalancers] >= version {
		return Evidence{State: OK, Text: fmt.Sprintf("%s: up to date: the proxy has applied resource version %d, which includes the LoadBalancer's latest change (%d)", v.Name, v.Applied[ack.LoadBalancers], version)}
	}
	return Evidence{State: Waiting, Text: fmt.Sprintf("%s: not up to date: the proxy has applied resource version %d, but the LoadBalancer's latest change is %s", v.Name, v.Applied[ack.LoadBalancers], l.ResourceVersion)}
}

// describeReleaseBlockers returns a message suffix that names the proxies blocking the release of
// a, or "" if none are known.
func describeReleaseBlockers(o *Objects, a *v1alpha1.Address) string {
	if o.isForbidden("proxies") || o.isForbidden("leases") {
		return ""
	}
	waiting := releaseBlockers(o, a, proxyViews(o, a.Spec.ProxyPool)...)
	for i := range waiting {
		if waiting[i].Unreachable {
			waiting[i].Reason = "is unreachable"
		}
	}
	if len(waiting) == 0 {
		return ""
	}
	return ", waiting for proxies: " + ack.FormatWaiting(waiting)
}

// releaseBlockers returns the proxies that have not confirmed that they stopped serving Address a.
// It does not check whether the namespaces of the Address's LoadBalancers still exist, and treats
// them all as existing.
func releaseBlockers(o *Objects, a *v1alpha1.Address, proxies ...*ack.Proxy) []ack.Waiting {
	release := ack.Release{Name: a.Name, UID: string(a.UID)}
	release.Version, _ = ack.ParseVersion(a.ResourceVersion) // If the resource version is invalid, a proxy counts as having released the address only if its ProxyReport says so.
	release.IgnoreUnreachable = slices.ContainsFunc(o.Pools, func(p *v1alpha1.AddressPool) bool {
		return p.Name == a.Spec.Pool && p.Spec.UnreachableProxyPolicy == kube.UnreachableProxyRelease
	})
	for _, h := range a.Spec.Holders {
		release.Namespaces = append(release.Namespaces, h.Namespace)
	}
	return ack.PendingRelease(release, proxies)
}
