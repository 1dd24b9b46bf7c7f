package gateway

import (
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// hubRouteProblem returns why a Route is not served as desired, and what is degraded if it is.
func (rec *reconciliation) hubRouteProblem(id graph.HubID) (problem, warning *diagnostic.Problem) {
	current := graph.FindOwn(rec.model.hubState.routes, id)
	if problem := rec.writeProblem(rec.desired.routes[id], current); problem != nil {
		return problem, nil
	}
	if problem := rec.conditionProblem(current, current.Status.Conditions, clusterv1.ConditionProgrammed); problem != nil {
		return problem, nil
	}
	return nil, diagnostic.First(degradation(current, current.Status.Conditions), dnsProblem(current))
}

// dnsProblem returns why the hub does not publish a hostname of a Route, or nil.
func dnsProblem(route *v1alpha1.Route) *diagnostic.Problem {
	condition := meta.FindStatusCondition(route.Status.Conditions, v1alpha1.ConditionDNSFailed)
	if condition == nil {
		return nil
	}
	return &diagnostic.Problem{Reason: condition.Reason, Message: condition.Message}
}

// loadBalancerProblem is like hubRouteProblem, for the LoadBalancer of an accepted Gateway.
func (rec *reconciliation) loadBalancerProblem(g *graph.Gateway) (problem, warning *diagnostic.Problem) {
	if problem := rec.writeProblem(rec.desired.loadBalancers[g.HubID()], g.Current); problem != nil {
		return problem, nil
	}
	for _, conditionType := range []string{clusterv1.ConditionReady, clusterv1.ConditionProgrammed} {
		if problem := rec.conditionProblem(g.Current, g.Current.Status.Conditions, conditionType); problem != nil {
			return problem, nil
		}
	}
	return nil, degradation(g.Current, g.Current.Status.Conditions)
}

// concernsAddress reports whether a LoadBalancer's warning, which may be nil, is about the address of the
// Gateway instead of its routes.
func concernsAddress(warning *diagnostic.Problem) bool {
	reasons := []string{
		clusterv1.ReasonAddressInUse, clusterv1.ReasonAddressLost, clusterv1.ReasonAddressNotInPool,
		clusterv1.ReasonAddressNotRequestable, clusterv1.ReasonAddressNotShared, clusterv1.ReasonAddressReplaced,
		clusterv1.ReasonDuplicateAddress, clusterv1.ReasonFamilyNotInPool, clusterv1.ReasonIPAMFailed,
		clusterv1.ReasonPoolExhausted, clusterv1.ReasonPoolNotAllowed, clusterv1.ReasonPoolNotFound,
		clusterv1.ReasonPortInUse, clusterv1.ReasonQuotaExceeded,
	}
	return warning != nil && slices.Contains(reasons, warning.Reason)
}

// writeProblem returns why the hub lacks the desired version of an object, or nil if it has it.
func (rec *reconciliation) writeProblem(desired, current client.Object) *diagnostic.Problem {
	if syncer.Matches(current, desired) {
		return nil
	}
	id := idOf(desired)
	return diagnostic.First(rec.desired.takeovers[desired], rec.retries.Problem(id), rec.waitingProblem(id), waitingForHub())
}

// conditionProblem converts a condition of a hub object to a problem for the status of a Gateway or route, or
// to nil if it is true. Every change passes through some false conditions, so it reports a transient reason
// only as waiting until that has lasted for syncer.ReportDelay.
func (rec *reconciliation) conditionProblem(o client.Object, list []metav1.Condition, conditionType string) *diagnostic.Problem {
	condition := conditions.Current(list, conditionType, o.GetGeneration())
	if condition == nil {
		rec.outcome.requeue(syncer.ReportDelay)
		return waitingForHub()
	}
	if condition.Status == metav1.ConditionTrue {
		return nil
	}

	transient := clusterv1.IsTransient(condition.Reason)
	age := time.Since(condition.LastTransitionTime.Time) //wallclock: skew only changes when the message appears
	if transient && age < syncer.ReportDelay {
		rec.outcome.requeue(syncer.ReportDelay - max(age, 0))
		return waitingForHub()
	}
	return &diagnostic.Problem{Reason: condition.Reason, Message: condition.Message}
}

// degradation returns the problem in the Degraded condition of a hub object, or nil.
func degradation(o client.Object, list []metav1.Condition) *diagnostic.Problem {
	condition := conditions.Current(list, clusterv1.ConditionDegraded, o.GetGeneration())
	if condition == nil || condition.Status != metav1.ConditionTrue {
		return nil
	}
	return &diagnostic.Problem{Reason: condition.Reason, Message: condition.Message}
}
