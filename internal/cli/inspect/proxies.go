package inspect

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ProxyViews returns the liveness, applied resource versions and reports of each proxy in a pool,
// sorted by name. If pool is "", it returns all proxies.
func ProxyViews(o *Objects, pool string) []*proxystate.Proxy {
	var out []*proxystate.Proxy
	for _, p := range o.Proxies {
		if pool == "" || p.Spec.Pool == pool {
			out = append(out, ProxyView(o, p))
		}
	}
	slices.SortFunc(out, func(a, b *proxystate.Proxy) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// ProxyView combines p with its Lease and ProxyReports into the proxystate.Proxy that the manager also
// evaluates, so that commands reach the same conclusions. A command cannot watch the Lease, so it uses
// the renewal time to decide whether the proxy is live.
func ProxyView(o *Objects, p *v1alpha1.Proxy) *proxystate.Proxy {
	lease := o.Lease(v1alpha1.SystemNamespace, p.Name)
	ago, ok := o.LeaseAge(lease)
	// The CLI reads ProxyReports after Proxies, so the reports are at least as recent as the Proxies.
	observed := proxystate.Observation{Live: ok && ago < proxystate.LeaseTimeout, Renewed: true, ReportsCurrent: true, Reports: map[string]*v1alpha1.ProxyReport{}}
	if lease != nil {
		observed.Lease, _ = proxystate.ParseLease(lease.Annotations) // If the annotations are invalid, only the Proxy's status is used.
	}
	for _, r := range o.Reports {
		if r.Name == p.Name {
			observed.Reports[r.Namespace] = r
		}
	}
	return proxystate.NewProxy(p, observed)
}

// ProxyState tells the CLI whether a proxy's process is in service, live and ready. It returns the state, a
// description and, if known, the time of the last transition. It ignores faults in the proxy's traffic, which
// HealthOf adds.
func ProxyState(o *Objects, v *proxystate.Proxy) (output.State, string, *metav1.Time) {
	p, lease := o.Proxy(v.Name), o.Lease(v1alpha1.SystemNamespace, v.Name)
	ago, renewed := o.LeaseAge(lease)
	switch {
	case v.Fenced:
		return output.Broken, fmt.Sprintf("taken out of service (spec.fenced) by %s: %s", p.Spec.Fenced.By, p.Spec.Fenced.Reason), nil
	case p.Status.Phase == v1alpha1.ProxyDecommissioned:
		return output.Skipped, "decommissioned", nil
	case !renewed:
		return output.Broken, "unreachable: the proxy has never renewed its Lease", nil
	case !v.Live:
		return output.Broken, fmt.Sprintf("unreachable: Lease last renewed %s ago", output.FormatDuration(ago)), &metav1.Time{Time: lease.Spec.RenewTime.Time}
	case hubChangedCondition(p) != nil:
		c := hubChangedCondition(p)
		return output.Warning, fmt.Sprintf("serving its last configuration until the hub has recovered: %s: %s", c.Reason, c.Message), &c.LastTransitionTime
	case !v.Reported && isDecommissioning(p):
		return output.Waiting, "decommissioning: draining open connections", nil
	case !v.Reported && (v.Loading || v.NotReady == ""):
		return output.Waiting, "starting: no configuration applied yet", nil
	}
	// Unknown is the manager's mark for an expired Lease, which the proxy has renewed since.
	if c := CurrentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0); c != nil && c.Status == metav1.ConditionFalse {
		return output.Broken, c.Reason + ": " + c.Message, &c.LastTransitionTime
	}
	return output.OK, fmt.Sprintf("live (Lease renewed %s ago)", output.FormatDuration(ago)), nil
}

// ForwardsDespiteFault reports whether a proxy that is not ready still forwards TCP and UDP. It does if its Envoy is
// missing or hangs, or if it keeps its previous configuration.
func ForwardsDespiteFault(v *proxystate.Proxy) bool {
	return v.Serving() && (v.NotReady == clusterv1.ReasonDataplaneUnavailable || v.NotReady == "ApplyFailed")
}

// hubChangedCondition returns the HubChanged condition if the proxy is keeping its last configuration
// because the hub was restored or replaced, and nil otherwise.
func hubChangedCondition(p *v1alpha1.Proxy) *metav1.Condition {
	if c := CurrentCondition(p.Status.Conditions, v1alpha1.ConditionHubChanged, 0); c != nil && c.Status == metav1.ConditionTrue {
		return c
	}
	return nil
}

func isDecommissioning(p *v1alpha1.Proxy) bool {
	c := CurrentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0)
	return c != nil && c.Reason == "Decommissioning"
}

// DescribeReleaseBlockers returns a message suffix that names the proxies blocking the release of
// a, or "" if none are known.
func DescribeReleaseBlockers(o *Objects, a *v1alpha1.Address) string {
	if o.IsForbidden("proxies") || o.IsForbidden("leases") {
		return ""
	}
	waiting := ReleaseBlockers(o, a, ProxyViews(o, a.Spec.ProxyPool)...)
	if len(waiting) == 0 {
		return ""
	}
	return ", waiting for proxies: " + proxystate.FormatWaiting(waiting)
}

// ReleaseBlockers returns the proxies that have not confirmed that they stopped serving Address a.
// Users may lack permission to read Namespaces. One counts as deleted if it has no ProxyReport,
// although the proxies are live and would write one.
func ReleaseBlockers(o *Objects, a *v1alpha1.Address, proxies ...*proxystate.Proxy) []proxystate.Waiting {
	release := proxystate.Release{Name: a.Name, UID: string(a.UID)}
	release.Version, _ = proxystate.ParseVersion(a.ResourceVersion) // If the resource version is invalid, a proxy counts as having released the address only if its ProxyReport says so.
	release.IgnoreUnreachable = slices.ContainsFunc(o.Pools, func(p *v1alpha1.AddressPool) bool {
		return p.Name == a.Spec.Pool && p.Spec.UnreachableProxyPolicy == kube.UnreachableProxyRelease
	})

	isUnreachable := func(p *proxystate.Proxy) bool { return !p.Live && !p.OutOfService }
	for _, h := range a.Spec.Holders {
		hasReports := slices.ContainsFunc(o.Reports, func(r *v1alpha1.ProxyReport) bool { return r.Namespace == h.Namespace })
		if hasReports || slices.ContainsFunc(proxies, isUnreachable) {
			release.Namespaces = append(release.Namespaces, h.Namespace)
		} else {
			release.LacksNamespace = true
		}
	}
	return proxystate.PendingRelease(release, proxies)
}

// ProxyProcessStage reports whether the proxy process is running and ready.
func ProxyProcessStage(o *Objects, p *v1alpha1.Proxy, v *proxystate.Proxy) output.Stage {
	state, text, since := ProxyState(o, v)
	r := output.Stage{Name: "process", State: state, Message: text, Since: since}
	switch {
	case p.Spec.Fenced != nil:
		r.State, r.Reason = output.Broken, "Fenced"
		r.Fix = "Remove spec.fenced to return the proxy to service. If its host is permanently gone, delete the Proxy."
	case p.Status.Phase == v1alpha1.ProxyDecommissioned:
		r.State, r.Reason = output.Broken, "Decommissioned"
	case !v.Live:
		r.Fix = "Drains and address releases wait while " + diagnostic.UnreachableProxies(p.Name) + "."
	case state == output.Waiting:
		r.Reason = clusterv1.ReasonPending
		r.Fix = "Wait, or check the proxy's logs for progress."
	case state == output.Broken:
		if c := CurrentCondition(p.Status.Conditions, v1alpha1.ConditionReady, 0); c != nil {
			r.Reason, r.Message = c.Reason, c.Message
		}
		r.Fix = cmp.Or(output.Fix(r.Reason), "Check the proxy's logs.")
	case hubChangedCondition(p) != nil:
		r.State, r.Message, r.Since = output.OK, "live", nil
	}
	return r
}

// ProxyHubStage reports a problem if the proxy is recovering from a hub restore or last synced with a
// different hub.
func ProxyHubStage(o *Objects, p *v1alpha1.Proxy) output.Stage {
	r := output.Stage{Name: "hub", State: output.OK, Message: "the proxy is synced with this hub"}
	if c := hubChangedCondition(p); c != nil {
		r.State, r.Reason, r.Message, r.Since = output.Waiting, c.Reason, "the proxy keeps its last configuration because the hub may have been restored or replaced: "+c.Message, &c.LastTransitionTime
		return r
	}
	if o.HubUID != "" && p.Status.HubUID != "" && o.HubUID != p.Status.HubUID {
		r.State, r.Message = output.Warning, fmt.Sprintf("the proxy last synced with a different hub (UID %s); this hub's UID is %s", p.Status.HubUID, o.HubUID)
	}
	return r
}

// ProxyKernelStages returns a finding for each kernel feature that a proxy reports as missing on its host, and
// one if the proxy cannot serve tunnels. A missing optional feature is only a warning. A proxy that is out of
// service has no findings.
func ProxyKernelStages(p *v1alpha1.Proxy, v *proxystate.Proxy) []output.Stage {
	if v.OutOfService {
		return nil
	}

	var stages []output.Stage
	for _, f := range p.Status.MissingKernelFeatures {
		s := output.Stage{
			Name:    "kernel",
			State:   output.Warning,
			Reason:  "KernelFeatureMissing",
			Message: fmt.Sprintf("the kernel lacks the feature %s: %s", f.Name, f.Effect),
			Fix:     fmt.Sprintf("Use a kernel with %s. Then restart the proxy.", f.Needs),
		}
		if f.Required {
			s.State = output.Broken
		}
		stages = append(stages, s)
	}
	if tunnel := p.Status.Tunnel; tunnel != nil && tunnel.Error != "" {
		stages = append(stages, output.Stage{
			Name:    StageTunnel,
			State:   output.Broken,
			Message: "cannot serve tunnels: " + tunnel.Error,
			Fix:     "Check the proxy's logs, and the requirements in docs/reference/tunnel.md.",
		})
	}
	return stages
}

// AnnouncementSeverity returns the state for an Announcing condition that is not true.
func AnnouncementSeverity(c *metav1.Condition) output.State {
	switch c.Reason {
	case v1alpha1.ReasonProxyDraining, v1alpha1.ReasonPeerClaimIgnored, v1alpha1.ReasonPeerConflict, v1alpha1.ReasonFlowExchangeFailed:
		return output.Warning
	default:
		return output.Broken
	}
}

// HostAddresses returns the addresses of the hosts in a proxy pool.
func (o *Objects) HostAddresses(pool string) (out []netip.Addr) {
	for _, v := range ProxyViews(o, pool) {
		out = append(out, v.Addresses...)
	}
	return out
}
