package gateway

import (
	"net/netip"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// maxListedListeners limits the listeners that a condition's message names.
const maxListedListeners = 8

// gatewayStatus returns the status of a Gateway. It is Programmed if no listener is pending and at least
// one serves, even if others are invalid.
func (p *reconcilePass) gatewayStatus(g *gateway) gwv1.GatewayStatus {
	listeners, listenersNotReady := p.listenerStatuses(g.parent, g.status.Listeners)
	addresses := g.assignedAddresses()

	notProgrammed := withReason(gwv1.GatewayReasonInvalid, firstProblem(g.rejected, listenersNotReady))
	warning := firstProblem(p.listenerWarning(g.parent), g.warning)
	if g.rejected == nil {
		// listenersNotReady already reports a LoadBalancer that is only pending.
		hubProblem, hubWarning := p.loadBalancerProblem(g)
		if concernsAddress(hubWarning) {
			warning = firstProblem(warning, hubWarning)
		}
		if hubProblem != nil && !isPending(hubProblem) {
			notProgrammed = withReason(g.failureReason(addresses), hubProblem)
		}
		notProgrammed = firstProblem(g.unusableAddress, notProgrammed)

		// Keep the addresses while the hub is restored, so that DNS records stay.
		if isPending(hubProblem) && len(addresses) == 0 && !g.isLosingLoadBalancer() {
			addresses = g.status.Addresses
		}
	}

	p.emitNewWarning(kindGateway, g, nil, addressChange(g.status.Addresses, addresses))

	conditions := newConditionList(g, g.status.Conditions)
	conditions.addParentAccepted(g.parent)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, warning)
	if notProgrammed == nil {
		p.emitNewWarning(kindGateway, g, g.status.Conditions, warning)
	}
	conditions.addTrueUnless(conditionResolvedRefs, g.referenceProblem())
	if g.allowsUnverifiedClients() {
		conditions.add(string(gwv1.GatewayConditionInsecureFrontendValidationMode), metav1.ConditionTrue,
			string(gwv1.GatewayReasonConfigurationChanged), "clients without a valid certificate are allowed")
	}
	p.reportIgnored(kindGateway, g, conditions, p.model.ignoredOfParent(g.parent))

	status := gwv1.GatewayStatus{Addresses: addresses, Conditions: conditions.merged(), Listeners: listeners}
	if !p.model.crds.Prunes(kindGateway, "status.attachedListenerSets") {
		status.AttachedListenerSets = new(g.acceptedListenerSets())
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

// isLosingLoadBalancer reports whether the LoadBalancer is being deleted, or must be for a new class.
func (g *gateway) isLosingLoadBalancer() bool {
	if g.current == nil {
		return false
	}
	changesClass := g.rejected == nil && g.class.Class != g.current.Spec.ClassName
	return changesClass || g.current.DeletionTimestamp != nil
}

// assignedAddresses returns the IP addresses and hostnames of the Gateway's LoadBalancer.
func (g *gateway) assignedAddresses() (addresses []gwv1.GatewayStatusAddress) {
	if g.current == nil || g.isLosingLoadBalancer() {
		return nil
	}
	for _, address := range g.current.Status.Addresses {
		addressType := gwv1.IPAddressType
		if _, err := netip.ParseAddr(address.Value); err != nil {
			addressType = gwv1.HostnameAddressType
		}
		addresses = append(addresses, gwv1.GatewayStatusAddress{Type: &addressType, Value: address.Value})
	}
	return addresses
}

// failureReason returns the specification's reason for a LoadBalancer that does not work.
func (g *gateway) failureReason(assigned []gwv1.GatewayStatusAddress) gwv1.GatewayConditionReason {
	for _, requested := range g.loadBalancer.Addresses {
		if !slices.ContainsFunc(assigned, func(a gwv1.GatewayStatusAddress) bool { return a.Value == requested }) {
			return gwv1.GatewayReasonAddressNotUsable
		}
	}
	if len(assigned) == 0 {
		return gwv1.GatewayReasonAddressNotAssigned
	}
	return gwv1.GatewayReasonNoResources
}

// referenceProblem returns the first invalid reference of the Gateway or its own listeners.
func (g *gateway) referenceProblem() *diagnostic.Problem {
	if g.unresolved != nil {
		return g.unresolved
	}
	for _, l := range g.listeners {
		if l.unresolved != nil {
			return problemf(gwv1.GatewayReasonListenersNotResolved, "listener %s: %s", l.Name, l.unresolved.Message)
		}
	}
	return nil
}

func (g *gateway) allowsUnverifiedClients() bool {
	for _, p := range g.allParents() {
		if slices.ContainsFunc(p.listeners, func(l *listener) bool { return l.declared.AllowUnverifiedClients }) {
			return true
		}
	}
	return false
}

func (g *gateway) acceptedListenerSets() (count int32) {
	for _, set := range g.listenerSets {
		if set.rejected == nil {
			count++
		}
	}
	return count
}

// addParentAccepted adds the Accepted condition of a Gateway or ListenerSet.
func (c *conditionList) addParentAccepted(p *parent) {
	var invalid []string
	for _, l := range p.listeners {
		if l.invalid != nil {
			invalid = append(invalid, string(l.Name))
		}
	}
	if p.rejected != nil || len(invalid) == 0 {
		c.addTrueUnless(conditionAccepted, p.rejected)
		return
	}
	message := "these listeners are not valid: " + diagnostic.List(invalid, maxListedListeners)
	c.add(conditionAccepted, metav1.ConditionTrue, string(gwv1.GatewayReasonListenersNotValid), message)
}

// listenerSetStatus computes the status of a ListenerSet, which adds listeners to a Gateway: its own
// conditions, and an entry for each listener. old provides the transition times of unchanged conditions.
func (p *reconcilePass) listenerSetStatus(set *parent, old gwv1.ListenerSetStatus) (next gwv1.ListenerSetStatus) {
	var oldListeners []gwv1.ListenerStatus
	for _, entry := range old.Listeners {
		oldListeners = append(oldListeners, gwv1.ListenerStatus(entry))
	}
	listeners, listenerProblem := p.listenerStatuses(set, oldListeners)
	for _, status := range listeners {
		next.Listeners = append(next.Listeners, gwv1.ListenerEntryStatus(status))
	}

	notProgrammed := firstProblem(set.rejected, withReason(gwv1.ListenerSetReasonInvalid, listenerProblem))
	warning := p.listenerWarning(set)

	conditions := newConditionList(set, old.Conditions)
	conditions.addParentAccepted(set)
	conditions.addProgrammed(conditionProgrammed, notProgrammed, warning)
	if notProgrammed == nil {
		p.emitNewWarning(kindListenerSet, set, old.Conditions, warning)
	}
	p.reportIgnored(kindListenerSet, set, conditions, p.model.ignoredOfParent(set))
	next.Conditions = conditions.merged()
	return next
}
