package explain

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/cli/inspect"
	"fairlead.dev/fairlead/internal/cli/output"
	"fairlead.dev/fairlead/internal/model/translate"
)

// findDelegatedOwner returns the LoadBalancer that got address a from outside Fairlead, for example
// from a provider, or nil if there is none.
func findDelegatedOwner(o *inspect.Objects, a netip.Addr) *clusterv1.LoadBalancer {
	for _, l := range o.LoadBalancers {
		if o.BackendOf(l).Delegated && slices.ContainsFunc(l.Status.Addresses, func(x clusterv1.LoadBalancerAddress) bool { return sameAddress(x.Value, a) }) {
			return l
		}
	}
	return nil
}

// providerStage reports whether a provider's load balancer has a target that accepts connections.
func providerStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "targets", State: output.Skipped, Message: "for target health, see status.targets of " + o.DescribeBackend(l).Owner}
	degraded := inspect.CurrentCondition(l.Status.Conditions, clusterv1.ConditionDegraded, l.Generation)
	if degraded != nil && (degraded.Reason == clusterv1.ReasonNoActiveTargets || degraded.Reason == clusterv1.ReasonNoTargets) {
		r.Evidence = []output.Evidence{{State: output.Warning, Text: r.Message}}
		r.State, r.Reason, r.Message = output.Broken, degraded.Reason, degraded.Message
	}
	return r
}

// readinessStage counts the ready targets of a LoadBalancer that is implemented by a Service in the
// hub. No proxy checks these targets, so it uses their ready field.
func readinessStage(o *inspect.Objects, l *clusterv1.LoadBalancer) output.Stage {
	r := output.Stage{Name: "targets", State: output.OK}
	good, all := 0, 0
	for _, g := range translate.SelectedGroups(l, o.TargetGroups) {
		all += len(g.Spec.Targets)
		for i := range g.Spec.Targets {
			t := &g.Spec.Targets[i]
			if text := readinessProblem(o, g, i); text == "" {
				good++
			} else if len(r.Evidence) < maxEvidence {
				r.Evidence = append(r.Evidence, output.Evidence{State: output.Warning, Text: strings.TrimSpace(t.Name + " " + t.PrimaryAddress() + " " + text)})
			}
		}
	}
	r.Message = fmt.Sprintf("%d of %d targets are ready according to their cluster (this LoadBalancerClass runs no health checks)", good, all)
	switch {
	case all == 0:
		r.State, r.Reason, r.Message = output.Broken, clusterv1.ReasonNoTargets, translate.NoTargets(l)
	case good < all:
		r.State = output.Warning
	}
	return r
}

// readinessProblem returns why a Service in the hub does not use target i of g, or "" if it does.
func readinessProblem(o *inspect.Objects, g *v1alpha1.TargetGroup, i int) string {
	switch ready := inspect.IsReady(&g.Spec.Targets[i]); {
	case ready && inspect.IsEligible(o, g, i):
		return ""
	case g.IsDraining(i):
		return "draining"
	case !ready:
		return "not ready"
	}
	return "receives no new connections"
}
