package gateway

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxListedListeners limits the listeners that a condition's message names.
const maxListedListeners = 8

// gatewayStatus returns the status of a Gateway. It is Programmed if no listener is pending and at least
// one serves, even if others are invalid.
func (rec *reconciliation) gatewayStatus(g *graph.Gateway) gwv1.GatewayStatus {
	listeners, listenersNotReady := rec.listenerStatuses(g.Parent, g.Status.Listeners)
	addresses := g.AssignedAddresses()

	notProgrammed := graph.WithReason(gwv1.GatewayReasonInvalid, diagnostic.First(g.Rejected, listenersNotReady))
	warning := diagnostic.First(rec.listenerWarning(g.Parent), g.Warning)
	if g.Rejected == nil {
		// listenersNotReady already reports a LoadBalancer that is only pending.
		hubProblem, hubWarning := rec.loadBalancerProblem(g)
		if concernsAddress(hubWarning) {
			warning = diagnostic.First(warning, hubWarning)
		}
		if hubProblem != nil && !graph.IsPending(hubProblem) {
			notProgrammed = graph.WithReason(g.FailureReason(addresses), hubProblem)
		}
		notProgrammed = diagnostic.First(g.UnusableAddress, notProgrammed)

		// Keep the addresses while the hub is restored, so that DNS records stay.
		if graph.IsPending(hubProblem) && len(addresses) == 0 && !g.IsLosingLoadBalancer() {
			addresses = g.Status.Addresses
		}
	}

	rec.emitNewWarning(graph.KindGateway, g, nil, addressChange(g.Status.Addresses, addresses))

	conditions := newConditionList(g, g.Status.Conditions)
	conditions.addParentAccepted(g.Parent)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, warning)
	if notProgrammed == nil {
		rec.emitNewWarning(graph.KindGateway, g, g.Status.Conditions, warning)
	}
	conditions.addTrueUnless(conditionResolvedRefs, g.ReferenceProblem())
	if g.AllowsUnverifiedClients() {
		conditions.add(string(gwv1.GatewayConditionInsecureFrontendValidationMode), metav1.ConditionTrue,
			string(gwv1.GatewayReasonConfigurationChanged), "clients without a valid certificate are allowed")
	}
	rec.reportIgnored(graph.KindGateway, g, conditions, rec.model.IgnoredOfParent(g.Parent))

	status := gwv1.GatewayStatus{Addresses: addresses, Conditions: conditions.merged(), Listeners: listeners}
	if !rec.model.crds.Prunes(graph.KindGateway, "status.attachedListenerSets") {
		status.AttachedListenerSets = new(g.AcceptedListenerSets())
	}
	return status
}

// addressChange returns a warning if one of a Gateway's addresses was replaced, or else nil.
func addressChange(before, after []gwv1.GatewayStatusAddress) *diagnostic.Problem {
	var current []string
	for _, a := range after {
		current = append(current, a.Value)
	}
	for _, a := range before {
		if len(current) > 0 && !slices.Contains(current, a.Value) {
			return diagnostic.Problemf(feedback.ReasonAddressChanged,
				"the Gateway's address changed from %s to %s; update DNS records and clients", a.Value, strings.Join(current, ", "))
		}
	}
	return nil
}

// addParentAccepted adds the Accepted condition of a Gateway or ListenerSet.
func (c *conditionList) addParentAccepted(p *graph.Parent) {
	var invalid []string
	for _, l := range p.Listeners {
		if l.Invalid != nil {
			invalid = append(invalid, string(l.Name))
		}
	}
	if p.Rejected != nil || len(invalid) == 0 {
		c.addTrueUnless(conditionAccepted, p.Rejected)
		return
	}
	message := "these listeners are not valid: " + diagnostic.List(invalid, maxListedListeners)
	c.add(conditionAccepted, metav1.ConditionTrue, string(gwv1.GatewayReasonListenersNotValid), message)
}

// listenerSetStatus computes the status of a ListenerSet, which adds listeners to a Gateway: its own
// conditions, and an entry for each listener. old provides the transition times of unchanged conditions.
func (rec *reconciliation) listenerSetStatus(set *graph.Parent, old gwv1.ListenerSetStatus) (next gwv1.ListenerSetStatus) {
	var oldListeners []gwv1.ListenerStatus
	for _, entry := range old.Listeners {
		oldListeners = append(oldListeners, gwv1.ListenerStatus(entry))
	}
	listeners, listenerProblem := rec.listenerStatuses(set, oldListeners)
	for _, status := range listeners {
		next.Listeners = append(next.Listeners, gwv1.ListenerEntryStatus(status))
	}

	notProgrammed := diagnostic.First(set.Rejected, graph.WithReason(gwv1.ListenerSetReasonInvalid, listenerProblem))
	warning := rec.listenerWarning(set)

	conditions := newConditionList(set, old.Conditions)
	conditions.addParentAccepted(set)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, warning)
	if notProgrammed == nil {
		rec.emitNewWarning(graph.KindListenerSet, set, old.Conditions, warning)
	}
	rec.reportIgnored(graph.KindListenerSet, set, conditions, rec.model.IgnoredOfParent(set))
	next.Conditions = conditions.merged()
	return next
}
