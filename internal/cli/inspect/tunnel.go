package inspect

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/diag"
)

const (
	// StageTunnel names the stage that describes either end of a tunnel.
	StageTunnel = "tunnel"
	// TunnelPolicyFix is the remedy for Pods that fail behind a connected tunnel.
	TunnelPolicyFix = "Check that the Pods listen on their ports, and that NetworkPolicies admit the fairlead-connector Pods."

	connectorFix = "Check the Pods and logs of the StatefulSet fairlead-connector in the tenant cluster."
)

// HasTunnel reports whether t, which may be nil, requests a tunnel or still uses one.
func HasTunnel(t *v1alpha1.Tenant) bool {
	return t != nil && (t.Spec.Tunnel || t.Status.Tunnel != nil)
}

// TunnelStage evaluates the tunnel of t. It returns false if t has none that should be connected.
func TunnelStage(o *Objects, t *v1alpha1.Tenant) (output.Stage, bool) {
	if !HasTunnel(t) || t.Spec.Suspend || !t.InEffect() {
		return output.Stage{}, false
	}

	s := output.Stage{
		Name:    StageTunnel,
		State:   output.Waiting,
		Reason:  clusterv1.ReasonPending,
		Message: "the manager has not reported the tunnel's state yet",
	}
	if c := CurrentCondition(t.Status.Conditions, v1alpha1.ConditionTunnelConnected, t.Generation); c != nil {
		s.FromCondition(c, output.Broken)
	}
	if s.State != output.OK {
		s.Fix = cmp.Or(output.Fix(s.Reason), connectorFix)
		if isStillRouted(o, t.NamespaceName()) {
			s.State = output.Warning
			s.Message = "no target uses the tunnel: " + s.Message
		}
		return s, true
	}

	if silent := silentConnectors(o, t.NamespaceName()); len(silent) > 0 {
		message := "the tunnel has no standby: " + diag.Clauses(silent, output.MaxListedNames)
		return output.Stage{Name: StageTunnel, State: output.Warning, Message: message, Fix: connectorFix}, true
	}
	return output.Stage{Name: StageTunnel, State: output.OK, Message: "the tunnel is connected"}, true
}

// isStillRouted reports whether a namespace has targets, and none of them depends on the tunnel.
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

// silentConnectors describes each connector that a serving proxy does not reach.
func silentConnectors(o *Objects, namespace string) []string {
	proxies := map[int32][]string{} // Keyed by the connector's ordinal.
	for _, v := range ProxyViews(o, "") {
		if report := v.Reports[namespace]; report != nil && v.Serving() {
			for _, ordinal := range report.UnreachableConnectors {
				proxies[ordinal] = append(proxies[ordinal], v.Name)
			}
		}
	}

	var out []string
	for _, ordinal := range slices.Sorted(maps.Keys(proxies)) {
		names := diag.List(proxies[ordinal], output.MaxListedNames)
		out = append(out, fmt.Sprintf("fairlead-connector-%d does not answer %s", ordinal, names))
	}
	return out
}

// DisplayAddress returns the real address of a tunneled target, and address for any other.
func (o *Objects) DisplayAddress(id TargetID, address string) string {
	for _, g := range o.TargetGroups {
		if g.Namespace != id.Namespace || string(g.UID) != id.GroupUID {
			continue
		}
		for i := range g.Spec.Targets {
			if t := &g.Spec.Targets[i]; t.UID == id.TargetUID {
				return cmp.Or(t.TunneledAddress, address)
			}
		}
	}
	return address
}

// ReportedAddress returns the address to show for a target in a ProxyReport.
func (o *Objects) ReportedAddress(namespace string, t *v1alpha1.ReportedTarget) string {
	return o.DisplayAddress(TargetID{namespace, t.GroupUID, t.TargetUID}, t.Address)
}
