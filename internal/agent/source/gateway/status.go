package gateway

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/diag"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
	"sigs.k8s.io/gateway-api/pkg/features"
)

const (
	// ConditionProgrammed is true in a route's status if the proxies serve its current generation.
	// Gateway API defines no such condition for routes.
	ConditionProgrammed = "fairlead.dev/Programmed"

	accepted, programmed, resolvedRefs = "Accepted", "Programmed", "ResolvedRefs"
	pending                            = "Pending"

	// countInterval is the shortest time between status writes that change only attachedRoutes.
	countInterval = time.Second
	// maxAncestors is the limit of a policy's status.
	maxAncestors = 16
)

// supportedFeatures is sorted, as the specification requires.
var supportedFeatures = slices.Sorted(slices.Values([]features.FeatureName{
	features.SupportGateway, features.SupportReferenceGrant, features.SupportListenerSet,
	features.SupportGatewayPort8080, features.SupportGatewayStaticAddresses, features.SupportGatewayAddressEmpty,
	features.SupportGatewayHTTPListenerIsolation, features.SupportGatewayHTTPSListenerDetectMisdirectedRequests,
	features.SupportGatewayFrontendClientCertificateValidation, features.SupportGatewayFrontendClientCertificateValidationInsecureFallback,
	features.SupportGatewayBackendClientCertificate, features.SupportBackendTLSPolicy, features.SupportBackendTLSPolicySANValidation,
	features.SupportHTTPRoute, features.SupportHTTPRouteNamedRouteRule, features.SupportHTTPRouteParentRefPort, features.SupportHTTPRouteDestinationPortMatching,
	features.SupportHTTPRouteMethodMatching, features.SupportHTTPRouteQueryParamMatching, features.SupportHTTPRouteCORS,
	features.SupportHTTPRouteResponseHeaderModification, features.SupportHTTPRouteBackendRequestHeaderModification,
	features.SupportHTTPRouteHostRewrite, features.SupportHTTPRoutePathRewrite,
	features.SupportHTTPRoutePathRedirect, features.SupportHTTPRoutePortRedirect, features.SupportHTTPRouteSchemeRedirect,
	features.SupportHTTPRoute303RedirectStatusCode, features.SupportHTTPRoute307RedirectStatusCode, features.SupportHTTPRoute308RedirectStatusCode,
	features.SupportHTTPRouteRequestMirror, features.SupportHTTPRouteRequestMultipleMirrors, features.SupportHTTPRouteRequestPercentageMirror,
	features.SupportHTTPRouteRequestTimeout, features.SupportHTTPRouteBackendTimeout,
	features.SupportHTTPRouteBackendProtocolH2C, features.SupportHTTPRouteBackendProtocolWebSocket,
	features.SupportGRPCRoute, features.SupportGRPCRouteNamedRouteRule,
	features.SupportTLSRoute, features.SupportTLSRouteModeTerminate, features.SupportTLSRouteModeMixed,
	features.SupportTCPRoute, features.SupportUDPRoute,
}))

// conditions builds a list of conditions. It keeps the transition times of the old list.
type conditions struct {
	old, list  []metav1.Condition
	generation int64
}

func (c *conditions) set(kind string, status bool, reason, message string) {
	next := metav1.Condition{Type: kind, Status: metav1.ConditionFalse, Reason: reason, Message: diag.Sentence(message), ObservedGeneration: c.generation, LastTransitionTime: metav1.Now()}
	if status {
		next.Status = metav1.ConditionTrue
	}
	if old := meta.FindStatusCondition(c.old, kind); old != nil && old.Status == next.Status {
		next.LastTransitionTime = old.LastTransitionTime
	}
	c.list = append(c.list, next)
}

// met adds a condition that is true unless there is a problem. warning may be nil. While the hub
// applies a change to another object, a condition that was true stays true.
func (c *conditions) met(kind string, problem, warning *diag.Problem) {
	old := meta.FindStatusCondition(c.old, kind)
	switch {
	case problem == nil:
		c.set(kind, true, strings.TrimPrefix(kind, "fairlead.dev/"), ptr.Deref(warning, diag.Problem{}).Message)
	case problem.Reason == pending && old != nil && old.Status == metav1.ConditionTrue && old.ObservedGeneration == c.generation && problem.Message == waiting.Message:
		c.list = append(c.list, *old)
	default:
		c.set(kind, false, problem.Reason, problem.Message)
	}
}

var waiting = diag.Problem{Reason: pending, Message: "waiting for the hub and its proxies"}

// because returns p, which may be nil, with a reason of the specification. Pending stays as it is.
func because[Reason ~string](reason Reason, p *diag.Problem) *diag.Problem {
	if p == nil || p.Reason == pending {
		return p
	}
	return &diag.Problem{Reason: string(reason), Message: p.Message}
}

func currentCondition(o client.Object, list []metav1.Condition, kind string) *metav1.Condition {
	if c := meta.FindStatusCondition(list, kind); c != nil && c.ObservedGeneration == o.GetGeneration() {
		return c
	}
	return nil
}

// hubProblem returns why a hub object is not served as desired, and what is degraded if it is.
func (p *pass) hubProblem(desired, current client.Object, list []metav1.Condition, kind string) (problem, warning *diag.Problem) {
	if !syncer.Matches(current, desired) {
		return cmp.Or(p.failures[idOf(desired)].problem, &waiting), nil
	}
	switch c := currentCondition(current, list, kind); {
	case c == nil || c.Status != metav1.ConditionTrue && (c.Reason == clusterv1.ReasonPending || c.Reason == clusterv1.ReasonWaitingForProxies) && time.Since(c.LastTransitionTime.Time) < syncer.ReportDelay: //wallclock: skew only changes when the message appears
		p.note(false, syncer.ReportDelay, nil)
		return &waiting, nil
	case c.Status != metav1.ConditionTrue:
		return &diag.Problem{Reason: c.Reason, Message: c.Message}, nil
	}
	if c := currentCondition(current, list, clusterv1.ConditionDegraded); c != nil && c.Status == metav1.ConditionTrue {
		warning = &diag.Problem{Reason: c.Reason, Message: c.Message}
	}
	return nil, warning
}

func (p *pass) routeProblem(name string) (problem, warning *diag.Problem) {
	current := p.model.hub.routes[name]
	return p.hubProblem(p.desired.routes[name], current, ptr.Deref(current, v1alpha1.Route{}).Status.Conditions, clusterv1.ConditionProgrammed)
}

func (p *pass) loadBalancerProblem(g *gateway) (problem, warning *diag.Problem) {
	current := p.model.hub.loadBalancers[g.hubName()]
	list := ptr.Deref(current, clusterv1.LoadBalancer{}).Status.Conditions
	problem, warning = p.hubProblem(p.desired.loadBalancers[g.hubName()], current, list, clusterv1.ConditionReady)
	if problem == nil {
		problem, _ = p.hubProblem(p.desired.loadBalancers[g.hubName()], current, list, clusterv1.ConditionProgrammed)
	}
	return problem, warning
}

// listenerProblem returns why a listener does not serve traffic.
func (p *pass) listenerProblem(l *listener) *diag.Problem {
	g := l.parent.gateway
	if l.conflict != nil {
		return l.conflict
	}
	if problem := cmp.Or(l.invalid, l.parent.rejected); problem != nil {
		return because(gwv1.ListenerReasonInvalid, problem)
	}
	for _, s := range ptr.Deref(p.model.hub.loadBalancers[g.hubName()], clusterv1.LoadBalancer{}).Status.Ports {
		if (socket{s.Protocol, s.Port}) == l.socket() && s.Error != "" {
			return problemf(gwv1.ListenerReasonPortUnavailable, "%s", s.Message)
		}
	}
	problem, _ := p.loadBalancerProblem(g)
	if c := p.model.certificates[l.declared.Certificate]; problem == nil && c != nil {
		problem = p.failures[idOf(c)].problem
	}
	if problem == nil && !l.layer4() {
		problem, _ = p.routeProblem(l.parent.hubName())
	}
	return because(gwv1.ListenerReasonInvalid, problem)
}

// listenerStatus also returns the problem of the first listener, if none is programmed.
func (p *pass) listenerStatus(of *parent, old []gwv1.ListenerStatus) (out []gwv1.ListenerStatus, failure *diag.Problem) {
	var serving bool
	for _, l := range of.listeners {
		c := conditions{generation: of.GetGeneration()}
		if i := slices.IndexFunc(old, func(s gwv1.ListenerStatus) bool { return s.Name == l.Name }); i >= 0 {
			c.old = old[i].Conditions
		}
		problem := p.listenerProblem(l)
		if serving = serving || problem == nil; failure == nil || problem != nil && problem.Reason == pending {
			failure = problem
		}
		c.met(accepted, l.rejected, nil)
		c.met(programmed, problem, nil)
		c.met(resolvedRefs, l.unresolved, nil)
		conflict := ptr.Deref(l.conflict, diag.Problem{Reason: string(gwv1.ListenerReasonNoConflicts)})
		c.set(string(gwv1.ListenerConditionConflicted), l.conflict != nil, conflict.Reason, conflict.Message)
		s := gwv1.ListenerStatus{Name: l.Name, SupportedKinds: []gwv1.RouteGroupKind{}, AttachedRoutes: int32(len(l.routes)), Conditions: c.list}
		for _, kind := range l.kinds {
			s.SupportedKinds = append(s.SupportedKinds, gwv1.RouteGroupKind{Group: new(gwv1.Group(gwv1.GroupName)), Kind: kind})
		}
		out = append(out, s)
	}
	if serving && (failure == nil || failure.Reason != pending) {
		return out, nil
	}
	return out, failure
}

// setAccepted adds the Accepted condition of a Gateway or ListenerSet.
func (c *conditions) setAccepted(of *parent) {
	var invalid []string
	for _, l := range of.listeners {
		if l.invalid != nil {
			invalid = append(invalid, string(l.Name))
		}
	}
	if of.rejected == nil && len(invalid) > 0 {
		c.set(accepted, true, string(gwv1.GatewayReasonListenersNotValid), "these listeners are not valid: "+diag.List(invalid, 8))
	} else {
		c.met(accepted, of.rejected, nil)
	}
}

func (g *gateway) status() *gwv1.GatewayStatus { return &g.Object.(*gwv1.Gateway).Status }

func (p *pass) gatewayStatus(g *gateway) gwv1.GatewayStatus {
	old, current := g.status(), p.model.hub.loadBalancers[g.hubName()]
	next, c := gwv1.GatewayStatus{AttachedListenerSets: new(int32)}, conditions{old: old.Conditions, generation: g.GetGeneration()}
	var failure *diag.Problem
	next.Listeners, failure = p.listenerStatus(g.parent, old.Listeners)
	failure = because(gwv1.GatewayReasonInvalid, cmp.Or(g.rejected, failure))
	if current != nil && current.DeletionTimestamp == nil {
		for _, a := range current.Status.Addresses {
			if _, err := netip.ParseAddr(a.Value); err == nil {
				next.Addresses = append(next.Addresses, gwv1.GatewayStatusAddress{Type: new(gwv1.IPAddressType), Value: a.Value})
			}
		}
	}
	if g.rejected == nil {
		switch problem, _ := p.loadBalancerProblem(g); {
		case problem == nil:
		case problem.Reason == pending:
			// Keep the addresses while the hub is restored, so that DNS records stay.
			if len(next.Addresses) == 0 && (current == nil || current.DeletionTimestamp == nil) {
				next.Addresses = old.Addresses
			}
		case slices.ContainsFunc(g.loadBalancer.Addresses, func(want string) bool {
			return !slices.ContainsFunc(next.Addresses, func(a gwv1.GatewayStatusAddress) bool { return a.Value == want })
		}):
			failure = because(gwv1.GatewayReasonAddressNotUsable, problem)
		case len(next.Addresses) == 0:
			failure = because(gwv1.GatewayReasonAddressNotAssigned, problem)
		default:
			failure = because(gwv1.GatewayReasonNoResources, problem)
		}
		failure = cmp.Or(g.unusableAddress, failure)
	}
	unresolved := g.unresolved
	for _, l := range g.listeners {
		if l.unresolved != nil {
			unresolved = cmp.Or(unresolved, problemf(gwv1.GatewayReasonListenersNotResolved, "listener %s: %s", l.Name, l.unresolved.Message))
		}
	}
	c.setAccepted(g.parent)
	c.met(programmed, failure, g.warning)
	c.met(resolvedRefs, unresolved, nil)
	var insecure bool
	for _, of := range g.all() {
		insecure = insecure || slices.ContainsFunc(of.listeners, func(l *listener) bool { return l.declared.AllowUnverifiedClients })
		if of != g.parent && of.rejected == nil {
			*next.AttachedListenerSets++
		}
	}
	if insecure {
		c.set(string(gwv1.GatewayConditionInsecureFrontendValidationMode), true, string(gwv1.GatewayReasonConfigurationChanged), "clients without a valid certificate are allowed")
	}
	next.Conditions = c.list
	return next
}

func (p *pass) listenerSetStatus(of *parent, old gwv1.ListenerSetStatus) (next gwv1.ListenerSetStatus) {
	var oldListeners []gwv1.ListenerStatus
	for _, s := range old.Listeners {
		oldListeners = append(oldListeners, gwv1.ListenerStatus(s))
	}
	listeners, failure := p.listenerStatus(of, oldListeners)
	for _, s := range listeners {
		next.Listeners = append(next.Listeners, gwv1.ListenerEntryStatus(s))
	}
	c := conditions{old: old.Conditions, generation: of.GetGeneration()}
	c.setAccepted(of)
	c.met(programmed, cmp.Or(of.rejected, because(gwv1.ListenerSetReasonInvalid, failure)), nil)
	next.Conditions = c.list
	return next
}

// attachmentProblem returns why a route gets no traffic through a parent, and what is degraded if it does.
func (p *pass) attachmentProblem(r *route, to routeParent) (problem, warning *diag.Problem) {
	b := to.binding
	if problem = cmp.Or(to.rejected, b.rejected); problem != nil {
		return problem, nil
	}
	for _, l := range to.listeners {
		if problem = p.listenerProblem(l); problem == nil && l.layer4() && l.routes[0] != r {
			problem = problemf("Superseded", "the older %s %s gets all traffic of listener %s; delete one of the routes", r.kind, keyOf(l.routes[0]), l.Name)
		}
		if problem == nil {
			break
		}
	}
	if problem == nil && len(b.hosts) > 0 {
		problem, warning = p.routeProblem(b.hubName())
	} else if problem == nil {
		_, warning = p.loadBalancerProblem(b.gateway)
	}
	for _, name := range slices.Sorted(maps.Keys(b.backends)) {
		if found := b.backends[name].port.Problems; len(found) > 0 {
			warning = &found[0]
		}
	}
	return problem, cmp.Or(b.warning, warning)
}

// routeStatus replaces Fairlead's entries among the parents of a route.
func (p *pass) routeStatus(r *route, old []gwv1.RouteParentStatus) []gwv1.RouteParentStatus {
	same := func(ref gwv1.ParentReference) func(gwv1.RouteParentStatus) bool {
		return func(s gwv1.RouteParentStatus) bool {
			return s.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(s.ParentRef, ref)
		}
	}
	next := slices.DeleteFunc(append([]gwv1.RouteParentStatus{}, old...), func(s gwv1.RouteParentStatus) bool {
		return s.ControllerName == v1alpha1.GatewayController && !slices.ContainsFunc(r.parents, func(to routeParent) bool { return same(to.ref)(s) })
	})
	for _, to := range r.parents {
		i := slices.IndexFunc(next, same(to.ref))
		if i < 0 {
			i, next = len(next), append(next, gwv1.RouteParentStatus{ParentRef: to.ref, ControllerName: v1alpha1.GatewayController})
		}
		b, c := to.binding, conditions{old: next[i].Conditions, generation: r.GetGeneration()}
		c.met(accepted, cmp.Or(to.rejected, b.rejected), nil)
		c.met(resolvedRefs, b.unresolved, nil)
		problem, warning := p.attachmentProblem(r, to)
		c.met(ConditionProgrammed, problem, warning)
		if len(b.dropped) > 0 && cmp.Or(to.rejected, b.rejected) == nil {
			c.set(string(gwv1.RouteConditionPartiallyInvalid), true, string(gwv1.RouteReasonUnsupportedValue), "Dropped Rule "+diag.Clauses(b.dropped, 3))
		}
		next[i].Conditions = c.list
	}
	return next
}

// policyStatus replaces Fairlead's entries among the ancestors of a policy. x is nil if it has none.
func (m *model) policyStatus(x *policy, old []gwv1.PolicyAncestorStatus) []gwv1.PolicyAncestorStatus {
	next, wanted := append([]gwv1.PolicyAncestorStatus{}, old...), map[int]bool{}
	for _, g := range m.gateways {
		if x == nil {
			break
		}
		problem, used := x.ancestors[g]
		ref := gwv1.ParentReference{Group: new(gwv1.Group(gwv1.GroupName)), Kind: new(gwv1.Kind(kindGateway)), Namespace: new(gwv1.Namespace(g.GetNamespace())), Name: gwv1.ObjectName(g.GetName())}
		i := slices.IndexFunc(next, func(s gwv1.PolicyAncestorStatus) bool {
			return s.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(s.AncestorRef, ref)
		})
		if !used || i < 0 && len(next) == maxAncestors {
			continue
		}
		if i < 0 {
			i, next = len(next), append(next, gwv1.PolicyAncestorStatus{AncestorRef: ref, ControllerName: v1alpha1.GatewayController})
		}
		c := conditions{old: next[i].Conditions, generation: x.Generation}
		c.met(accepted, problem, nil)
		c.met(resolvedRefs, x.unresolved, nil)
		next[i].Conditions, wanted[i] = c.list, true
	}
	for i := len(next) - 1; i >= 0; i-- {
		if next[i].ControllerName == v1alpha1.GatewayController && !wanted[i] {
			next = slices.Delete(next, i, i+1)
		}
	}
	return next
}

// statusUpdates returns copies of the objects whose status is outdated, with the new status.
func (p *pass) statusUpdates() (updates []client.Object) {
	m := p.model
	update := func(o client.Object, old, next any, set func(client.Object)) {
		if !equality.Semantic.DeepEqual(old, next) {
			o = o.DeepCopyObject().(client.Object)
			set(o)
			updates = append(updates, o)
		}
	}
	for _, class := range objectsOf[*gwv1.GatewayClass](m.in) {
		if class.Spec.ControllerName != v1alpha1.GatewayController {
			continue
		}
		c := conditions{old: class.Status.Conditions, generation: class.Generation}
		c.met(accepted, checkGatewayClass(class), nil)
		next := gwv1.GatewayClassStatus{Conditions: c.list}
		for _, name := range supportedFeatures {
			next.SupportedFeatures = append(next.SupportedFeatures, gwv1.SupportedFeature{Name: gwv1.FeatureName(name)})
		}
		update(class, class.Status, next, func(o client.Object) { o.(*gwv1.GatewayClass).Status = next })
	}
	counted := map[types.UID]time.Time{}
	for _, g := range m.gateways {
		next := p.gatewayStatus(g)
		counted[g.GetUID()] = p.counted[g.GetUID()]
		if wait := countInterval - time.Since(counted[g.GetUID()]); wait > 0 && equalButForCounts(*g.status(), next) {
			p.note(false, wait, nil)
		} else {
			update(g.Object, *g.status(), next, func(o client.Object) { o.(*gwv1.Gateway).Status, counted[g.GetUID()] = next, time.Now() })
		}
		for _, set := range g.sets {
			old := set.Object.(*gwv1.ListenerSet).Status
			next := p.listenerSetStatus(set, old)
			update(set.Object, old, next, func(o client.Object) { o.(*gwv1.ListenerSet).Status = next })
		}
	}
	p.counted = counted
	policies := map[*gwv1.BackendTLSPolicy]*policy{}
	for _, x := range slices.Concat(slices.Collect(maps.Values(m.policies))...) {
		policies[x.BackendTLSPolicy] = x
	}
	for _, o := range objectsOf[*gwv1.BackendTLSPolicy](m.in) {
		next := m.policyStatus(policies[o], o.Status.Ancestors)
		update(o, o.Status.Ancestors, next, func(o client.Object) { o.(*gwv1.BackendTLSPolicy).Status.Ancestors = next })
	}
	for _, r := range m.routes {
		old := statusOf(r.Object).Parents
		next := p.routeStatus(r, old)
		update(r.Object, old, next, func(o client.Object) { statusOf(o).Parents = next })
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

func statusOf(route client.Object) *gwv1.RouteStatus {
	switch r := route.(type) {
	case *gwv1.HTTPRoute:
		return &r.Status.RouteStatus
	case *gwv1.GRPCRoute:
		return &r.Status.RouteStatus
	case *gwv1.TLSRoute:
		return &r.Status.RouteStatus
	case *gwv1.TCPRoute:
		return &r.Status.RouteStatus
	}
	return &route.(*gwv1.UDPRoute).Status.RouteStatus
}

// writeStatus updates the objects that the cache shows in their latest version. A conflict needs no
// retry, because the change that caused it starts another pass.
func (p *pass) writeStatus(ctx context.Context) {
	each(ctx, p, p.statusUpdates(), func(ctx context.Context, o client.Object) {
		if _, wait, stale := p.updates.Pending(o.GetUID(), o); stale {
			p.note(false, wait, nil)
			return
		}
		o = o.DeepCopyObject().(client.Object) // The client decodes its response into the new status, which shares memory with the cache.
		err := p.Tenant.Status().Update(ctx, o, client.FieldOwner(syncer.FieldManager))
		kind := strings.TrimPrefix(fmt.Sprintf("%T", o), "*v1.")
		p.Metrics.RecordWrite(syncer.Tenant, strings.ToLower(kind), err)
		if err == nil {
			p.updates.Expect(o.GetUID(), struct{}{}, o.GetResourceVersion())
		} else if !apierrors.IsConflict(err) && !apierrors.IsNotFound(err) {
			p.note(false, 0, fmt.Errorf("updating the status of %s %s: %w", kind, keyOf(o), err))
		}
	})
}
