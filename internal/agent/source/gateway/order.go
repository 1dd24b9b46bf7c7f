package gateway

import (
	"maps"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// transitions holds the changes to Routes that close or open requests, until the cache shows them. It outlives a
// reconcile, because a Route must also wait for a failing one that its reconcile does not process.
type transitions map[objectID]*routespec.Transition

// orderRouteChanges returns the changes that are safe now. A Route that could open requests gets an interim version
// until the hub has the changes of the other Routes that close those requests.
func (rec *reconciliation) orderRouteChanges(changes []syncer.Change) (safe []syncer.Change) {
	rec.recordTransitions(changes)
	closing := slices.DeleteFunc(slices.Collect(maps.Values(rec.transitions)), func(t *routespec.Transition) bool { return !t.Closes() })
	mustWait := func(t *routespec.Transition) bool { return slices.ContainsFunc(closing, t.WaitsFor) }

	for id := range rec.waiting {
		switch t := rec.transitions[id]; {
		case t == nil || rec.model.Affected.Has(id.owner):
			rec.waiting.Delete(id)
		case !mustWait(t):
			rec.forObject(id.owner).outcome.requeueNow()
		}
	}

	for _, change := range changes {
		id := changeID(change)
		t := rec.transitions[id]
		if t == nil || !mustWait(t) {
			safe = append(safe, change)
			continue
		}

		rec.waiting.Insert(id)
		rec.forObject(id.owner).outcome.requeue(syncer.ReportDelay) // See waitingProblem.
		if interim, needed := rec.interimChange(change, t); needed {
			safe = append(safe, interim)
		}
	}
	return safe
}

// recordTransitions replaces the transitions of the affected routes.
func (rec *reconciliation) recordTransitions(changes []syncer.Change) {
	maps.DeleteFunc(rec.transitions, func(id objectID, _ *routespec.Transition) bool {
		isGone := rec.model.Routes[id.owner] == nil && len(rec.model.hubState.byOwner[id.owner]) == 0
		return isGone || rec.model.Affected.Has(id.owner)
	})

	for _, change := range changes {
		current, _ := change.Current.(*v1alpha1.Route)
		next, _ := change.Desired.(*v1alpha1.Route)
		if next != nil && syncer.Matches(current, next) {
			continue
		}
		if t := routespec.NewTransition(current, next); t.Closes() || t.Opens() {
			rec.transitions[changeID(change)] = t
		}
	}
}

// interimChange returns what to write instead of a change that must wait. needed is false if the Route can stay as
// it is.
func (rec *reconciliation) interimChange(change syncer.Change, t *routespec.Transition) (_ syncer.Change, needed bool) {
	current, _ := change.Current.(*v1alpha1.Route)
	next, _ := change.Desired.(*v1alpha1.Route)
	interim := &v1alpha1.Route{Spec: *t.Interim()}

	switch {
	case len(interim.Spec.VirtualHosts) == 0 && len(interim.Spec.Listeners) == 0:
		return syncer.Change{Current: current}, current != nil
	case next != nil:
		interim.ObjectMeta = next.ObjectMeta
		rec.desired.origins[interim] = rec.desired.origins[next]
	case t.Closes():
		interim.ObjectMeta = metav1.ObjectMeta{Name: current.Name, Annotations: current.Annotations}
		if parent := rec.model.hubState.LoadBalancers[current.Spec.LoadBalancer]; parent != nil {
			rec.desired.allow(interim, hubname.OriginOf(parent))
		}
	default:
		return syncer.Change{}, false
	}
	return syncer.Change{Desired: interim, Current: current}, true
}

// waitingProblem returns a problem if a Route waits for another one whose write keeps failing, and otherwise nil. It
// does not name the other route, which can be in any namespace.
func (rec *reconciliation) waitingProblem(id objectID) *diagnostic.Problem {
	if !rec.waiting.Has(id) {
		return nil
	}

	for otherID, other := range rec.transitions {
		if rec.transitions[id].WaitsFor(other) && rec.retries.Problem(otherID) != nil {
			return diagnostic.Problemf(syncer.ReasonRejectedByHub, "the last change is incomplete, because it could open restricted requests "+
				"until the hub accepts the change to another route or listener; check the status of the Gateway and its other routes")
		}
	}
	return nil
}
