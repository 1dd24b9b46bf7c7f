package inspect

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/translate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// StageTunnel names the stage that describes either end of a tunnel.
	StageTunnel = "tunnel"
	// TunnelPolicyFix is the remedy for Pods that fail behind a connected tunnel.
	TunnelPolicyFix = "Check that the Pods listen on their ports, and that NetworkPolicies admit the fairlead-connector Pods."
)

// HasTunnel reports whether t, which may be nil, requests a tunnel or still uses one.
func HasTunnel(t *v1alpha1.Tenant) bool {
	return t != nil && (t.Spec.Tunnel || t.Status.Tunnel != nil)
}

// TunnelStage turns the TunnelConnected condition of t into a finding for "status", "check" and "explain". A
// disconnected tunnel is only a warning if proxies reach all targets without it. The result is false if t has
// no tunnel that should be connected.
func TunnelStage(o *Objects, t *v1alpha1.Tenant) (output.Stage, bool) {
	if !HasTunnel(t) || t.Spec.Suspend || !t.InEffect() {
		return output.Stage{}, false
	}

	s := output.Stage{
		Name:    StageTunnel,
		State:   output.Waiting,
		Reason:  clusterv1.ReasonPending,
		Message: "The manager has not reported the tunnel's state yet.",
	}
	if c := CurrentCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected, t.Generation); c != nil {
		s.FromCondition(c, output.Waiting)
		if c.Status == metav1.ConditionFalse {
			s.State = output.Broken
		}
	}

	switch {
	case s.State == output.OK && s.Reason == v1alpha1.ReasonTunnelConnected:
		return output.Stage{Name: StageTunnel, State: output.OK, Message: "the tunnel is connected"}, true
	case s.State == output.OK:
		s.State = output.Warning
		s.Since = nil // The condition has the time at which the tunnel connected.
	case isStillRouted(o, t.NamespaceName()):
		s.State = output.Warning
		s.Message += " No target uses the tunnel."
	default:
		s.Fix = cmp.Or(output.Fix(s.Reason), "Check the manager's logs.")
	}
	return s, true
}

// isStillRouted reports whether a tenant's namespace has targets, and proxies reach all of them without the tunnel. A
// disconnected tunnel then interrupts no traffic.
func isStillRouted(o *Objects, namespace string) bool {
	hasTargets := func(g *v1alpha1.TargetGroup) bool { return g.Namespace == namespace && len(g.Spec.Targets) > 0 }
	return slices.ContainsFunc(o.TargetGroups, hasTargets) && !o.UsesTunnel(namespace)
}

// UsesTunnel reports whether proxies reach any target of a namespace through a tunnel.
func (o *Objects) UsesTunnel(namespace string) bool {
	isTunneled := func(t v1alpha1.Target) bool { return t.TunneledAddress != "" }
	return slices.ContainsFunc(o.TargetGroups, func(g *v1alpha1.TargetGroup) bool {
		return g.Namespace == namespace && slices.ContainsFunc(g.Spec.Targets, isTunneled)
	})
}

// AddressOf returns the address by which users know a target.
func AddressOf(t *v1alpha1.Target) string { return cmp.Or(t.TunneledAddress, t.PrimaryAddress()) }

// WithoutAliases replaces the aliases in a text about a target with real addresses.
func (o *Objects) WithoutAliases(id TargetID, text string) string {
	for _, g := range o.TargetGroups {
		if g.Namespace == id.Namespace && string(g.UID) == id.GroupUID {
			return translate.WithoutAliases(text, g.Spec.Targets)
		}
	}
	return text
}
