package gateway

import (
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// binding is the translation of a route for one Gateway.
type binding struct {
	model   *model
	route   *route
	gateway *gateway

	// policies holds the RoutePolicies that target the route.
	policies attachedPolicies

	// hosts holds the virtual hosts of an HTTPRoute, GRPCRoute or TLSRoute.
	hosts []v1alpha1.VirtualHost
	// shares holds the backends of a TCPRoute or UDPRoute.
	shares []v1alpha1.WeightedBackend
	// backends holds the backends that hosts and shares refer to, by name.
	backends map[string]backend
	// protected names those that only some clients may reach.
	protected sets.Set[string]

	// unresolved is the first invalid reference. warning is why a valid one gets no traffic.
	unresolved, warning *diagnostic.Problem
	// dropped describes the rules with unsupported values. rejected is set if there are no others.
	dropped  []string
	rejected *diagnostic.Problem
}

func (b *binding) hubName() string {
	return hubname.Hashed(b.route.GetName(), b.route.kind, b.route.GetNamespace(), keyOf(b.gateway))
}

func (b *binding) hubID() hubID {
	return hubID{b.hubName(), hubname.OriginFor(b.route.kind, keyOf(b.route))}
}

// translate converts one route for one Gateway, and attaches it to the listeners that accept it. The result is
// virtual hosts for the hub's Route or, for a TCPRoute or UDPRoute, weighted backends for the LoadBalancer. It
// checks the references even if no listener accepts the route, because the status reports them.
func (b *binding) translate() {
	var rules []v1alpha1.RouteRule
	if b.route.kind == kindHTTP || b.route.kind == kindGRPC {
		b.attachRoutePolicies()
		rules = b.httpRules()
	} else {
		b.shares = b.connectionShares(opaque)
	}
	if b.route.hasExtraRules {
		b.rejected = problemf(gwv1.RouteReasonUnsupportedValue, "spec.rules has several entries; put all backendRefs into one rule")
	}
	b.rejected = firstProblem(b.route.unreadable, b.rejected)

	listeners := b.listeners()
	if !b.fitsInRoute(rules, listeners) {
		b.rejectOversized(rules, listeners)
		return
	}

	for _, l := range listeners {
		if b.rejected == nil {
			l.attach(b.route)
			b.model.claimServerNames(l, b.route)
		}
		// A rejected route still gets virtual hosts, because its rules may refuse requests.
		if l.servesHosts() {
			b.addVirtualHosts(l, rules)
		}
	}
	b.removeReplacedBackends()
	b.protected = b.protectedBackends(listeners)
	b.refuseNodePorts()
}

// usePorts registers the route as a user of its backends' Service ports, because resolvePorts finds targets only for
// ports with users. A route that no listener accepts needs no targets.
func (b *binding) usePorts() {
	if len(b.listeners()) == 0 {
		return
	}
	for _, used := range b.backends {
		used.port.routes.Insert(b.route)
		b.route.onRemoval(func() { used.port.routes.Delete(b.route) })
	}
}

// listeners returns the listeners of the Gateway and its ListenerSets that accept the route, each once.
func (b *binding) listeners() (listeners []*listener) {
	for _, attachment := range b.route.attachments {
		if attachment.binding != b {
			continue
		}
		for _, l := range attachment.listeners {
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
func (b *binding) addVirtualHosts(l *listener, rules []v1alpha1.RouteRule) {
	host := v1alpha1.VirtualHost{
		Listener:      &l.declared.ListenerReference,
		WildcardDepth: v1alpha1.WildcardAnyLabels,
		Rules:         completeRedirects(b.rulesOn(l, rules), l),
	}
	if b.route.kind == kindTLS {
		traffic := opaque
		if len(l.declared.Certificates) > 0 {
			traffic = plaintext
		}
		host.Passthrough = b.connectionShares(traffic)
		if l.closed != nil {
			host.Passthrough = failingShares()
		}
	}

	hostnames, _ := l.commonHostnames(b.route.hostnames)
	if len(hostnames) == 0 {
		b.hosts = append(b.hosts, host)
		return
	}
	for chunk := range slices.Chunk(hostnames, routespec.MaxHostnames) {
		host.Hostnames = chunk
		b.hosts = append(b.hosts, host)
	}
}
