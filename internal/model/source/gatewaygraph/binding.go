package gatewaygraph

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Binding is the translation of a route for one Gateway.
type Binding struct {
	graph   *Graph
	Route   *Route
	Gateway *Gateway

	// policies holds the RoutePolicies that target the route.
	policies attachedPolicies

	// Hosts holds the virtual hosts of an HTTPRoute, GRPCRoute or TLSRoute.
	Hosts []v1alpha1.VirtualHost
	// Shares holds the backends of a TCPRoute or UDPRoute.
	Shares []v1alpha1.WeightedBackend
	// Backends holds the backends that hosts and shares refer to, by name.
	Backends map[string]Backend
	// Protected names those that only some clients may reach.
	Protected sets.Set[string]

	// Unresolved is the first invalid reference. Warning is why a valid one gets no traffic.
	Unresolved, Warning *diagnostic.Problem
	// Dropped describes the rules with unsupported values. Rejected is set if there are no others.
	Dropped  []string
	Rejected *diagnostic.Problem
}

// HubName returns the name of the Route in the hub.
func (b *Binding) HubName() string {
	return hubname.Hashed(b.Route.GetName(), b.Route.Kind, b.Route.GetNamespace(), keyOf(b.Gateway))
}

// HubID identifies the Route in the hub.
func (b *Binding) HubID() HubID {
	return HubID{b.HubName(), hubname.OriginFor(b.Route.Kind, keyOf(b.Route))}
}

// translate converts one route for one Gateway, and attaches it to the listeners that accept it. The result is
// virtual hosts for the hub's Route or, for a TCPRoute or UDPRoute, weighted backends for the LoadBalancer. It
// checks the references even if no listener accepts the route, because the status reports them.
func (b *Binding) translate() {
	var rules []v1alpha1.RouteRule
	if b.Route.Kind == KindHTTPRoute || b.Route.Kind == KindGRPCRoute {
		b.attachRoutePolicies()
		rules = b.httpRules()
	} else {
		b.Shares = b.connectionShares(opaque)
	}
	if b.Route.hasExtraRules {
		b.Rejected = diagnostic.Problemf(gwv1.RouteReasonUnsupportedValue, "spec.rules has several entries; put all backendRefs into one rule")
	}
	b.Rejected = diagnostic.First(b.Route.unreadable, b.Rejected)

	listeners := b.Listeners()
	if !b.fitsInRoute(rules, listeners) {
		b.rejectOversized(rules, listeners)
		return
	}

	for _, l := range listeners {
		if b.Rejected == nil {
			l.attach(b.Route)
			b.graph.claimServerNames(l, b.Route)
		}
		// A rejected route still gets virtual hosts, because its rules may refuse requests.
		if l.servesHosts() {
			b.addVirtualHosts(l, rules)
		}
	}
	b.removeReplacedBackends()
	b.Protected = b.protectedBackends(listeners)
	b.refuseNodePorts()
}

// usePorts registers the route as a user of its backends' Service ports, because the agent finds targets only for
// ports with users. A route that no listener accepts needs no targets.
func (b *Binding) usePorts() {
	if len(b.Listeners()) == 0 {
		return
	}
	for _, used := range b.Backends {
		used.Port.Routes.Insert(b.Route)
		b.Route.onRemoval(func() { used.Port.Routes.Delete(b.Route) })
	}
}

// Listeners returns the listeners of the Gateway and its ListenerSets that accept the route, each once.
func (b *Binding) Listeners() (listeners []*Listener) {
	for _, attachment := range b.Route.Attachments {
		if attachment.Binding != b {
			continue
		}
		for _, l := range attachment.Listeners {
			if !slices.Contains(listeners, l) {
				listeners = append(listeners, l)
			}
		}
	}
	return listeners
}

// addVirtualHosts adds the entries for the hub's Route that serve rules on listener l, for the hostnames that both
// the route and l allow. It adds several if the hostnames do not fit in one. A TLSRoute has backends instead of
// rules.
func (b *Binding) addVirtualHosts(l *Listener, rules []v1alpha1.RouteRule) {
	host := v1alpha1.VirtualHost{
		Listener:      &l.Declared.ListenerReference,
		WildcardDepth: v1alpha1.WildcardAnyLabels,
		Rules:         completeRedirects(b.rulesOn(l, rules), l),
	}
	if b.Route.Kind == KindTLSRoute {
		traffic := opaque
		if len(l.Declared.Certificates) > 0 {
			traffic = plaintext
		}
		host.Passthrough = b.connectionShares(traffic)
		if l.Closed != nil {
			host.Passthrough = failingShares()
		}
	}

	hostnames, _ := l.commonHostnames(b.Route.hostnames)
	if len(hostnames) == 0 {
		b.Hosts = append(b.Hosts, host)
		return
	}
	for chunk := range slices.Chunk(hostnames, routespec.MaxHostnames) {
		host.Hostnames = chunk
		b.Hosts = append(b.Hosts, host)
	}
}
