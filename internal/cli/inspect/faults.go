package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ProxyHealth combines everything that is wrong with one proxy, so that commands report it once.
type ProxyHealth struct {
	output.Stage
	// Failures lists the LoadBalancers whose connections fail because of this proxy.
	Failures []proxystate.Failure
	// CutOff lists the TargetGroups that have a healthy target on a peer, but none on this proxy.
	CutOff []*v1alpha1.TargetGroup
	// affectsAll is true if the fault is not limited to Failures and CutOff.
	affectsAll bool
}

// HealthOf evaluates a proxy's process, its announcement and its traffic.
func HealthOf(o *Objects, v *proxystate.Proxy) *ProxyHealth {
	p := o.Proxy(v.Name)
	h := &ProxyHealth{}
	h.State, h.Message, h.Since = ProxyState(o, v)
	if h.State == output.Broken {
		h.Fix = ProxyProcessStage(o, p, v).Fix
		h.affectsAll = true
	}
	if !v.Serving() {
		return h
	}

	pool := ProxyViews(o, v.Pool)
	h.addAnnouncement(p, pool)
	h.addOutdone(v, pool)
	h.addFailures(o, v.OwnFailures(pool))
	h.addCutOff(o, v, pool)
	return h
}

// Text returns the reason, if there is one, and the message.
func (h *ProxyHealth) Text() string {
	if h.Reason == "" {
		return h.Message
	}
	return h.Reason + ": " + h.Message
}

// Affects reports whether the proxy has a fault that concerns l.
func (h *ProxyHealth) Affects(l *clusterv1.LoadBalancer) bool {
	return h.affectsAll || h.fails(l.Namespace, l.Name) ||
		slices.ContainsFunc(h.CutOff, func(g *v1alpha1.TargetGroup) bool { return translate.Selects(l, g) })
}

// AffectsRoute reports whether the proxy has a fault that concerns r.
func (h *ProxyHealth) AffectsRoute(o *Objects, r *v1alpha1.Route) bool {
	parent := o.ParentOf(r)
	return h.affectsAll || h.fails(parent.Namespace, parent.Name) ||
		slices.ContainsFunc(h.CutOff, func(g *v1alpha1.TargetGroup) bool { return RouteUses(r, g) })
}

func (h *ProxyHealth) fails(namespace, name string) bool {
	return slices.ContainsFunc(h.Failures, func(f proxystate.Failure) bool { return f.Namespace == namespace && f.LoadBalancer == name })
}

func (h *ProxyHealth) add(s output.Stage) {
	if h.State == output.OK {
		h.Stage = s
		return
	}
	h.State = output.Worse(h.State, s.State)
	h.Message = strings.TrimSuffix(h.Message, ".") + "; " + s.Reason + ": " + s.Message
	h.Fix = strings.TrimSpace(h.Fix + " " + s.Fix)
}

func (h *ProxyHealth) addAnnouncement(p *v1alpha1.Proxy, pool []*proxystate.Proxy) {
	c := CurrentCondition(p.Status.Conditions, v1alpha1.ConditionAnnouncing, 0)
	if c == nil || c.Status == metav1.ConditionTrue {
		return
	}
	isDown := func(peer *proxystate.Proxy) bool { return !peer.Live && !peer.OutOfService }
	if c.Reason == v1alpha1.ReasonHeartbeatsMissing && slices.ContainsFunc(pool, isDown) {
		return // The fault is reported for the peer.
	}

	s := output.Stage{Fix: cmp.Or(output.Fix(c.Reason), "Check the proxy's logs.")}
	s.FromCondition(c, AnnouncementSeverity(c))
	h.add(s)
	if s.State == output.Broken {
		h.affectsAll = true
	}
}

// addOutdone reports the external load balancers that the proxy leaves, as addAnnouncement does for announced addresses.
func (h *ProxyHealth) addOutdone(v *proxystate.Proxy, pool []*proxystate.Proxy) {
	addresses := v.OutdoneAddresses(pool)
	if len(addresses) == 0 || h.State == output.Broken {
		return
	}

	message := "the proxy leaves " + output.Count(len(addresses), "external load balancer") + " to its peers"
	if cause := v.Verdict().Addresses[addresses[0]].Cause; cause != "" {
		message += ": " + cause
	}
	h.add(output.Stage{
		State:   output.Broken,
		Reason:  v1alpha1.ReasonAddressesYielded,
		Message: message,
		Fix:     output.Fix(v1alpha1.ReasonAddressesYielded),
	})
	h.affectsAll = true
}

// addFailures describes one example of each reason.
func (h *ProxyHealth) addFailures(o *Objects, failures []proxystate.Failure) {
	described := map[string]bool{}
	for _, f := range failures {
		l := o.LoadBalancer(f.Namespace, f.LoadBalancer)
		if l == nil || (f.MayBeOfTargets() && awaitsOtherProxies(l, o.Now)) {
			continue
		}
		h.Failures = append(h.Failures, f)
		if !described[f.Reason] {
			described[f.Reason] = true
			h.add(output.Stage{State: output.Broken, Reason: f.Reason, Message: f.Message, Fix: translate.TrafficFix(l, f.Reason)})
		}
	}
}

// awaitsOtherProxies reports whether l has failed so recently that some proxies may not have noticed yet.
// Each one tests the targets about every ten seconds.
func awaitsOtherProxies(l *clusterv1.LoadBalancer, now time.Time) bool {
	const reportSpread = 15 * time.Second
	degraded := CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, 0)
	return degraded != nil && degraded.Status == metav1.ConditionTrue && now.Sub(degraded.LastTransitionTime.Time) < reportSpread
}

// addCutOff uses the health checks, which also cover the backends of Routes.
func (h *ProxyHealth) addCutOff(o *Objects, v *proxystate.Proxy, pool []*proxystate.Proxy) {
	var names []string
	for _, g := range o.TargetGroups {
		if isCutOff(v, pool, g) {
			h.CutOff = append(h.CutOff, g)
			names = append(names, o.DescribeGroup(g))
		}
	}
	if len(names) == 0 || len(h.Failures) > 0 {
		return
	}

	h.add(output.Stage{
		State:   output.Broken,
		Reason:  clusterv1.ReasonNoHealthyTargets,
		Message: "unlike its peers, the proxy has no healthy target for " + diagnostic.List(names, output.MaxListedNames),
		Fix:     fmt.Sprintf("Check the NetworkPolicies, routes and firewalls between proxy %s and the targets.", v.Name),
	})
}

func isCutOff(v *proxystate.Proxy, pool []*proxystate.Proxy, g *v1alpha1.TargetGroup) bool {
	states := TargetStates(v, g)
	var failing []string
	for i := range g.Spec.Targets {
		if g.IsDraining(i) {
			continue
		}
		uid := g.Spec.Targets[i].UID
		if states[uid] != v1alpha1.ReportedUnhealthy {
			return false
		}
		failing = append(failing, uid)
	}

	return slices.ContainsFunc(pool, func(peer *proxystate.Proxy) bool {
		onPeer := TargetStates(peer, g)
		return peer.ReportsFully(g.Namespace) && slices.ContainsFunc(failing, func(uid string) bool { return onPeer[uid] == "" })
	})
}

// TargetStates returns a proxy's results for the health check of g, by target UID. It omits healthy targets.
func TargetStates(v *proxystate.Proxy, g *v1alpha1.TargetGroup) map[string]v1alpha1.ReportedState {
	report := v.Reports[g.Namespace]
	if report == nil {
		return nil
	}

	states := map[string]v1alpha1.ReportedState{}
	for i := range report.Targets {
		t := &report.Targets[i]
		if t.GroupUID != string(g.UID) || !translate.AppliesToTargetGroup(g.Spec.HealthCheck, t.Check) {
			continue
		}
		if states[t.TargetUID] != v1alpha1.ReportedUnhealthy {
			states[t.TargetUID] = t.State
		}
	}
	return states
}
