package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// listenerStatuses returns the status of the listeners of a Gateway or ListenerSet, and the problem for
// the parent's own Programmed condition.
func (rec *reconciliation) listenerStatuses(
	of *graph.Parent, old []gwv1.ListenerStatus,
) (statuses []gwv1.ListenerStatus, parentProblem *diagnostic.Problem) {
	var problems []*diagnostic.Problem
	for _, l := range of.Listeners {
		var oldConditions []metav1.Condition
		if i := slices.IndexFunc(old, func(s gwv1.ListenerStatus) bool { return s.Name == l.Name }); i >= 0 {
			oldConditions = old[i].Conditions
		}
		problem := rec.listenerProblem(l)
		rec.setListenerProblem(l, problem)
		problems = append(problems, problem)
		statuses = append(statuses, listenerStatus(l, oldConditions, problem))
	}

	// A parent is programmed once no listener is pending and at least one serves traffic.
	if i := slices.IndexFunc(problems, graph.IsPending); i >= 0 {
		return statuses, problems[i]
	}
	if slices.Contains(problems, nil) {
		return statuses, nil
	}
	return statuses, diagnostic.First(problems...)
}

// setListenerProblem records why l does not serve traffic, and requests a reconcile for the routes whose status
// may change as a result.
func (rec *reconciliation) setListenerProblem(l *graph.Listener, problem *diagnostic.Problem) {
	previous := rec.model.listenerProblems[l]
	rec.model.listenerProblems[l] = problem
	if ptr.Equal(previous, problem) {
		return
	}

	// A programmed route stays so while the hub applies a change to its listener; see addProgrammed.
	routine := isNilOrWaiting(previous) && isNilOrWaiting(problem)
	for _, r := range l.Routes {
		if routine && !rec.model.unsettledRoutes.Has(r.Ref()) {
			continue
		}
		if !rec.model.Affected.Has(r.Ref()) {
			rec.forObject(r.Ref()).outcome.requeueNow()
		}
	}
}

func isNilOrWaiting(problem *diagnostic.Problem) bool {
	return problem == nil || *problem == *waitingForHub()
}

// listenerStatus returns the status of l. notProgrammed is why it does not serve traffic, or nil.
func listenerStatus(l *graph.Listener, old []metav1.Condition, notProgrammed *diagnostic.Problem) gwv1.ListenerStatus {
	conditions := newConditionList(l.Parent, old)
	conditions.addTrueUnless(conditionAccepted, l.Rejected)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, nil)
	conditions.addTrueUnless(conditionResolvedRefs, l.Unresolved)
	const conflicted = string(gwv1.ListenerConditionConflicted)
	if l.Conflict != nil {
		conditions.add(conflicted, metav1.ConditionTrue, l.Conflict.Reason, l.Conflict.Message)
	} else {
		conditions.add(conflicted, metav1.ConditionFalse, string(gwv1.ListenerReasonNoConflicts), "")
	}

	kinds := []gwv1.RouteGroupKind{}
	for _, kind := range l.Kinds {
		kinds = append(kinds, gwv1.RouteGroupKind{Group: new(gwv1.Group(gwv1.GroupName)), Kind: kind})
	}
	return gwv1.ListenerStatus{
		Name:           l.Name,
		SupportedKinds: kinds,
		AttachedRoutes: int32(len(l.Routes)),
		Conditions:     conditions.merged(),
	}
}

// listenerProblem returns why a listener does not serve traffic.
func (rec *reconciliation) listenerProblem(l *graph.Listener) *diagnostic.Problem {
	if l.Conflict != nil {
		return l.Conflict
	}
	if problem := diagnostic.First(l.Invalid, l.Parent.Rejected, l.Closed); problem != nil {
		return graph.WithReason(gwv1.ListenerReasonInvalid, problem)
	}
	if current := l.Parent.Gateway.Current; current != nil {
		for _, port := range current.Status.Ports {
			if port.Error != "" && l.Socket() == (graph.Socket{Protocol: port.Protocol, Port: port.Port}) {
				return diagnostic.Problemf(gwv1.ListenerReasonPortUnavailable, "%s", port.Message)
			}
		}
	}
	return graph.WithReason(gwv1.ListenerReasonInvalid, rec.listenerHubProblem(l))
}

// listenerHubProblem returns the first problem among the hub objects that a valid listener needs.
func (rec *reconciliation) listenerHubProblem(l *graph.Listener) *diagnostic.Problem {
	if problem, _ := rec.loadBalancerProblem(l.Parent.Gateway); problem != nil {
		return problem
	}
	if l.IsLayer4() {
		return nil
	}
	for _, name := range l.Declared.Certificates {
		if problem := rec.retries.Problem(idOf(rec.model.Certificates[name])); problem != nil {
			return problem
		}
	}
	problem, _ := rec.hubRouteProblem(l.Parent.HubID())
	return problem
}

// listenerWarning returns what is degraded in the hub's Route for the listeners of a Gateway or ListenerSet, such as a
// certificate that expires soon, or nil.
func (rec *reconciliation) listenerWarning(of *graph.Parent) *diagnostic.Problem {
	isServedByRoute := func(l *graph.Listener) bool { return rec.model.listenerProblems[l] == nil && !l.IsLayer4() }
	if !slices.ContainsFunc(of.Listeners, isServedByRoute) {
		return nil
	}
	_, warning := rec.hubRouteProblem(of.HubID())
	return warning
}
