package gateway

import (
	"slices"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// listenerStatuses returns the status of the listeners of a Gateway or ListenerSet, and the problem for
// the parent's own Programmed condition.
func (p *reconcilePass) listenerStatuses(of *parent, old []gwv1.ListenerStatus) (statuses []gwv1.ListenerStatus, parentProblem *diagnostic.Problem) {
	var problems []*diagnostic.Problem
	for _, l := range of.listeners {
		var oldConditions []metav1.Condition
		if i := slices.IndexFunc(old, func(s gwv1.ListenerStatus) bool { return s.Name == l.Name }); i >= 0 {
			oldConditions = old[i].Conditions
		}
		problem := p.listenerProblem(l)
		p.setListenerProblem(l, problem)
		problems = append(problems, problem)
		statuses = append(statuses, l.status(oldConditions, problem))
	}

	// A parent is programmed once no listener is pending and at least one serves traffic.
	if i := slices.IndexFunc(problems, isPending); i >= 0 {
		return statuses, problems[i]
	}
	if slices.Contains(problems, nil) {
		return statuses, nil
	}
	return statuses, firstProblem(problems...)
}

// setListenerProblem records why l does not serve traffic, and requests a pass for the routes whose status
// may change as a result.
func (p *reconcilePass) setListenerProblem(l *listener, problem *diagnostic.Problem) {
	previous := l.notProgrammed
	l.notProgrammed = problem
	if ptr.Equal(previous, problem) {
		return
	}

	// A programmed route stays so while the hub applies a change to its listener; see addProgrammed.
	routine := isNilOrWaiting(previous) && isNilOrWaiting(problem)
	for _, r := range l.routes {
		if routine && !r.unsettled {
			continue
		}
		if !p.model.affected.Has(r.subject()) {
			p.about(r.subject()).outcome.leaveToNextPass()
		}
	}
}

func isNilOrWaiting(problem *diagnostic.Problem) bool {
	return problem == nil || *problem == *waitingForHub()
}

// status returns the status of l. notProgrammed is why it does not serve traffic, or nil.
func (l *listener) status(old []metav1.Condition, notProgrammed *diagnostic.Problem) gwv1.ListenerStatus {
	conditions := newConditionList(l.parent, old)
	conditions.addTrueUnless(conditionAccepted, l.rejected)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, nil)
	conditions.addTrueUnless(conditionResolvedRefs, l.unresolved)
	const conflicted = string(gwv1.ListenerConditionConflicted)
	if l.conflict != nil {
		conditions.add(conflicted, metav1.ConditionTrue, l.conflict.Reason, l.conflict.Message)
	} else {
		conditions.add(conflicted, metav1.ConditionFalse, string(gwv1.ListenerReasonNoConflicts), "")
	}

	kinds := []gwv1.RouteGroupKind{}
	for _, kind := range l.kinds {
		kinds = append(kinds, gwv1.RouteGroupKind{Group: new(gwv1.Group(gwv1.GroupName)), Kind: kind})
	}
	return gwv1.ListenerStatus{
		Name:           l.Name,
		SupportedKinds: kinds,
		AttachedRoutes: int32(len(l.routes)),
		Conditions:     conditions.merged(),
	}
}

// listenerProblem returns why a listener does not serve traffic.
func (p *reconcilePass) listenerProblem(l *listener) *diagnostic.Problem {
	if l.conflict != nil {
		return l.conflict
	}
	if problem := firstProblem(l.invalid, l.parent.rejected, l.closed); problem != nil {
		return withReason(gwv1.ListenerReasonInvalid, problem)
	}
	if current := l.parent.gateway.current; current != nil {
		for _, port := range current.Status.Ports {
			if port.Error != "" && l.socket() == (socket{port.Protocol, port.Port}) {
				return problemf(gwv1.ListenerReasonPortUnavailable, "%s", port.Message)
			}
		}
	}
	return withReason(gwv1.ListenerReasonInvalid, p.listenerHubProblem(l))
}

// listenerHubProblem returns the first problem among the hub objects that a valid listener needs.
func (p *reconcilePass) listenerHubProblem(l *listener) *diagnostic.Problem {
	if problem, _ := p.loadBalancerProblem(l.parent.gateway); problem != nil {
		return problem
	}
	if l.isLayer4() {
		return nil
	}
	for _, name := range l.declared.Certificates {
		if problem := p.retries.Problem(idOf(p.model.certificates[name])); problem != nil {
			return problem
		}
	}
	problem, _ := p.hubRouteProblem(l.parent.hubID())
	return problem
}

// listenerWarning returns what is degraded in the hub's Route for the listeners of a Gateway or ListenerSet, such as a
// certificate that expires soon, or nil.
func (p *reconcilePass) listenerWarning(of *parent) *diagnostic.Problem {
	isServedByRoute := func(l *listener) bool { return l.notProgrammed == nil && !l.isLayer4() }
	if !slices.ContainsFunc(of.listeners, isServedByRoute) {
		return nil
	}
	_, warning := p.hubRouteProblem(of.hubID())
	return warning
}
