package gateway

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// countInterval is the shortest time between status writes that change only attachedRoutes.
const countInterval = time.Second

// statusUpdate holds a copy of an object with its new status.
type statusUpdate = task[client.Object]

// writeStatus is the last step of a reconcile. It writes the outdated
// status of the Gateway API objects that the reconcile has recomputed. Routes come last, because their
// status depends on that of their listeners.
func (rec *reconciliation) writeStatus(ctx context.Context) {
	updates := slices.Concat(
		rec.model.gatewayClassUpdates(),
		rec.gatewayUpdates(),
		rec.listenerSetUpdates(),
		rec.model.policyUpdates(),
		rec.model.routePolicyUpdates(),
		rec.routeUpdates(),
	)
	inParallel(ctx, rec, updates, (*reconciliation).updateStatus)
	rec.reportUnreadableGrants()
}

// updateStatus writes the status of o, unless the cache lacks the agent's previous write. A conflict
// needs no retry, because the change that caused it starts another reconcile.
func (rec *reconciliation) updateStatus(ctx context.Context, o client.Object) {
	_, wait, stale := rec.statusWrites.Pending(o.GetUID(), o)
	if stale {
		rec.outcome.requeue(wait)
		return
	}

	// The client decodes its response into the new status, which shares memory with the cache.
	o = o.DeepCopyObject().(client.Object)
	err := rec.Tenant.Status().Update(ctx, o, client.FieldOwner(v1alpha1.AgentFieldManager))
	kind := reflect.TypeOf(o).Elem().Name()
	rec.Metrics.RecordWrite(syncer.Tenant, strings.ToLower(kind), err)
	if err == nil {
		rec.statusWrites.Expect(o.GetUID(), struct{}{}, o.GetResourceVersion())
	} else if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
		rec.outcome.fail(fmt.Errorf("updating the status of %s %s: %w", kind, keyOf(o), err))
	}
}

// emitNewWarning emits an event unless warning is nil or in the old conditions. A warning appears only
// as the message of a true condition, which is easy to miss.
func (rec *reconciliation) emitNewWarning(kind string, o client.Object, old []metav1.Condition, warning *diagnostic.Problem) {
	if warning == nil {
		return
	}
	note := diagnostic.Sentence(warning.Message)
	if conditions.HasMessage(old, note) {
		return
	}

	rec.Emit(syncer.Event{
		About: v1.ObjectReference{
			APIVersion: gwv1.GroupVersion.String(),
			Kind:       kind,
			Namespace:  o.GetNamespace(),
			Name:       o.GetName(),
			UID:        o.GetUID(),
		},
		// The name merges the events for several parents, and for several attempts to write the status.
		Name:    hubname.Hashed(o.GetName(), o.GetUID(), note),
		Warning: true,
		Reason:  warning.Reason,
		Note:    note,
	})
}

// The following methods return copies of the objects whose status is outdated, with the new status.

// gatewayClassUpdates returns Fairlead's GatewayClasses whose status must be written. The status says whether
// the class is valid, whether the installed Gateway API version is supported, and which features are available.
func (m *model) gatewayClassUpdates() (updates []statusUpdate) {
	for _, class := range m.Classes {
		if class.Spec.ControllerName != v1alpha1.GatewayController {
			continue
		}
		conditions := newConditionList(class, class.Status.Conditions)
		refusal := graph.UnsupportedVersion(m.crds.Problems)
		conditions.addTrueUnless(conditionAccepted, diagnostic.First(refusal, graph.CheckGatewayClass(class)))
		conditions.addTrueUnless(string(gwv1.GatewayClassConditionStatusSupportedVersion),
			diagnostic.First(refusal, graph.UnsupportedVersion(m.crds.Warnings)))
		next := gwv1.GatewayClassStatus{Conditions: conditions.merged()}
		if refusal == nil && !m.crds.Prunes(graph.KindGatewayClass, "status.supportedFeatures") {
			next.SupportedFeatures = supportedFeatures(m.crds)
		}
		if !equality.Semantic.DeepEqual(class.Status, next) {
			updated := class.DeepCopy()
			updated.Status = next
			updates = append(updates, statusUpdate{allGateways, updated})
		}
	}
	return updates
}

// gatewayUpdates returns copies of the Gateways whose status is outdated, with the new status. If only attachedRoutes
// has changed, it allows one write per countInterval, so that creating many routes does not cause a write for each.
func (rec *reconciliation) gatewayUpdates() (updates []statusUpdate) {
	previous := rec.statusWrittenAt
	rec.statusWrittenAt = map[types.UID]time.Time{}
	for _, g := range rec.model.Gateways {
		writtenAt := previous[g.GetUID()]
		rec.statusWrittenAt[g.GetUID()] = writtenAt
		next := rec.gatewayStatus(g)
		if equality.Semantic.DeepEqual(*g.Status, next) {
			continue
		}
		if wait := countInterval - time.Since(writtenAt); wait > 0 && equalButForCounts(*g.Status, next) {
			rec.outcome.requeue(wait)
			continue
		}

		updated := g.Object.(*gwv1.Gateway).DeepCopy()
		updated.Status = next
		updates = append(updates, statusUpdate{allGateways, updated})
		rec.statusWrittenAt[g.GetUID()] = time.Now()
	}
	return updates
}

func equalButForCounts(old, next gwv1.GatewayStatus) bool {
	next.Listeners = slices.Clone(next.Listeners)
	for i := range min(len(old.Listeners), len(next.Listeners)) {
		next.Listeners[i].AttachedRoutes = old.Listeners[i].AttachedRoutes
	}
	return equality.Semantic.DeepEqual(old, next)
}

// listenerSetUpdates returns copies of the ListenerSets whose status has changed, with the new status, for
// writeStatus to write to the tenant cluster.
func (rec *reconciliation) listenerSetUpdates() (updates []statusUpdate) {
	for _, g := range rec.model.Gateways {
		for _, set := range g.ListenerSets {
			o := set.Object.(*gwv1.ListenerSet)
			next := rec.listenerSetStatus(set, o.Status)
			if !equality.Semantic.DeepEqual(o.Status, next) {
				updated := o.DeepCopy()
				updated.Status = next
				updates = append(updates, statusUpdate{allGateways, updated})
			}
		}
	}
	return updates
}

// policyUpdates returns the BackendTLSPolicies whose status must be written. It checks only those that this
// reconcile recomputed.
func (m *model) policyUpdates() (updates []statusUpdate) {
	for ref, p := range affectedAmong(m, m.TLSPolicies) {
		next := m.policyAncestors(p)
		if !equality.Semantic.DeepEqual(p.Status.Ancestors, next) {
			updated := p.DeepCopy()
			updated.Status.Ancestors = next
			updates = append(updates, statusUpdate{ref, updated})
		}
	}
	return updates
}

// routeUpdates returns copies of the routes whose status.parents is outdated, with the new status. It checks the
// routes that this reconcile recomputed, and all attached TCPRoutes and UDPRoutes.
func (rec *reconciliation) routeUpdates() (updates []statusUpdate) {
	routes := affectedAmong(rec.model, rec.model.Routes)
	for _, r := range rec.model.layer4Routes() {
		routes[r.Ref()] = r
	}

	for ref, r := range routes {
		old := graph.RouteStatusOf(r.Object).Parents
		next := rec.forObject(ref).routeParents(r, old)
		if !equality.Semantic.DeepEqual(old, next) {
			updated := r.DeepCopyObject().(client.Object)
			graph.RouteStatusOf(updated).Parents = next
			updates = append(updates, statusUpdate{ref, updated})
		}
	}
	return updates
}

// layer4Routes returns the attached TCPRoutes and UDPRoutes, whose status routeUpdates checks in every
// reconcile. Other routes are checked only if a change affects them. That is not enough for these:
// only the oldest route of a listener gets its traffic, and their backends are part of the Gateway's
// LoadBalancer, which every reconcile recomputes.
func (m *model) layer4Routes() (routes []*graph.Route) {
	for _, p := range m.Parents {
		for _, l := range p.Listeners {
			if l.IsLayer4() {
				routes = append(routes, l.Routes...)
			}
		}
	}
	return routes
}

// reportIgnored adds a condition and emits an event, unless nothing is ignored.
func (rec *reconciliation) reportIgnored(kind string, o client.Object, conditions *conditionList, ignored graph.IgnoredSettings) {
	if len(ignored) == 0 {
		return
	}

	var messages []string
	for _, problem := range ignored {
		messages = append(messages, problem.Message)
	}
	warning := &diagnostic.Problem{Reason: ignored[0].Reason, Message: diagnostic.Clauses(messages, graph.MaxListedSettings)}
	conditions.add(feedback.ConditionSettingsIgnored, metav1.ConditionTrue, warning.Reason, warning.Message)
	rec.emitNewWarning(kind, o, conditions.old, warning)
}

// reportUnreadableGrants emits events, because a ReferenceGrant has no status.
func (rec *reconciliation) reportUnreadableGrants() {
	for _, o := range affectedAmong(rec.model, rec.model.Configuration) {
		if grant, ok := o.(*gwv1.ReferenceGrant); ok {
			rec.emitNewWarning(graph.KindReferenceGrant, grant, nil, graph.CheckGrantReadable(grant))
		}
	}
}
