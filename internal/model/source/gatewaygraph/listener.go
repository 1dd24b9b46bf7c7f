package gatewaygraph

import (
	"cmp"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// Listener is a listener of a Gateway or ListenerSet, with its problems and the routes that it accepts.
type Listener struct {
	gwv1.Listener
	Parent *Parent
	// Mode is "" if the protocol is not supported. Listeners can share a port only in the same mode.
	Mode clusterv1.Mode
	// Kinds holds the kinds of routes that can attach.
	Kinds []gwv1.Kind
	// Declared is the listener in the hub's Route.
	Declared v1alpha1.RouteListener
	// Routes holds the attached routes, oldest first.
	Routes []*Route
	// serverNames holds the TLSRoutes that list each hostname, oldest first. The first gets the connections.
	serverNames map[string][]*Route
	// policies holds the RoutePolicies of the listener and its Gateway, in that order. Closed is set instead
	// if a restriction cannot be enforced. The routes then stay attached, and refuse their traffic.
	policies []*RoutePolicy
	Closed   *diagnostic.Problem

	// Rejected, conflict and unresolved are for the conditions Accepted, Conflicted and ResolvedRefs.
	Rejected, Conflict, Unresolved *diagnostic.Problem
	// hasUnsupportedField is true if the listener may have a restriction that Fairlead cannot enforce.
	hasUnsupportedField bool
	// outlivesParent is true if the listener keeps its port and hostname although its parent is rejected.
	outlivesParent bool
	// Invalid is set if the listener cannot serve traffic. A rejected listener is always invalid.
	Invalid *diagnostic.Problem
}

func (l *Listener) attach(r *Route) {
	i, _ := slices.BinarySearchFunc(l.Routes, r, compareRoutes)
	l.Routes = slices.Insert(l.Routes, i, r)
	r.onRemoval(func() {
		i, _ := slices.BinarySearchFunc(l.Routes, r, compareRoutes)
		l.Routes = slices.Delete(l.Routes, i, i+1)
	})
}

// Socket is a port of a LoadBalancer.
type Socket struct {
	Protocol clusterv1.Protocol
	Port     int32
}

// Socket returns the transport protocol and port of l.
func (l *Listener) Socket() Socket {
	if l.Mode == clusterv1.ModeUDP {
		return Socket{clusterv1.ProtocolUDP, l.Port}
	}
	return Socket{clusterv1.ProtocolTCP, l.Port}
}

// IsLayer4 reports whether l is a TCP or UDP listener, whose backends are part of the LoadBalancer.
func (l *Listener) IsLayer4() bool { return l.Mode == clusterv1.ModeTCP || l.Mode == clusterv1.ModeUDP }

// HasPort reports whether the LoadBalancer has a port for l. An invalid listener keeps its port and its
// hostname, so that its clients are refused instead of reaching another listener.
func (l *Listener) HasPort() bool {
	return l.Mode != "" && l.Conflict == nil && (l.Parent.Rejected == nil || l.outlivesParent)
}

// protocolSupport returns the port mode and the route kinds for a protocol, or zero values.
func protocolSupport(protocol gwv1.ProtocolType) (clusterv1.Mode, []gwv1.Kind) {
	switch protocol {
	case gwv1.HTTPProtocolType:
		return clusterv1.ModeHTTP, []gwv1.Kind{KindHTTPRoute, KindGRPCRoute}
	case gwv1.HTTPSProtocolType:
		return clusterv1.ModeHTTPS, []gwv1.Kind{KindHTTPRoute, KindGRPCRoute}
	case gwv1.TLSProtocolType:
		return clusterv1.ModeHTTPS, []gwv1.Kind{KindTLSRoute}
	case gwv1.TCPProtocolType:
		return clusterv1.ModeTCP, []gwv1.Kind{KindTCPRoute}
	case gwv1.UDPProtocolType:
		return clusterv1.ModeUDP, []gwv1.Kind{KindUDPRoute}
	}
	return "", nil
}

// addListener validates a listener of a Gateway or ListenerSet, and adds it to p. An invalid listener is added too,
// so that the status can report it, and so that its clients are refused instead of reaching another listener.
func (gr *Graph) addListener(p *Parent, spec gwv1.Listener) {
	l := &Listener{Listener: spec, Parent: p, serverNames: map[string][]*Route{}}
	l.Mode, l.Kinds = protocolSupport(spec.Protocol)
	l.Declared.ListenerReference = v1alpha1.ListenerReference{Port: spec.Port, Hostname: string(ptr.Deref(spec.Hostname, ""))}
	p.Listeners = append(p.Listeners, l)

	fieldErr := cmp.Or(checkEntryKnown(p, listenersPath, len(p.Listeners)-1), checkNoFilters(spec))
	switch {
	case fieldErr != nil:
		l.hasUnsupportedField = true
		l.reject(diagnostic.Problemf(gwv1.ListenerReasonUnsupportedValue, "%v", fieldErr))
	case l.Mode == "":
		l.reject(diagnostic.Problemf(gwv1.ListenerReasonUnsupportedProtocol,
			"protocol %s is not supported; use HTTP, HTTPS, TLS, TCP or UDP", spec.Protocol))
	case l.Mode == clusterv1.ModeHTTPS:
		gr.configureTLS(l)
	}
	l.restrictKinds()

	if l.Invalid != nil {
		// Without a certificate or passthrough, the listener refuses its clients.
		l.Declared = v1alpha1.RouteListener{ListenerReference: l.Declared.ListenerReference}
	}
}

func (l *Listener) reject(problem *diagnostic.Problem) {
	l.Rejected = problem
	l.Invalid = problem
}

// restrictKinds narrows the route kinds that can attach to a Gateway listener to those in allowedRoutes, if it
// lists any. A kind that the protocol does not support is reported in ResolvedRefs, and the listener is invalid
// if no kind remains.
func (l *Listener) restrictKinds() {
	if l.AllowedRoutes == nil || len(l.AllowedRoutes.Kinds) == 0 {
		return
	}

	var kinds []gwv1.Kind
	var unsupported *diagnostic.Problem
	for _, allowed := range l.AllowedRoutes.Kinds {
		if ptr.Deref(allowed.Group, gwv1.GroupName) != gwv1.GroupName || !slices.Contains(l.Kinds, allowed.Kind) {
			unsupported = diagnostic.Problemf(gwv1.ListenerReasonInvalidRouteKinds,
				"protocol %s does not support the kind %s; remove it from allowedRoutes", l.Protocol, allowed.Kind)
		} else if !slices.Contains(kinds, allowed.Kind) {
			kinds = append(kinds, allowed.Kind)
		}
	}

	l.Kinds = kinds
	l.Unresolved = diagnostic.First(l.Unresolved, unsupported)
	if len(kinds) == 0 {
		l.Invalid = diagnostic.First(l.Invalid, unsupported)
	}
}

// commonHostnames returns the hostnames that a route serves on listener l, and whether it can attach to l at
// all. If a wildcard on one side covers a name on the other, the more specific one counts. An empty list stands
// for all names.
func (l *Listener) commonHostnames(ofRoute []gwv1.Hostname) (names []string, found bool) {
	own := l.Declared.Hostname
	if len(ofRoute) == 0 && own == "" {
		return nil, true
	}
	if len(ofRoute) == 0 {
		return []string{own}, true
	}

	for _, name := range toStrings(ofRoute) {
		if lb.HostCovers(own, lb.AnyLabels, name) {
			names = append(names, name)
		} else if lb.HostCovers(name, lb.AnyLabels, own) {
			names = append(names, own)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), len(names) > 0
}

func toStrings[S ~string](in []S) []string {
	out := make([]string, len(in))
	for i, s := range in {
		out[i] = string(s)
	}
	return out
}
