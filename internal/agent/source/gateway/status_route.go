package gateway

import (
	"maps"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// routeParents returns a route's status.parents. It keeps the entries of other controllers, and the
// order of the existing ones.
func (rec *reconciliation) routeParents(r *graph.Route, old []gwv1.RouteParentStatus) []gwv1.RouteParentStatus {
	next := []gwv1.RouteParentStatus{}
	for _, entry := range old {
		stillAttached := slices.ContainsFunc(r.Attachments, func(a graph.Attachment) bool { return a.HasEntry(entry) })
		if entry.ControllerName != v1alpha1.GatewayController || stillAttached {
			next = append(next, entry)
		}
	}

	rec.model.unsettledRoutes.Delete(r.Ref())
	for _, a := range r.Attachments {
		i := slices.IndexFunc(next, a.HasEntry)
		if i < 0 {
			i = len(next)
			next = append(next, gwv1.RouteParentStatus{ParentRef: a.Ref, ControllerName: v1alpha1.GatewayController})
		}
		next[i].Conditions = rec.attachmentConditions(a, next[i].Conditions)
	}
	return next
}

// attachmentConditions returns the conditions for one entry of a route's status.parents: whether the parent accepts
// the route, whether its references are valid, and whether the proxies serve it. It also emits events for new
// warnings. old holds the entry's current conditions.
func (rec *reconciliation) attachmentConditions(a graph.Attachment, old []metav1.Condition) []metav1.Condition {
	b := a.Binding
	rejected := diagnostic.First(a.Rejected, b.Rejected)
	conditions := newConditionList(b.Route, old)
	conditions.addTrueUnless(conditionAccepted, rejected)
	conditions.addTrueUnless(conditionResolvedRefs, b.Unresolved)
	if rejected != nil {
		conditions.addProgrammed(feedback.ConditionProgrammed, rejected, nil)
		return conditions.merged()
	}

	problem, hubWarning := rec.attachmentProblem(a)
	if hubWarning != nil && hubWarning.Reason == clusterv1.ReasonNoTargets && rec.opensNodePort(b) {
		hubWarning = nil
	}
	problem = diagnostic.First(problem, b.DestinationProblem(), rec.ports.podProblem(b))
	if problem == nil && rec.ports.isOutage(b, hubWarning) {
		problem = hubWarning
		rec.emitNewWarning(b.Route.Kind, b.Route, old, problem)
	}
	if problem == nil && !conditions.wasTrue(feedback.ConditionProgrammed) {
		problem = rec.nodePortProblem(b)
	}
	if problem != nil || slices.ContainsFunc(a.Listeners, func(l *graph.Listener) bool { return rec.model.listenerProblems[l] != nil }) {
		rec.model.unsettledRoutes.Insert(b.Route.Ref())
	}

	warning := diagnostic.First(b.Warning, rec.ports.targetProblem(b), hubWarning, rec.ports.nodePortBypass(b))
	urgent := []string{clusterv1.ReasonConnectionsFailing, clusterv1.ReasonBackendFailing, v1alpha1.ReasonLeaseExpired}
	if hubWarning != nil && slices.Contains(urgent, hubWarning.Reason) {
		warning = hubWarning
	}
	conditions.addProgrammed(feedback.ConditionProgrammed, problem, warning)
	if problem == nil {
		rec.emitNewWarning(b.Route.Kind, b.Route, old, warning)
	}
	if len(b.Dropped) > 0 {
		message := "Dropped Rule " + diagnostic.Clauses(b.Dropped, graph.MaxListedRules) // The specification prescribes the prefix.
		conditions.add(string(gwv1.RouteConditionPartiallyInvalid), metav1.ConditionTrue, string(gwv1.RouteReasonUnsupportedValue), message)
	}
	rec.reportIgnored(b.Route.Kind, b.Route, conditions, b.Ignored())
	return conditions.merged()
}

// attachmentProblem returns why an accepted route gets no traffic through a parent, and what is degraded
// in the hub if it does. One working listener is enough.
func (rec *reconciliation) attachmentProblem(a graph.Attachment) (problem, warning *diagnostic.Problem) {
	b := a.Binding
	for _, l := range a.Listeners {
		problem = diagnostic.First(rec.model.listenerProblems[l], l.CheckSuperseded(b.Route))
		if problem == nil {
			break
		}
	}
	problem = diagnostic.First(problem, a.ServerNameConflict())
	if problem != nil {
		return problem, nil
	}

	if len(b.Hosts) > 0 {
		return rec.hubRouteProblem(b.HubID())
	}
	return rec.loadBalancerProblem(b.Gateway)
}

// nodePortProblem returns a Pending problem while the agent waits for kube-proxy to open the node port of a
// backend. It keeps the route's Programmed condition from becoming true while requests would still fail.
func (rec *reconciliation) nodePortProblem(b *graph.Binding) *diagnostic.Problem {
	waits := rec.opensNodePort(b)
	for _, used := range b.Backends {
		if wait := rec.NodePortWait(rec.ports.of(used.Port).NodePort); wait > 0 {
			rec.outcome.requeue(wait)
			waits = true
		}
	}
	if !waits {
		return nil
	}
	return &diagnostic.Problem{Reason: graph.ReasonPending, Message: "waiting for the Pods and node ports of the backends"}
}

// opensNodePort reports whether the Route of b lacks the targets of a backend until a probe ends.
func (rec *reconciliation) opensNodePort(b *graph.Binding) bool {
	return rec.desired.opening[rec.desired.routes[b.HubID()]] > 0
}

// isOutage reports whether a warning from the hub, which may be nil, means that the route's traffic fails. The
// route's Programmed condition then becomes false, instead of only showing the warning.
func (ports resolvedPorts) isOutage(b *graph.Binding, warning *diagnostic.Problem) bool {
	if warning == nil {
		return false
	}

	// The LoadBalancer of a TCPRoute or UDPRoute does not say which of its ports has failing targets.
	sharesCondition := len(b.Hosts) == 0 && len(b.Gateway.Current.Spec.Ports) > len(b.Listeners())
	if sharesCondition {
		return warning.Reason == clusterv1.ReasonNotAnnounced || warning.Reason == clusterv1.ReasonTunnelDown
	}
	if len(b.Hosts) == 0 && warning.Reason != clusterv1.ReasonNoTargets {
		return clusterv1.IsTrafficFailure(warning.Reason)
	}

	var backends []v1alpha1.RouteBackend
	for _, used := range b.Backends {
		backends = append(backends, ports.of(used.Port).Backend)
	}
	return routespec.IsOutage(warning.Reason, backends)
}

// blocker returns the problem that leaves a Service port without targets, such as a refused endpoint or a node port
// that could not be created. It returns nil if the port merely lacks ready Pods. checkPods prefers this cause to its
// general message.
func (p *resolvedPort) blocker() *diagnostic.Problem {
	for _, problem := range p.Problems {
		lacksNodePort := problem.Reason == routing.ReasonCompanionFailed && p.Backend.Port == 0
		refused := problem.Reason == feedback.ReasonEndpointNotAllowed || graph.IsExternalName(p.Service)
		if p.Refusal != nil || lacksNodePort || refused && p.Pods == syncer.PodsMissing {
			return &problem
		}
	}
	return nil
}

// podProblem returns a problem if none of the route's backends has a ready Pod, or if none of its RoutePolicies'
// authenticators has. It checks the two groups separately, because a request needs both.
func (ports resolvedPorts) podProblem(b *graph.Binding) *diagnostic.Problem {
	own, authenticators := map[string]*resolvedPort{}, map[string]*resolvedPort{}
	for name, used := range b.Backends {
		if used.OfPolicy {
			authenticators[name] = ports.of(used.Port)
		} else {
			own[name] = ports.of(used.Port)
		}
	}
	return diagnostic.First(checkPods(own), checkPods(authenticators))
}

// checkPods returns a problem if there are backends, and none of them leads to a ready Pod. The result only
// explains, in the route's Programmed condition, why requests fail. A specific cause, such as a refused
// endpoint, wins over the general advice.
func checkPods(backends map[string]*resolvedPort) *diagnostic.Problem {
	var services []string
	for _, port := range backends {
		if port.Pods != syncer.PodsMissing && port.blocker() == nil {
			return nil
		}
		services = append(services, keyOf(port.Service).String())
	}
	if len(services) == 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(backends)) {
		if problem := backends[name].blocker(); problem != nil {
			return problem
		}
	}
	return diagnostic.Problemf(feedback.ReasonNoReadyPods,
		"no backend has a ready Pod; check the selector of Service %s and the readiness of its Pods", slices.Min(services))
}

// targetProblem returns a problem with the targets of one of the backends, or nil.
func (ports resolvedPorts) targetProblem(b *graph.Binding) *diagnostic.Problem {
	for _, name := range slices.Sorted(maps.Keys(b.Backends)) {
		if problems := ports.of(b.Backends[name].Port).Problems; len(problems) > 0 {
			return &problems[0]
		}
	}
	return nil
}

// nodePortBypass returns a warning if a backend behind an access restriction of the route or its Gateway has a node
// port. Clients that can reach the Nodes could connect to that port and avoid the restriction.
func (ports resolvedPorts) nodePortBypass(b *graph.Binding) *diagnostic.Problem {
	services := sets.New[string]()
	for name, used := range b.Backends {
		hasNodePort := ports.of(used.Port).routeBackend().NodePort || used.Port.Port.NodePort != 0
		if hasNodePort && b.Protected.Has(name) && used.Port.Refusal == nil {
			services.Insert(keyOf(used.Port.Service).String())
		}
	}
	return routespec.NodePortBypass(services)
}
