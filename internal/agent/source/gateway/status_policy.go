package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxAncestors is the limit of a policy's status.
const maxAncestors = 16

// policyAncestors returns a policy's status.ancestors. It keeps the entries of other controllers, and
// the order of the existing ones. It omits the Gateways that exceed maxAncestors.
func (m *model) policyAncestors(p *graph.TLSPolicy) []gwv1.PolicyAncestorStatus {
	users := slices.DeleteFunc(slices.Clone(m.Gateways), func(g *graph.Gateway) bool { return !p.IsUsedBy(g) })

	next := []gwv1.PolicyAncestorStatus{}
	for _, entry := range p.Status.Ancestors {
		stillUsed := slices.ContainsFunc(users, func(g *graph.Gateway) bool { return g.HasAncestorEntry(entry) })
		if entry.ControllerName != v1alpha1.GatewayController || stillUsed {
			next = append(next, entry)
		}
	}

	for _, g := range users {
		i := slices.IndexFunc(next, g.HasAncestorEntry)
		if i < 0 && len(next) >= maxAncestors {
			continue
		}
		if i < 0 {
			i = len(next)
			next = append(next, gwv1.PolicyAncestorStatus{AncestorRef: g.AncestorRef(), ControllerName: v1alpha1.GatewayController})
		}
		conditions := newConditionList(p, next[i].Conditions)
		conditions.addTrueUnless(conditionAccepted, diagnostic.First(p.ProblemOn(g), p.Rejected))
		conditions.addTrueUnless(conditionResolvedRefs, p.Unresolved)
		next[i].Conditions = conditions.merged()
	}
	return next
}
