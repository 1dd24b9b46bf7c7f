package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/api/equality"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxAncestors is the limit of a policy's status.
const maxAncestors = 16

// policyAncestors returns a policy's status.ancestors. It keeps the entries of other controllers, and
// the order of the existing ones. It omits the Gateways that exceed maxAncestors.
func (m *model) policyAncestors(p *policy) []gwv1.PolicyAncestorStatus {
	users := slices.DeleteFunc(slices.Clone(m.gateways), func(g *gateway) bool { return !p.isUsedBy(g) })

	next := []gwv1.PolicyAncestorStatus{}
	for _, entry := range p.Status.Ancestors {
		stillUsed := slices.ContainsFunc(users, func(g *gateway) bool { return g.hasAncestorEntry(entry) })
		if entry.ControllerName != v1alpha1.GatewayController || stillUsed {
			next = append(next, entry)
		}
	}

	for _, g := range users {
		i := slices.IndexFunc(next, g.hasAncestorEntry)
		if i < 0 && len(next) >= maxAncestors {
			continue
		}
		if i < 0 {
			i = len(next)
			next = append(next, gwv1.PolicyAncestorStatus{AncestorRef: g.ancestorRef(), ControllerName: v1alpha1.GatewayController})
		}
		conditions := newConditionList(p, next[i].Conditions)
		conditions.addTrueUnless(conditionAccepted, firstProblem(p.problemOn(g), p.rejected))
		conditions.addTrueUnless(conditionResolvedRefs, p.unresolved)
		next[i].Conditions = conditions.merged()
	}
	return next
}

func (g *gateway) ancestorRef() gwv1.ParentReference {
	return gwv1.ParentReference{
		Group:     new(gwv1.Group(gwv1.GroupName)),
		Kind:      new(gwv1.Kind(kindGateway)),
		Namespace: new(gwv1.Namespace(g.GetNamespace())),
		Name:      gwv1.ObjectName(g.GetName()),
	}
}

// hasAncestorEntry reports whether entry is Fairlead's status for g.
func (g *gateway) hasAncestorEntry(entry gwv1.PolicyAncestorStatus) bool {
	return entry.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(entry.AncestorRef, g.ancestorRef())
}
