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

// HealthOf combines everything that is wrong with one proxy, so that the CLI's commands report it once and
// agree. Besides the state of the process, it compares the proxy with its peers, to find addresses that it has
// yielded, and failed connections or unreachable targets that are its own fault.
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

// add records another fault of the proxy. The first fault sets the reason. Later ones extend the message and the fix,
// and can worsen the state.
func (h *ProxyHealth) add(s output.Stage) {
	if h.State == output.OK {
		h.Stage = s
		return
	}
	h.State = output.Worse(h.State, s.State)
	h.Message = strings.TrimSuffix(h.Message, ".") + "; " + s.Reason + ": " + s.Message
	h.Fix = strings.TrimSpace(h.Fix + " " + s.Fix)
}

// addAnnouncement records a fault if the proxy's Announcing condition is not true. Missing heartbeats are not this
// proxy's fault if a peer is down.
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

// addOutdone records a fault if the proxy has yielded the traffic of external load balancers, such as a cloud's, to
// peers that can serve it better. addAnnouncement covers the addresses that the proxy announces itself.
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

// addFailures records the LoadBalancers whose connections fail because of this proxy. The message gets one example
// for each reason. A very recent failure that the targets may have caused is skipped, because the peers may be about
// to report it too.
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
// Each one tests the targets about every ten seconds. The first report of any proxy makes l degraded, so a
// failure that the status of l does not show yet is the most recent of all.
func awaitsOtherProxies(l *clusterv1.LoadBalancer, now time.Time) bool {
	const reportSpread = 15 * time.Second
	degraded := CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, 0)
	if degraded == nil || degraded.Status != metav1.ConditionTrue {
		return true
	}
	return now.Sub(degraded.LastTransitionTime.Time) < reportSpread
}

// addCutOff records the TargetGroups in which this proxy has no healthy target although a peer has one, which
// suggests a network fault. It uses health check results, so it also covers the backends of Routes. It adds no
// message if failed connections are already recorded.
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

// isCutOff reports whether all targets of g that are not draining fail their health check on proxy v, while a peer
// finds one of them healthy. The likely cause is then the network path from v, not the targets.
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
