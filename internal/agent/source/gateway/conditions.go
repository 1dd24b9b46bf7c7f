package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxConditions is the limit of Gateway API's CRDs for each list of conditions.
const maxConditions = 8

const (
	// Gateway API uses these names for all kinds.
	conditionAccepted     = "Accepted"
	conditionProgrammed   = "Programmed"
	conditionResolvedRefs = "ResolvedRefs"
)

// waitingForHub is the problem of an object whose last change has not reached the proxies yet.
func waitingForHub() *diagnostic.Problem {
	return &diagnostic.Problem{Reason: graph.ReasonPending, Message: "waiting for the hub and its proxies"}
}

// conditionList builds a list of conditions. It keeps the transition times of the old list.
type conditionList struct {
	old, list  []metav1.Condition
	generation int64
}

func newConditionList(o client.Object, old []metav1.Condition) *conditionList {
	return &conditionList{old: old, generation: o.GetGeneration()}
}

// merged returns the new conditions, followed by those of other controllers, which Gateway API requires an
// implementation to keep. It drops the last of these if the API server would otherwise reject the status.
func (c *conditionList) merged() []metav1.Condition {
	merged := slices.Clone(c.list)
	for _, old := range c.old {
		isOwn := isOccasionalCondition(old.Type) || meta.FindStatusCondition(c.list, old.Type) != nil
		if !isOwn && len(merged) < maxConditions {
			merged = append(merged, old)
		}
	}
	return merged
}

// isOccasionalCondition reports whether the agent sets a condition only while it applies, and so must remove it.
func isOccasionalCondition(conditionType string) bool {
	switch conditionType {
	case feedback.ConditionSettingsIgnored,
		conditions.Reconciling,
		string(gwv1.GatewayConditionInsecureFrontendValidationMode),
		string(gwv1.RouteConditionPartiallyInvalid):
		return true
	}
	return false
}

// add appends a condition to the new status of a Gateway API object. It consults the old conditions, so that an
// unchanged status keeps its lastTransitionTime and causes no write.
func (c *conditionList) add(conditionType string, status metav1.ConditionStatus, reason, message string) {
	next, _ := conditions.Next(c.old, metav1.Condition{
		Type:               conditionType,
		Status:             status,
		Reason:             reason,
		Message:            diagnostic.Sentence(message),
		ObservedGeneration: c.generation,
	})
	c.list = append(c.list, next)
}

// addTrueUnless adds a condition that is true unless there is a problem.
func (c *conditionList) addTrueUnless(conditionType string, problem *diagnostic.Problem) {
	if problem != nil {
		c.add(conditionType, metav1.ConditionFalse, problem.Reason, problem.Message)
	} else {
		c.add(conditionType, metav1.ConditionTrue, conditionType, "")
	}
}

// addProgrammed adds a condition that says whether the proxies serve the object. If they do, its message is
// that of warning, which may be nil. A condition that is true for the object's generation stays true while the
// agent merely waits for the hub, so that an edit of a related object does not make it flap.
func (c *conditionList) addProgrammed(conditionType string, problem, warning *diagnostic.Problem) {
	if problem == nil {
		c.add(conditionType, metav1.ConditionTrue, conditionProgrammed, ptr.Deref(warning, diagnostic.Problem{}).Message)
		return
	}

	if c.wasTrue(conditionType) && *problem == *waitingForHub() {
		c.list = append(c.list, *meta.FindStatusCondition(c.old, conditionType))
		return
	}
	c.add(conditionType, metav1.ConditionFalse, problem.Reason, problem.Message)
}

// wasTrue reports whether the old list has a condition that is true for the current generation.
func (c *conditionList) wasTrue(conditionType string) bool {
	old := meta.FindStatusCondition(c.old, conditionType)
	return old != nil && old.Status == metav1.ConditionTrue && old.ObservedGeneration == c.generation
}
