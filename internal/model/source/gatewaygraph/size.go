package gatewaygraph

// A Route repeats the rules of a route for each listener, so a small route can stand for a huge Route.

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/routespec"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/util/jsonsize"
	"k8s.io/apimachinery/pkg/util/sets"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// servesHosts reports whether the routes of l get virtual hosts.
func (l *Listener) servesHosts() bool { return l.HasPort() && l.Invalid == nil && !l.IsLayer4() }

// fitsInRoute reports whether one hub Route can hold the rules of a route. The Route repeats them for each
// listener and each chunk of hostnames, so a small route can become huge. fitsInRoute therefore estimates the
// size without building the virtual hosts.
func (b *Binding) fitsInRoute(rules []v1alpha1.RouteRule, listeners []*Listener) bool {
	rulesBytes := jsonsize.Estimate(rules, routespec.MaxRulesBytes)
	var hosts, bytes int
	for _, l := range listeners {
		if !l.servesHosts() {
			continue
		}
		hostnames, _ := l.commonHostnames(b.Route.hostnames)
		copies := max(1, (len(hostnames)+routespec.MaxHostnames-1)/routespec.MaxHostnames)
		copyBytes := rulesBytes
		if l.changesRules() {
			copyBytes = jsonsize.Estimate(b.rulesOn(l, rules), routespec.MaxRulesBytes)
		}
		hosts += copies
		bytes += copies*copyBytes + jsonsize.Estimate(hostnames, routespec.MaxRulesBytes)
		if hosts > routespec.MaxVirtualHosts || bytes > routespec.MaxRulesBytes {
			return false
		}
	}
	return true
}

// rejectOversized rejects a route whose rules, repeated for each listener, do not fit in a hub Route. If one of the
// rules restricts access, the route refuses all requests for its hostnames, because another route could otherwise
// serve them without the restriction.
func (b *Binding) rejectOversized(rules []v1alpha1.RouteRule, listeners []*Listener) {
	const format = "the route is too large%s: its rules are repeated for each listener, and can have %d copies and %d KiB in total; " +
		"split it, or select fewer listeners with sectionName"

	clear(b.Backends)
	restricted := slices.ContainsFunc(rules, func(rule v1alpha1.RouteRule) bool { return translate.Restricted(&rule) })
	consequence := ""
	if restricted {
		consequence = ", and all requests for its hostnames get status 503 because it restricts access"
	}
	b.Rejected = diagnostic.Problemf(gwv1.RouteReasonUnsupportedValue, format, consequence, routespec.MaxVirtualHosts, routespec.MaxRulesBytes>>10)
	if !restricted {
		return
	}

	for _, l := range listeners {
		if l.servesHosts() {
			b.addVirtualHosts(l, []v1alpha1.RouteRule{{DenyHost: true}})
		}
	}
}

// maxGatewayPorts keeps a LoadBalancer within the hub's limits, even if each port has the most backends.
const maxGatewayPorts = 500

// limitPorts rejects the ListenerSets whose ports do not fit in the Gateway's LoadBalancer, which the hub would
// otherwise reject for all of them. It begins with the newest ones of the namespace that has the most ports.
func (g *Gateway) limitPorts() {
	candidates := slices.DeleteFunc(slices.Clone(g.ListenerSets), func(set *Parent) bool { return set.Rejected != nil })

	// rank holds the number of ports that a namespace has with a ListenerSet and its older ones.
	rank := map[*Parent]int{}
	byNamespace := map[string]sets.Set[Socket]{}
	for _, set := range candidates {
		namespace := set.GetNamespace()
		if byNamespace[namespace] == nil {
			byNamespace[namespace] = sets.New[Socket]()
		}
		byNamespace[namespace].Insert(set.ownSockets().UnsortedList()...)
		rank[set] = byNamespace[namespace].Len()
	}
	slices.SortStableFunc(candidates, func(a, b *Parent) int { return cmp.Compare(rank[a], rank[b]) })

	admitted := g.ownSockets()
	for _, set := range candidates {
		added := set.ownSockets().Difference(admitted)
		if admitted.Len()+added.Len() <= maxGatewayPorts {
			admitted.Insert(added.UnsortedList()...)
			continue
		}
		set.Rejected = diagnostic.Problemf(gwv1.ListenerSetReasonInvalid,
			"Gateway %s can have %d ports, and this namespace has used up its share; use fewer ports or another Gateway", keyOf(g), maxGatewayPorts)
	}
}

// ownSockets returns the ports of all listeners of p, without those of its ListenerSets.
func (p *Parent) ownSockets() sets.Set[Socket] {
	sockets := sets.New[Socket]()
	for _, l := range p.Listeners {
		sockets.Insert(l.Socket())
	}
	return sockets
}
