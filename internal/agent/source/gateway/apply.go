package gateway

import (
	"context"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/lbclass"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/util/sets"
)

// apply calls write for each hub object that this reconcile must create, update or delete.
// RouteCertificates and TargetGroups go first, because LoadBalancers and Routes refer to them. If the time runs
// out before all of those were attempted, the rest waits for the next reconcile.
func (rec *reconciliation) apply(ctx context.Context, write func(*reconciliation, context.Context, syncer.Change)) {
	dependencies := rec.dependencyChanges()
	routeChanges := rec.orderRouteChanges(slices.Concat(rec.obsoleteRouteChanges(), rec.routeChanges()))
	changes := slices.Concat(rec.obsoleteLoadBalancerChanges(), rec.loadBalancerChanges(), routeChanges)

	needed := sets.New[objectID]()
	for _, change := range slices.Concat(dependencies, changes) {
		needed.Insert(changeID(change))
	}
	rec.retries.Retain(func(id objectID) bool { return needed.Has(id) || !rec.model.Affected.Has(id.owner) })

	attemptedAll := inParallel(ctx, rec, writeTasks(dependencies), write)
	if !attemptedAll {
		for _, change := range changes {
			rec.forObject(changeID(change).owner).outcome.requeueNow()
		}
		return
	}
	inParallel(ctx, rec, writeTasks(changes), write)
}

func writeTasks(changes []syncer.Change) (tasks []task[syncer.Change]) {
	for _, change := range changes {
		tasks = append(tasks, task[syncer.Change]{changeID(change).owner, change})
	}
	return tasks
}

func changeID(change syncer.Change) objectID {
	if change.Desired == nil {
		return idOf(change.Current)
	}
	return idOf(change.Desired)
}

// writeUnlessWaiting makes a change in the hub, unless the hub has rejected the same change and its retry is
// not due. One reconciler handles all Gateway API objects, so any event would otherwise repeat the rejected
// write.
func (rec *reconciliation) writeUnlessWaiting(ctx context.Context, change syncer.Change) {
	id := changeID(change)
	if wait := rec.retries.Remaining(id, change); wait > 0 {
		rec.outcome.requeue(wait)
		return
	}

	err := rec.write(ctx, change)
	if err == nil {
		rec.retries.Forget(id)
		return
	}
	retry := rec.retries.Record(id, &change, err)
	if retry.After > 0 {
		rec.outcome.requeue(retry.After)
	} else {
		rec.outcome.fail(err)
	}
}

// write creates, updates or deletes one hub object. If the hub rejects an edit that tightens access to a Route, it
// writes the fallback: the current Route without the access that the edit takes away.
func (rec *reconciliation) write(ctx context.Context, change syncer.Change) error {
	objects := syncer.Objects{Primary: &change, Origins: rec.desired.origins[change.Desired]}
	if change.Desired == nil {
		objects.Origins = []string{hubname.OriginOf(change.Current)} // Obsolete objects are selected by origin, not by name.
	}
	next, _ := change.Desired.(*v1alpha1.Route)
	current, _ := change.Current.(*v1alpha1.Route)
	if next != nil && !syncer.Matches(current, next) {
		if spec := routespec.Compare(current, &next.Spec).Fallback; spec != nil {
			closed := &v1alpha1.Route{ObjectMeta: next.ObjectMeta, Spec: *spec}
			objects.Closed = &syncer.Change{Desired: closed, Current: current}
		}
	}

	result, err := rec.writer.Apply(ctx, objects)
	if result.Changed || syncer.IgnorePermanent(err) != nil {
		rec.outcome.markIncomplete()
	}
	rec.outcome.requeue(result.RequeueAfter)
	return err
}

// dependencyChanges returns the changes to RouteCertificates and TargetGroups.
func (rec *reconciliation) dependencyChanges() (changes []syncer.Change) {
	for name := range rec.model.CertificateUsers {
		changes = append(changes, syncer.Change{Desired: rec.model.Certificates[name], Current: rec.model.hubState.Certificates[name]})
	}
	for key := range rec.model.AffectedServices() {
		for _, port := range rec.ports[key] {
			changes = append(changes, port.Changes...)
		}
	}
	return changes
}

// loadBalancerChanges returns the writes for the Gateways' LoadBalancers. It omits an update that waits for a
// backend, unless that update refuses connections which are forwarded now.
func (rec *reconciliation) loadBalancerChanges() (changes []syncer.Change) {
	for _, g := range rec.model.Gateways {
		next := rec.desired.loadBalancers[g.HubID()]
		if next == nil || rec.desired.takeovers[next] != nil {
			continue
		}

		if g.IsLosingLoadBalancer() {
			changes = append(changes, rec.removalChanges(g)...)
		} else if !rec.desired.isPostponed(next) || tightensLoadBalancer(g.Current, next) {
			changes = append(changes, syncer.Change{Desired: next, Current: g.Current})
		}
	}
	return changes
}

// removalChanges returns the next step in replacing a Gateway's LoadBalancer, usually because its class has changed.
// The deletion waits until the Gateway's status shows no address, because the new LoadBalancer would request that
// address again. If the edit also restricts access, the old LoadBalancer loses its ports in the meantime.
func (rec *reconciliation) removalChanges(g *graph.Gateway) []syncer.Change {
	_, wait, stale := rec.statusWrites.Pending(g.GetUID(), g.Object)
	if stale {
		rec.outcome.requeue(wait)
	}
	mayShowAddress := stale || len(g.Status.Addresses) > 0
	if !mayShowAddress || g.Current.DeletionTimestamp != nil {
		return []syncer.Change{{Current: g.Current}}
	}

	request := g.ClassRequest
	becomesInternal := request != nil && request.InternalBy() != "" && !request.Produced(lbclass.CurrentOf(g.Current))
	if becomesInternal || tightensLoadBalancer(g.Current, rec.desired.loadBalancers[g.HubID()]) {
		return []syncer.Change{{Desired: withoutPorts(g.Current), Current: g.Current}}
	}
	return nil
}

func (rec *reconciliation) routeChanges() (changes []syncer.Change) {
	for id, next := range rec.desired.routes {
		if rec.desired.takeovers[next] != nil {
			continue
		}
		current := graph.FindOwn(rec.model.hubState.routes, id)
		if !rec.desired.isPostponed(next) || routespec.Compare(current, &next.Spec).Tightens {
			changes = append(changes, syncer.Change{Desired: next, Current: current})
		}
	}
	return changes
}

// obsoleteRouteChanges returns deletions for the hub's Routes that are no longer desired; a Change without
// Desired deletes. It looks only at the objects that this reconcile recomputed (model.Affected), because
// rec.desired lacks the Routes of all others.
func (rec *reconciliation) obsoleteRouteChanges() (changes []syncer.Change) {
	for ref := range rec.model.Affected {
		for _, current := range hubObjectsOf[*v1alpha1.Route](rec.model.hubState, ref) {
			if rec.desired.routes[graph.HubIDOf(current)] == nil && !rec.isOnlyInPreviousCluster(current) {
				changes = append(changes, syncer.Change{Current: current})
			}
		}
	}
	return changes
}

// obsoleteLoadBalancerChanges deletes the LoadBalancers that the model does not need. If a Gateway has
// vanished without an observed deletion, its cluster may have been restored from a backup. Its
// LoadBalancer then loses its ports, but keeps its address for the retention period.
func (rec *reconciliation) obsoleteLoadBalancerChanges() (changes []syncer.Change) {
	for _, current := range rec.model.hubState.LoadBalancers {
		if rec.desired.loadBalancers[graph.HubIDOf(current)] != nil || current.DeletionTimestamp != nil {
			continue
		}
		if rec.FromPreviousCluster(current) {
			continue // That cluster may still serve it.
		}
		keepReason, until := syncer.EvaluateOrphan(syncer.OrphanState{
			Absent:      true,
			Deleted:     rec.isAbandoned(current),
			RetainUntil: current.Annotations[v1alpha1.AnnotationRetainUntil],
			Now:         time.Now(),
		})
		if keepReason == "" {
			changes = append(changes, syncer.Change{Current: current})
			continue
		}

		retained := withoutPorts(current)
		retained.Annotations[v1alpha1.AnnotationRetainUntil] = until.UTC().Format(time.RFC3339)
		changes = append(changes, syncer.Change{Desired: retained, Current: current})
		rec.outcome.requeue(syncer.RetentionPollInterval)
	}
	return changes
}

// isAbandoned reports whether an obsolete LoadBalancer can be deleted without a retention period.
func (rec *reconciliation) isAbandoned(l *clusterv1.LoadBalancer) bool {
	// A Gateway that still exists is terminating, or belongs to another controller now.
	stillExists := rec.model.Configuration[originOf(l)] != nil
	seenDeleted := rec.deleted.Has(originOf(l))
	wasNotServed := len(l.Spec.Ports) == 0 && l.Annotations[v1alpha1.AnnotationRetainUntil] == ""
	return stillExists || seenDeleted || wasNotServed
}
