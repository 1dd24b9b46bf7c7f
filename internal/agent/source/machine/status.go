package machine

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// mirroredConditions are the condition types that are copied from the hub.
var mirroredConditions = []string{
	clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed, clusterv1.ConditionReady, clusterv1.ConditionDegraded,
}

// Status returns the status of l, updated with the addresses and conditions of hubCopy, l's copy in
// the hub. hubCopy may be nil. inSync says whether hubCopy has the current spec of l; if not, the
// conditions get an older observedGeneration. The Mirrored condition reports problem or, if that is
// nil, that l was copied to hubLocation.
func Status(l, hubCopy *clusterv1.LoadBalancer, inSync bool, hubLocation string, problem *diagnostic.Problem) clusterv1.LoadBalancerStatus {
	s := *l.Status.DeepCopy()
	s.TargetKind = "Machine." + clusterv1.GroupVersion.Group
	if selector, err := targetstate.Selector(l); err == nil { // The targetsync controller reports invalid selectors.
		s.TargetSelector = diagnostic.Truncate(selector.String(), 4000)
	}
	if hubCopy != nil && hubCopy.DeletionTimestamp == nil {
		s.Addresses, s.Ports, s.AnnouncedBy = hubCopy.Status.Addresses, hubCopy.Status.Ports, hubCopy.Status.AnnouncedBy
		for _, kind := range mirroredConditions {
			c := meta.FindStatusCondition(hubCopy.Status.Conditions, kind)
			if c == nil {
				continue
			}
			next := metav1.Condition{Type: kind, Status: c.Status, Reason: c.Reason, Message: c.Message}
			if p := translate.EndpointPublishFailure(l); kind == clusterv1.ConditionReady && c.Status == metav1.ConditionTrue && p != nil {
				next.Status, next.Reason, next.Message = metav1.ConditionFalse, p.Reason, p.Message // The hub does not know that setting the Cluster's endpoint failed.
			}
			switch old := meta.FindStatusCondition(l.Status.Conditions, kind); {
			case inSync && c.ObservedGeneration == hubCopy.Generation:
				next.ObservedGeneration = l.Generation
			case old != nil:
				next.ObservedGeneration = min(old.ObservedGeneration, l.Generation-1)
			}
			conditions.Put(&s.Conditions, next)
		}
	}
	conditions.SetHealth(&s.ObservedGeneration, &s.Conditions, meta.FindStatusCondition(s.Conditions, clusterv1.ConditionReady))

	if problem == nil && !inSync {
		return s // Leave the Mirrored condition unchanged until the hub's copy matches the spec.
	}
	m := metav1.Condition{Type: clusterv1.ConditionMirrored, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonAsExpected, Message: "Mirrored to " + hubLocation + ".", ObservedGeneration: l.Generation}
	if problem != nil {
		m.Status, m.Reason, m.Message = metav1.ConditionFalse, problem.Reason, diagnostic.Sentence(problem.Message)
	}
	conditions.Put(&s.Conditions, m)
	return s
}

// PausedConditions returns the conditions of l, with the Mirrored condition reporting why the agent
// has stopped syncing l to the hub.
func PausedConditions(l *clusterv1.LoadBalancer, why string) []metav1.Condition {
	s := *l.Status.DeepCopy()
	conditions.Set(&s.Conditions, l.Generation, clusterv1.ConditionMirrored, metav1.ConditionFalse, clusterv1.ReasonReconciliationPaused, diagnostic.Sentence(why))
	return s.Conditions
}

// UnverifiedReason returns why the addresses in the status of l may be stale, or "" if the hub
// still serves them. hubCopy is l's copy in the hub, and hubUID identifies that hub. hubCopy must
// not come from a cache, because the caller will make the address a Cluster's permanent endpoint.
func UnverifiedReason(l, hubCopy *clusterv1.LoadBalancer, hubUID string) string {
	want := NewDesired(l, hubCopy)
	switch {
	case hubCopy == nil, !want.Matches(hubCopy):
		return "the current LoadBalancer spec has not been synced to the hub"
	case hubUID != "" && l.Annotations[clusterv1.HubUIDAnnotation] != hubUID:
		return "the hub was replaced, and the new hub does not serve the LoadBalancer yet"
	case !IsProgrammed(hubCopy), !equality.Semantic.DeepEqual(l.Status.Addresses, hubCopy.Status.Addresses):
		return "the hub's copy of this LoadBalancer is not programmed yet, or has different addresses"
	case translate.AddressFailure(hubCopy) != "":
		return translate.AddressFailure(hubCopy)
	}
	return ""
}

// IsReconciled reports whether the hub's manager has reconciled a LoadBalancer at least once. Only
// then does the manager know which proxies may send traffic to the LoadBalancer's targets.
func IsReconciled(hubCopy *clusterv1.LoadBalancer) bool {
	return hubCopy != nil && meta.FindStatusCondition(hubCopy.Status.Conditions, clusterv1.ConditionAccepted) != nil
}

// IsProgrammed reports whether the hub's proxies serve the current generation of a LoadBalancer.
func IsProgrammed(hubCopy *clusterv1.LoadBalancer) bool {
	if hubCopy == nil || hubCopy.DeletionTimestamp != nil {
		return false
	}
	return conditions.IsTrue(hubCopy.Status.Conditions, clusterv1.ConditionProgrammed, hubCopy.Generation)
}
