package gatewaygraph

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// This file holds what the status of Gateways and routes needs to know about the graph.

// IsLosingLoadBalancer reports whether the LoadBalancer is being deleted, or must be for a new class.
func (g *Gateway) IsLosingLoadBalancer() bool {
	if g.Current == nil {
		return false
	}
	changesClass := g.Rejected == nil && g.Class.Class != g.Current.Spec.ClassName
	return changesClass || g.Current.DeletionTimestamp != nil
}

// AssignedAddresses returns the IP addresses and hostnames of the Gateway's LoadBalancer.
func (g *Gateway) AssignedAddresses() (addresses []gwv1.GatewayStatusAddress) {
	if g.Current == nil || g.IsLosingLoadBalancer() {
		return nil
	}
	for _, address := range g.Current.Status.Addresses {
		addressType := gwv1.IPAddressType
		if _, err := netip.ParseAddr(address.Value); err != nil {
			addressType = gwv1.HostnameAddressType
		}
		addresses = append(addresses, gwv1.GatewayStatusAddress{Type: &addressType, Value: address.Value})
	}
	return addresses
}

// FailureReason returns the specification's reason for a LoadBalancer that does not work.
func (g *Gateway) FailureReason(assigned []gwv1.GatewayStatusAddress) gwv1.GatewayConditionReason {
	for _, requested := range g.LoadBalancer.Addresses {
		if !slices.ContainsFunc(assigned, func(a gwv1.GatewayStatusAddress) bool { return a.Value == requested }) {
			return gwv1.GatewayReasonAddressNotUsable
		}
	}
	if len(assigned) == 0 {
		return gwv1.GatewayReasonAddressNotAssigned
	}
	return gwv1.GatewayReasonNoResources
}

// ReferenceProblem returns the first invalid reference of the Gateway or its own listeners.
func (g *Gateway) ReferenceProblem() *diagnostic.Problem {
	if g.unresolved != nil {
		return g.unresolved
	}
	for _, l := range g.Listeners {
		if l.Unresolved != nil {
			return diagnostic.Problemf(gwv1.GatewayReasonListenersNotResolved, "listener %s: %s", l.Name, l.Unresolved.Message)
		}
	}
	return nil
}

// AllowsUnverifiedClients reports whether a listener asks for client certificates, but accepts invalid ones.
func (g *Gateway) AllowsUnverifiedClients() bool {
	for _, p := range g.AllParents() {
		if slices.ContainsFunc(p.Listeners, func(l *Listener) bool { return l.Declared.AllowUnverifiedClients }) {
			return true
		}
	}
	return false
}

// AcceptedListenerSets returns status.attachedListenerSets.
func (g *Gateway) AcceptedListenerSets() (count int32) {
	for _, set := range g.ListenerSets {
		if set.Rejected == nil {
			count++
		}
	}
	return count
}

// HasEntry reports whether entry is Fairlead's status for a.
func (a Attachment) HasEntry(entry gwv1.RouteParentStatus) bool {
	return entry.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(entry.ParentRef, a.Ref)
}

// DestinationProblem returns a problem if the route refuses all of its traffic.
func (b *Binding) DestinationProblem() *diagnostic.Problem {
	refusesConnections := len(b.Shares) > 0 && !translate.AnyBackend(b.Shares)
	if !refusesConnections && !translate.ServesNothing(b.Hosts) {
		return nil
	}
	return diagnostic.First(b.Unresolved, b.Warning, diagnostic.Problemf(clusterv1.ReasonRequestsRefused,
		"no rule can forward traffic; check that a backend has a weight above 0, and that the rules and RoutePolicies are valid"))
}

// CheckSuperseded returns a problem if another route gets all traffic of a TCP or UDP listener.
func (l *Listener) CheckSuperseded(r *Route) *diagnostic.Problem {
	if !l.IsLayer4() || l.Routes[0] == r {
		return nil
	}
	return diagnostic.Problemf(reasonSuperseded, "the older %s %s gets all traffic of listener %s; delete one of the routes",
		r.Kind, keyOf(l.Routes[0]), l.Name)
}

// reasonSuperseded is for an accepted route whose connections go to an older one.
const reasonSuperseded = "Superseded"

// AncestorRef returns the reference to g in the status of a policy.
func (g *Gateway) AncestorRef() gwv1.ParentReference {
	return gwv1.ParentReference{
		Group:     new(gwv1.Group(gwv1.GroupName)),
		Kind:      new(gwv1.Kind(KindGateway)),
		Namespace: new(gwv1.Namespace(g.GetNamespace())),
		Name:      gwv1.ObjectName(g.GetName()),
	}
}

// HasAncestorEntry reports whether entry is Fairlead's status for g.
func (g *Gateway) HasAncestorEntry(entry gwv1.PolicyAncestorStatus) bool {
	return entry.ControllerName == v1alpha1.GatewayController && equality.Semantic.DeepEqual(entry.AncestorRef, g.AncestorRef())
}
