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
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// routeParents returns a route's status.parents. It keeps the entries of other controllers, and the
// order of the existing ones.
func (p *reconcilePass) routeParents(r *route, old []gwv1.RouteParentStatus) []gwv1.RouteParentStatus {
	next := []gwv1.RouteParentStatus{}
	for _, entry := range old {
		stillAttached := slices.ContainsFunc(r.attachments, func(a attachment) bool { return a.hasEntry(entry) })
		if entry.ControllerName != v1alpha1.GatewayController || stillAttached {
			next = append(next, entry)
		}
	}

	r.unsettled = false
	for _, a := range r.attachments {
		i := slices.IndexFunc(next, a.hasEntry)
		if i < 0 {
			i = len(next)
			next = append(next, gwv1.RouteParentStatus{ParentRef: a.ref, ControllerName: v1alpha1.GatewayController})
		}
		next[i].Conditions = p.attachmentConditions(a, next[i].Conditions)
	}
	return next
}

// hasEntry reports whether entry is Fairlead's status for a.
func (a attachment) hasEntry(entry gwv1.RouteParentStatus) bool {
	return entry.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(entry.ParentRef, a.ref)
}

// attachmentConditions returns the conditions for one entry of a route's status.parents: whether the parent accepts
// the route, whether its references are valid, and whether the proxies serve it. It also emits events for new
// warnings. old holds the entry's current conditions.
func (p *reconcilePass) attachmentConditions(a attachment, old []metav1.Condition) []metav1.Condition {
	b := a.binding
	rejected := firstProblem(a.rejected, b.rejected)
	conditions := newConditionList(b.route, old)
	conditions.addTrueUnless(conditionAccepted, rejected)
	conditions.addTrueUnless(conditionResolvedRefs, b.unresolved)
	if rejected != nil {
		conditions.addProgrammed(feedback.ConditionProgrammed, rejected, nil)
		return conditions.merged()
	}

	problem, hubWarning := p.attachmentProblem(a)
	if hubWarning != nil && hubWarning.Reason == clusterv1.ReasonNoTargets && p.opensNodePort(b) {
		hubWarning = nil
	}
	problem = firstProblem(problem, b.destinationProblem(), b.podProblem())
	if problem == nil && b.isOutage(hubWarning) {
		problem = hubWarning
		p.emitNewWarning(b.route.kind, b.route, old, problem)
	}
	if problem == nil && !conditions.wasTrue(feedback.ConditionProgrammed) {
		problem = p.nodePortProblem(b)
	}
	if problem != nil || slices.ContainsFunc(a.listeners, func(l *listener) bool { return l.notProgrammed != nil }) {
		b.route.unsettled = true
	}

	warning := firstProblem(b.warning, b.targetProblem(), hubWarning, b.nodePortBypass())
	urgent := []string{clusterv1.ReasonConnectionsFailing, clusterv1.ReasonBackendFailing, v1alpha1.ReasonLeaseExpired}
	if hubWarning != nil && slices.Contains(urgent, hubWarning.Reason) {
		warning = hubWarning
	}
	conditions.addProgrammed(feedback.ConditionProgrammed, problem, warning)
	if problem == nil {
		p.emitNewWarning(b.route.kind, b.route, old, warning)
	}
	if len(b.dropped) > 0 {
		message := "Dropped Rule " + diagnostic.Clauses(b.dropped, maxListedRules) // The specification prescribes the prefix.
		conditions.add(string(gwv1.RouteConditionPartiallyInvalid), metav1.ConditionTrue, string(gwv1.RouteReasonUnsupportedValue), message)
	}
	p.reportIgnored(b.route.kind, b.route, conditions, b.ignored())
	return conditions.merged()
}

// attachmentProblem returns why an accepted route gets no traffic through a parent, and what is degraded
// in the hub if it does. One working listener is enough.
func (p *reconcilePass) attachmentProblem(a attachment) (problem, warning *diagnostic.Problem) {
	b := a.binding
	for _, l := range a.listeners {
		problem = firstProblem(l.notProgrammed, l.checkSuperseded(b.route))
		if problem == nil {
			break
		}
	}
	problem = firstProblem(problem, a.serverNameConflict())
	if problem != nil {
		return problem, nil
	}

	if len(b.hosts) > 0 {
		return p.hubRouteProblem(b.hubID())
	}
	return p.loadBalancerProblem(b.gateway)
}

// nodePortProblem returns a Pending problem while the agent waits for kube-proxy to open the node port of a
// backend. It keeps the route's Programmed condition from becoming true while requests would still fail.
func (p *reconcilePass) nodePortProblem(b *binding) *diagnostic.Problem {
	waits := p.opensNodePort(b)
	for _, used := range b.backends {
		if wait := p.NodePortWait(used.port.NodePort); wait > 0 {
			p.outcome.requeue(wait)
			waits = true
		}
	}
	if !waits {
		return nil
	}
	return &diagnostic.Problem{Reason: reasonPending, Message: "waiting for the Pods and node ports of the backends"}
}

// opensNodePort reports whether the Route of b lacks the targets of a backend until a probe ends.
func (p *reconcilePass) opensNodePort(b *binding) bool {
	return p.desired.opening[p.desired.routes[b.hubID()]] > 0
}

// isOutage reports whether a warning from the hub, which may be nil, means that the route's traffic fails. The
// route's Programmed condition then becomes false, instead of only showing the warning.
func (b *binding) isOutage(warning *diagnostic.Problem) bool {
	if warning == nil {
		return false
	}

	// The LoadBalancer of a TCPRoute or UDPRoute does not say which of its ports has failing targets.
	sharesCondition := len(b.hosts) == 0 && len(b.gateway.current.Spec.Ports) > len(b.listeners())
	if sharesCondition {
		return warning.Reason == clusterv1.ReasonNotAnnounced || warning.Reason == clusterv1.ReasonTunnelDown
	}
	if len(b.hosts) == 0 && warning.Reason != clusterv1.ReasonNoTargets {
		return clusterv1.IsTrafficFailure(warning.Reason)
	}

	var backends []v1alpha1.RouteBackend
	for _, used := range b.backends {
		backends = append(backends, used.port.Backend)
	}
	return routespec.IsOutage(warning.Reason, backends)
}

// destinationProblem returns a problem if the route refuses all of its traffic.
func (b *binding) destinationProblem() *diagnostic.Problem {
	refusesConnections := len(b.shares) > 0 && !translate.AnyBackend(b.shares)
	if !refusesConnections && !translate.ServesNothing(b.hosts) {
		return nil
	}
	return firstProblem(b.unresolved, b.warning, problemf(clusterv1.ReasonRequestsRefused,
		"no rule can forward traffic; check that a backend has a weight above 0, and that the rules and RoutePolicies are valid"))
}

// blocker returns the problem that leaves a Service port without targets, such as a refused endpoint or a node port
// that could not be created. It returns nil if the port merely lacks ready Pods. checkPods prefers this cause to its
// general message.
func (p *servicePort) blocker() *diagnostic.Problem {
	for _, problem := range p.Problems {
		lacksNodePort := problem.Reason == routing.ReasonCompanionFailed && p.Backend.Port == 0
		refused := problem.Reason == feedback.ReasonEndpointNotAllowed || isExternalName(p.service)
		if p.refused || lacksNodePort || refused && p.Pods == syncer.PodsMissing {
			return &problem
		}
	}
	return nil
}

// podProblem returns a problem if none of the route's backends has a ready Pod, or if none of its RoutePolicies'
// authenticators has. It checks the two groups separately, because a request needs both.
func (b *binding) podProblem() *diagnostic.Problem {
	own, authenticators := map[string]backend{}, map[string]backend{}
	for name, used := range b.backends {
		if used.ofPolicy {
			authenticators[name] = used
		} else {
			own[name] = used
		}
	}
	return firstProblem(checkPods(own), checkPods(authenticators))
}

// checkPods returns a problem if there are backends, and none of them leads to a ready Pod. The result only
// explains, in the route's Programmed condition, why requests fail. A specific cause, such as a refused
// endpoint, wins over the general advice.
func checkPods(backends map[string]backend) *diagnostic.Problem {
	var services []string
	for _, used := range backends {
		if used.port.Pods != syncer.PodsMissing && used.port.blocker() == nil {
			return nil
		}
		services = append(services, keyOf(used.port.service).String())
	}
	if len(services) == 0 {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(backends)) {
		if problem := backends[name].port.blocker(); problem != nil {
			return problem
		}
	}
	return problemf(feedback.ReasonNoReadyPods,
		"no backend has a ready Pod; check the selector of Service %s and the readiness of its Pods", slices.Min(services))
}

// checkSuperseded returns a problem if another route gets all traffic of a TCP or UDP listener.
func (l *listener) checkSuperseded(r *route) *diagnostic.Problem {
	if !l.isLayer4() || l.routes[0] == r {
		return nil
	}
	return problemf(reasonSuperseded, "the older %s %s gets all traffic of listener %s; delete one of the routes",
		r.kind, keyOf(l.routes[0]), l.Name)
}

// targetProblem returns a problem with the targets of one of the backends, or nil.
func (b *binding) targetProblem() *diagnostic.Problem {
	for _, name := range slices.Sorted(maps.Keys(b.backends)) {
		if problems := b.backends[name].port.Problems; len(problems) > 0 {
			return &problems[0]
		}
	}
	return nil
}
