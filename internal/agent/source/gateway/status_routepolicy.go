package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	policyv1 "fairlead.dev/fairlead/api/gateway/v1alpha1"
	kubeconditions "fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// routePolicyUpdates returns copies of the RoutePolicies whose status is outdated, with the new status.
func (m *model) routePolicyUpdates() (updates []statusUpdate) {
	for ref, p := range affectedAmong(m, m.RoutePolicies) {
		next := m.routePolicyStatus(p)
		if !equality.Semantic.DeepEqual(p.Status, next) {
			updated := p.DeepCopy()
			updated.Status = next
			updates = append(updates, statusUpdate{ref, updated})
		}
	}
	return updates
}

// routePolicyStatus repeats the first problem of an ancestor at the top level, for GitOps tools. A policy is
// never Stalled, because the reason Invalid also covers a Secret that does not exist yet.
func (m *model) routePolicyStatus(p *graph.RoutePolicy) policyv1.PolicyStatus {
	ancestors := m.routePolicyAncestors(p)

	health := newConditionList(p, p.Status.Conditions)
	for _, ancestor := range ancestors {
		accepted := meta.FindStatusCondition(ancestor.Conditions, conditionAccepted)
		if accepted.Status != metav1.ConditionTrue {
			health.add(kubeconditions.Reconciling, metav1.ConditionTrue, accepted.Reason, accepted.Message)
			break
		}
	}
	return policyv1.PolicyStatus{ObservedGeneration: p.Generation, Ancestors: ancestors, Conditions: health.merged()}
}

// routePolicyAncestors returns a policy's status.ancestors. The entries with a problem come first, so that
// neither maxAncestors nor the columns of kubectl hide them.
func (m *model) routePolicyAncestors(p *graph.RoutePolicy) []policyv1.PolicyAncestorStatus {
	var failing, accepted []policyv1.PolicyAncestorStatus
	var missing []graph.ObjectRef
	for _, ref := range p.Spec.TargetRefs {
		target := p.TargetOf(ref)
		if p.ServedTargets.Has(target) || slices.Contains(missing, target) {
			continue
		}
		missing = append(missing, target)
		failing = append(failing, ancestorStatus(p, target, diagnostic.Problemf(gwv1.PolicyReasonTargetNotFound,
			"%s %s does not exist, or Fairlead does not serve it; create it, or correct spec.targetRefs", target.Kind, target.Key)))
	}

	for _, g := range m.Gateways {
		if !p.IsUsedBy(g) {
			continue
		}
		problem := p.ProblemOn(g)
		entry := ancestorStatus(p, graph.ObjectRef{Kind: graph.KindGateway, Key: keyOf(g)}, problem)
		if problem != nil {
			failing = append(failing, entry)
		} else {
			accepted = append(accepted, entry)
		}
	}

	all := slices.Concat(failing, accepted)
	return all[:min(len(all), maxAncestors)]
}

// ancestorStatus returns one entry of a RoutePolicy's status.ancestors, which says whether the policy is
// accepted there. The ancestor is a Gateway that uses the policy, or a target that was not found.
func ancestorStatus(p *graph.RoutePolicy, ancestor graph.ObjectRef, problem *diagnostic.Problem) policyv1.PolicyAncestorStatus {
	ref := policyv1.AncestorReference{Group: gwv1.GroupName, Kind: ancestor.Kind, Namespace: ancestor.Key.Namespace, Name: ancestor.Key.Name}
	var old []metav1.Condition
	for _, entry := range p.Status.Ancestors {
		if entry.AncestorRef == ref {
			old = entry.Conditions
		}
	}

	conditions := newConditionList(p, old)
	conditions.addTrueUnless(conditionAccepted, problem)
	return policyv1.PolicyAncestorStatus{AncestorRef: ref, ControllerName: v1alpha1.GatewayController, Conditions: conditions.merged()}
}
