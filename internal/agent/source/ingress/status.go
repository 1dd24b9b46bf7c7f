package ingress

import (
	"context"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/ingressnginx"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// observation is what one reconcile has learned about an Ingress.
type observation struct {
	// problems are those that the agent has found.
	problems feedback.Problems
	// route is nil unless the Route has the desired spec.
	route *v1alpha1.Route
	// refusesRequests is true if the Route refuses requests because a restriction cannot be enforced.
	refusesRequests bool
	// awaitsNodePorts is true if the address is withheld until node ports are open.
	awaitsNodePorts bool
	// podless names the backends whose only problem is that they have no ready Pod.
	podless []string
	// lacksPods is true if that applies to all backends.
	lacksPods bool
}

func (o observation) isReady() bool {
	served := o.route != nil && isProgrammed(o.route) && len(o.route.Status.Addresses) > 0
	return served && !o.refusesRequests && !o.awaitsNodePorts && !o.hasOutage()
}

func (o observation) hasOutage() bool {
	degraded := currentCondition(o.route, clusterv1.ConditionDegraded)
	failing := degraded.Status == metav1.ConditionTrue && routespec.IsOutage(degraded.Reason, o.route.Spec.Backends)
	return failing || o.lacksPods || o.lacksBackends() || translate.ServesNothing(o.route.Spec.VirtualHosts)
}

// withCauses returns the hub's problems for a Route, adjusted by what the agent knows about their cause. For example,
// it turns "targets unreachable" into "no ready Pod", and drops a symptom whose cause has its own event.
func (o observation) withCauses(fromHub feedback.Problems) (out feedback.Problems) {
	for _, p := range fromHub {
		isUnreachable := p.Reason == clusterv1.ReasonTargetsUnreachable || p.Reason == clusterv1.ReasonBackendFailing
		switch {
		case p.Reason == clusterv1.ReasonRequestsRefused && len(o.problems) > 0:
		case p.Reason == clusterv1.ReasonNoTargets && (o.awaitsNodePorts || len(o.podless) > 0):
			// The agent withholds the targets. checkPods reports Pods that stay missing.
		case isUnreachable && len(o.podless) > 0:
			if cause := noReadyPods(o.podless); !slices.Contains(o.problems, cause) {
				out = append(out, cause)
			}
		default:
			out = append(out, p)
		}
	}
	return out
}

func noReadyPods(services []string) diagnostic.Problem {
	return *diagnostic.Problemf(feedback.ReasonNoReadyPods, "Requests fail because there is no ready Pod for Service %s; "+
		"check the selector and the readiness of the Pods", diagnostic.List(services, 3))
}

// lacksBackends is false for an Ingress that needs none, such as a redirect.
func (o observation) lacksBackends() bool {
	isInvalidBackend := func(p diagnostic.Problem) bool { return p.Reason == feedback.ReasonInvalidBackend }
	return len(o.route.Spec.Backends) == 0 && slices.ContainsFunc(o.problems, isInvalidBackend)
}

// outcome is what the owner of an Ingress has been told. Ingresses have no conditions, so only the
// agent's memory prevents repeated events.
type outcome struct {
	// own are the agent's problems, and hub those in the Route's conditions.
	own, hub feedback.Problems
	// ready is the note of the last Normal event, or "" if the next one is due.
	ready string
}

func (o outcome) warnings() feedback.Problems { return slices.Concat(o.own, o.hub) }

// report writes the Route's addresses to the status of the Ingress, and emits events for what has changed since
// the last report. Ingresses have no conditions, so events are how their owners learn of problems.
func (b *builder) report(ctx context.Context, result syncer.Result) error {
	addresses := b.addresses()
	addressesChanged := !slices.Equal(ingresspatch.ShownAddresses(b.ingress), addresses)
	if err := b.publish(ctx, b.ingress, addresses); err != nil {
		return err
	}

	stored, reportedBefore := b.reported.Load(b.key)
	last, _ := stored.(outcome)
	next, events := advance(last, b.observe(result))
	b.reported.Store(b.key, next)

	// After a restart, repeat only the warnings.
	restarted := !reportedBefore && !addressesChanged
	for _, event := range events {
		if restarted && !event.Warning {
			continue
		}
		event.About = objectReference(b.ingress)
		b.Emit(event)
		if notice, ok := b.notices[event.Note]; ok {
			b.Emit(notice)
		}
	}
	return nil
}

// addresses returns the addresses that the Ingress should show.
func (b *builder) addresses() []string {
	if !b.served && !b.refusesRequests && ingresspatch.HasFinalizer(b.ingress) {
		return nil
	}
	if b.refusesRequests {
		// DNS follows the status, so a new address would move working hosts to one that refuses them.
		return ingresspatch.ShownAddresses(b.ingress)
	}
	if b.route != nil && len(b.route.Status.Addresses) > 0 && !b.awaitsNodePorts() && !routing.WaitsForProxies(b.route) {
		return b.route.Status.Addresses
	}
	// A Route that was recreated after a hub restore has no addresses yet. Keep the published ones,
	// so that DNS records stay.
	return ingresspatch.ShownAddresses(b.ingress)
}

// observe collects what is known about the Ingress after the writes to the hub, from which advance derives the
// events. It includes the Route only if that has the desired spec, because its status is otherwise outdated.
func (b *builder) observe(result syncer.Result) observation {
	now := observation{
		problems:        b.problems,
		refusesRequests: b.refusesRequests,
		awaitsNodePorts: b.awaitsNodePorts(),
		podless:         b.podless,
		lacksPods:       b.lacksPods,
	}
	if result.InSync {
		now.route = b.route
	}
	if result.Problem == nil {
		return now
	}

	now.problems = append(now.problems, *result.Problem)
	if !result.InSync && b.route != nil {
		if refused := routespec.RefusedHosts(b.route.Spec.VirtualHosts); len(refused) > 0 {
			ingressnginx.ReportRefusal(&now.problems, refused, "the hub has not accepted its rules; fix the cause that its other warnings name")
		}
	}
	return now
}

// advance decides which events an Ingress gets after a reconcile. It compares now with last, which was already
// reported, and returns the new state to remember, a warning for each new problem, and a Normal event if the Ingress
// is ready and its addresses, hosts or warnings have changed.
func advance(last outcome, now observation) (outcome, []syncer.Event) {
	next := outcome{
		own:   now.problems,
		hub:   now.withCauses(hubProblems(last.hub, now.route)),
		ready: last.ready,
	}
	before, after := last.warnings(), next.warnings()
	if !slices.Equal(before, after) {
		next.ready = ""
	}

	var events []syncer.Event
	if now.isReady() {
		note := readyNote(now.route, next.hub)
		if note != next.ready {
			next.ready = note
			events = append(events, syncer.Event{Reason: clusterv1.ReasonProgrammed, Note: note})
		}
	}
	for _, problem := range after {
		if !slices.Contains(before, problem) {
			events = append(events, syncer.Event{Warning: true, Reason: problem.Reason, Note: problem.Message})
		}
	}
	return next, events
}

// hubProblems returns the problems in the conditions of route, which may be nil. The previous ones stay
// until the hub has reached a result, so that an update does not repeat their events.
func hubProblems(previous feedback.Problems, route *v1alpha1.Route) feedback.Problems {
	if route == nil {
		return previous
	}

	var found feedback.Problems
	programmed := currentCondition(route, clusterv1.ConditionProgrammed)
	switch {
	case isFailure(programmed):
		found.Add(programmed.Reason, "%s", programmed.Message)
	case programmed.Status != metav1.ConditionTrue:
		found = slices.Clone(previous)
	}

	degraded := currentCondition(route, clusterv1.ConditionDegraded)
	if degraded.Status == metav1.ConditionTrue {
		found.Add(degraded.Reason, "%s", degraded.Message)
	}

	// This condition also counts while it is outdated, because another controller updates it.
	if failed := meta.FindStatusCondition(route.Status.Conditions, v1alpha1.ConditionDNSFailed); failed != nil {
		found.Add(failed.Reason, "%s", failed.Message)
	}
	return found
}

// isFailure reports whether a Programmed condition is false for a reason that waiting does not fix.
func isFailure(programmed metav1.Condition) bool {
	waiting := clusterv1.IsTransient(programmed.Reason)
	return programmed.Status == metav1.ConditionFalse && !waiting
}

func readyNote(route *v1alpha1.Route, fromHub feedback.Problems) string {
	note := "Ingress is ready at " + strings.Join(route.Status.Addresses, ", ")

	// A degraded Route may not serve all of its hostnames.
	if names := hostnames(route); len(names) > 0 && len(fromHub) == 0 {
		note += " for " + diagnostic.List(names, 10)
	}
	return note
}

// currentCondition returns a condition of route, or the zero value if it is missing or outdated.
func currentCondition(route *v1alpha1.Route, conditionType string) metav1.Condition {
	return ptr.Deref(conditions.Current(route.Status.Conditions, conditionType, route.Generation), metav1.Condition{})
}

func isProgrammed(route *v1alpha1.Route) bool {
	return currentCondition(route, clusterv1.ConditionProgrammed).Status == metav1.ConditionTrue
}

func objectReference(ing *networkingv1.Ingress) v1.ObjectReference {
	return v1.ObjectReference{
		APIVersion: networkingv1.SchemeGroupVersion.String(),
		Kind:       kindIngress,
		Namespace:  ing.Namespace,
		Name:       ing.Name,
		UID:        ing.UID,
	}
}
