package explain

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// programmedStage reports the Programmed condition of l and its current state on each proxy. The condition
// alone can mislead a user of "fairlead explain", because it stays true if proxies fail later.
func programmedStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "programmed", State: output.Waiting, Reason: clusterv1.ReasonPending, Message: fmt.Sprintf("the manager has not reconciled generation %d yet", l.Generation)}
	c := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionProgrammed, l.Generation)
	if c != nil {
		r.FromCondition(c, output.Broken)
		if c.Status != metav1.ConditionTrue && clusterv1.IsTransient(c.Reason) {
			r.State = output.Waiting
		}
	} else if ev, dead := inspect.ManagerEvidence(o); dead {
		r.State, r.Evidence, r.Fix = output.Broken, []output.Evidence{ev}, "Check that the manager is running, and check its logs."
	}
	if r.State == output.OK {
		r.Message = o.DescribeBackend(l).Programmed
		if d := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation); d != nil && d.Status == metav1.ConditionTrue &&
			(d.Reason == clusterv1.ReasonPartiallyServed || d.Reason == clusterv1.ReasonNotServed) {
			r.State, r.Reason, r.Message, r.Since = output.Broken, d.Reason, d.Message, &d.LastTransitionTime
		}
	}
	if r.State == output.Broken && (r.Reason == clusterv1.ReasonPartiallyServed || r.Reason == clusterv1.ReasonNotServed) {
		r.Fix = portFix(l)
	}
	_, class := o.ClassOf(l)
	if o.BackendOf(l).Delegated {
		return r
	}
	if o.IsForbidden("proxies") || o.IsForbidden("loadbalancerclasses") || o.IsForbidden("leases") {
		r.Evidence = append(r.Evidence, output.Evidence{State: output.Skipped, Text: o.Cannot("read proxy status")})
		return r
	}
	if class == nil || class.Spec.Proxy == nil {
		return r
	}
	serving, faulty := 0, 0
	for _, v := range inspect.ProxyViews(o, class.Spec.Proxy.Pool) {
		e := proxyEvidence(o, l, v, r.State == output.OK || c != nil && c.Status == metav1.ConditionTrue)
		if e.State == output.OK || e.State == output.Warning {
			serving++
		}
		if inspect.HealthOf(o, v).Affects(l) {
			faulty++
		}
		r.Evidence = append(r.Evidence, e)
	}
	switch {
	case r.State == output.OK && serving == 0:
		// The Programmed condition stays true even if all proxies go down later.
		r.State, r.Reason, r.Message, r.Since = output.Broken, clusterv1.ReasonNoProxies, "the LoadBalancer was programmed, but no live proxy serves it now", nil
	case r.State == output.OK && faulty > 0:
		r.State, r.Reason, r.Since = output.Warning, reasonProxyFault, nil
		r.Message = fmt.Sprintf("%s; proxies with a fault: %d", onProxies(serving), faulty)
	case r.State == output.OK:
		r.Message = onProxies(serving)
	}
	if mode := forwardingMode(l); !r.State.IsFailing() && mode != "" {
		r.Message += "; " + mode
	}
	if !r.State.IsFailing() && l.Status.AnnouncedBy != "" {
		r.Message += "; announced by " + l.Status.AnnouncedBy
	}
	return r
}

// forwardingMode describes how l treats client addresses. It returns "" for a LoadBalancer that uses
// NAT and never asked for anything else.
func forwardingMode(l *clusterv1.LoadBalancer) string {
	direct := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDirectForwarding, l.Generation)
	switch {
	case direct != nil && direct.Status == metav1.ConditionFalse, l.Annotations[v1alpha1.AnnotationForwardingFallback] != "":
		return "NAT instead of direct forwarding"
	case l.Spec.ProxyProtocol != "":
		return "PROXY protocol " + l.Spec.ProxyProtocol
	case l.Spec.Forwarding == clusterv1.ForwardingDirect:
		return "direct forwarding"
	case l.Spec.Forwarding == clusterv1.ForwardingProbeDirect:
		return "NAT, probing direct forwarding"
	case l.Annotations[v1alpha1.AnnotationForwardingRequest] != "":
		return "NAT"
	}
	return ""
}

// portFix returns the fix for the first port error that has a known fix, or "".
func portFix(l *clusterv1.LoadBalancer) string {
	for _, p := range l.Status.Ports {
		if fix := output.Fix(p.Error); p.Error != "" && fix != "" {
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
func proxyEvidence(o *inspect.Objects, l *clusterv1.LoadBalancer, v *proxystate.Proxy, programmed bool) output.Evidence {
	state, text, since := inspect.ProxyState(o, v)
	keepsServing := programmed && inspect.ForwardsDespiteFault(v)
	if state != output.OK && !keepsServing {
		return output.Evidence{State: state, Text: v.Name + ": " + text, Since: since}
	}
	if report := v.Reports[l.Namespace]; report != nil {
		for _, f := range report.Rejected {
			if f.LoadBalancer == l.Name {
				return output.Evidence{State: output.Broken, Text: fmt.Sprintf("%s: rejected %s: %s: %s", v.Name, portName(&f), f.Problem.Reason, f.Problem.Message)}
			}
		}
	}
	if h := inspect.HealthOf(o, v); h.Affects(l) {
		return output.Evidence{State: output.Warning, Text: v.Name + ": " + h.Text(), Since: h.Since}
	}
	if programmed {
		return output.Evidence{State: output.OK, Text: v.Name + ": serving, " + text}
	}
	version, err := proxystate.ParseVersion(l.ResourceVersion)
	if err == nil && v.Applied[proxystate.LoadBalancers] >= version {
		return output.Evidence{State: output.OK, Text: fmt.Sprintf("%s: up to date: the proxy has applied resource version %d, which includes the LoadBalancer's latest change (%d)", v.Name, v.Applied[proxystate.LoadBalancers], version)}
	}
	return output.Evidence{State: output.Waiting, Text: fmt.Sprintf("%s: not up to date: the proxy has applied resource version %d, but the LoadBalancer's latest change is %s", v.Name, v.Applied[proxystate.LoadBalancers], l.ResourceVersion)}
}
