package conditions

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Helm and Flux compute an object's health with the library kstatus. It reads status.observedGeneration,
// the Ready condition, and these conditions, which exist only while they are true.
const (
	// Reconciling means that the object does not work yet. It is omitted if Ready says so.
	Reconciling = "Reconciling"
	// Stalled means that the object cannot work until a user corrects the configuration.
	Stalled = "Stalled"
)

// SetHealth derives status.observedGeneration, Reconciling and Stalled from primary, the condition
// that says whether the object works. They change only when primary does, so they need no API write of
// their own. If primary is nil, the object keeps the CRD's default, which marks it as in progress.
func SetHealth(observedGeneration *int64, list *[]metav1.Condition, primary *metav1.Condition) {
	if primary == nil || primary.ObservedGeneration == 0 {
		return
	}
	cause := *primary // primary may point into the list.
	*observedGeneration = cause.ObservedGeneration

	active := healthConditionFor(cause, *list)
	for _, conditionType := range []string{Reconciling, Stalled} {
		if conditionType == active {
			Set(list, cause.ObservedGeneration, conditionType, metav1.ConditionTrue, cause.Reason, cause.Message)
		} else {
			meta.RemoveStatusCondition(list, conditionType)
		}
	}
}

// healthConditionFor chooses the condition from which Helm and Flux learn that an object does not work:
// Reconciling if waiting may help, Stalled if a user must act, or "" if none is needed. A missing reference
// does not stall an object, because GitOps tools apply objects in any order, and give up on a stalled one.
func healthConditionFor(primary metav1.Condition, list []metav1.Condition) string {
	switch {
	case primary.Status == metav1.ConditionTrue:
		return ""
	case primary.Reason == clusterv1.ReasonInvalid:
		return Stalled
	case primary.Reason == clusterv1.ReasonNotSupported && meta.IsStatusConditionFalse(list, clusterv1.ConditionAccepted):
		// An accepted LoadBalancer also has this reason while its pool waits for a DHCP lease.
		return Stalled
	case primary.Type == clusterv1.ConditionReady:
		return ""
	default:
		return Reconciling
	}
}
