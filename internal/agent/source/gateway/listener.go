package gateway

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

type listener struct {
	gwv1.Listener
	parent *parent
	// mode is "" if the protocol is not supported. Listeners can share a port only in the same mode.
	mode clusterv1.Mode
	// kinds holds the kinds of routes that can attach.
	kinds []gwv1.Kind
	// declared is the listener in the hub's Route.
	declared v1alpha1.RouteListener
	// routes holds the attached routes, oldest first.
	routes []*route
	// serverNames holds the TLSRoutes that list each hostname, oldest first. The first gets the connections.
	serverNames map[string][]*route
	// policies holds the RoutePolicies of the listener and its Gateway, in that order. closed is set instead
	// if a restriction cannot be enforced. The routes then stay attached, and refuse their traffic.
	policies []*routePolicy
	closed   *diagnostic.Problem

	// rejected, conflict and unresolved are for the conditions Accepted, Conflicted and ResolvedRefs.
	rejected, conflict, unresolved *diagnostic.Problem
	// hasUnsupportedField is true if the listener may have a restriction that Fairlead cannot enforce.
	hasUnsupportedField bool
	// outlivesParent is true if the listener keeps its port and hostname although its parent is rejected.
	outlivesParent bool
	// invalid is set if the listener cannot serve traffic. A rejected listener is always invalid.
	invalid *diagnostic.Problem
	// notProgrammed is why the listener did not serve traffic when its status was computed.
	notProgrammed *diagnostic.Problem
}

func (l *listener) attach(r *route) {
	i, _ := slices.BinarySearchFunc(l.routes, r, compareRoutes)
	l.routes = slices.Insert(l.routes, i, r)
	r.onRemoval(func() {
		i, _ := slices.BinarySearchFunc(l.routes, r, compareRoutes)
		l.routes = slices.Delete(l.routes, i, i+1)
	})
}

// socket is a port of a LoadBalancer.
type socket struct {
	protocol clusterv1.Protocol
	port     int32
}

func (l *listener) socket() socket {
	if l.mode == clusterv1.ModeUDP {
		return socket{clusterv1.ProtocolUDP, l.Port}
	}
	return socket{clusterv1.ProtocolTCP, l.Port}
}

func (l *listener) isLayer4() bool { return l.mode == clusterv1.ModeTCP || l.mode == clusterv1.ModeUDP }

// hasPort reports whether the LoadBalancer has a port for l. An invalid listener keeps its port and its
// hostname, so that its clients are refused instead of reaching another listener.
func (l *listener) hasPort() bool {
	return l.mode != "" && l.conflict == nil && (l.parent.rejected == nil || l.outlivesParent)
}

// protocolSupport returns the port mode and the route kinds for a protocol, or zero values.
func protocolSupport(protocol gwv1.ProtocolType) (clusterv1.Mode, []gwv1.Kind) {
	switch protocol {
	case gwv1.HTTPProtocolType:
		return clusterv1.ModeHTTP, []gwv1.Kind{kindHTTP, kindGRPC}
	case gwv1.HTTPSProtocolType:
		return clusterv1.ModeHTTPS, []gwv1.Kind{kindHTTP, kindGRPC}
	case gwv1.TLSProtocolType:
		return clusterv1.ModeHTTPS, []gwv1.Kind{kindTLS}
	case gwv1.TCPProtocolType:
		return clusterv1.ModeTCP, []gwv1.Kind{kindTCP}
	case gwv1.UDPProtocolType:
		return clusterv1.ModeUDP, []gwv1.Kind{kindUDP}
	}
	return "", nil
}

// addListener validates a listener of a Gateway or ListenerSet, and adds it to p. An invalid listener is added too,
// so that the status can report it, and so that its clients are refused instead of reaching another listener.
func (m *model) addListener(p *parent, spec gwv1.Listener) {
	l := &listener{Listener: spec, parent: p, serverNames: map[string][]*route{}}
	l.mode, l.kinds = protocolSupport(spec.Protocol)
	l.declared.ListenerReference = v1alpha1.ListenerReference{Port: spec.Port, Hostname: string(ptr.Deref(spec.Hostname, ""))}
	p.listeners = append(p.listeners, l)

	fieldErr := cmp.Or(checkEntryKnown(p, listenersPath, len(p.listeners)-1), checkNoFilters(spec))
	switch {
	case fieldErr != nil:
		l.hasUnsupportedField = true
		l.reject(problemf(gwv1.ListenerReasonUnsupportedValue, "%v", fieldErr))
	case l.mode == "":
		l.reject(problemf(gwv1.ListenerReasonUnsupportedProtocol,
			"protocol %s is not supported; use HTTP, HTTPS, TLS, TCP or UDP", spec.Protocol))
	case l.mode == clusterv1.ModeHTTPS:
		m.configureTLS(l)
	}
	l.restrictKinds()

	if l.invalid != nil {
		// Without a certificate or passthrough, the listener refuses its clients.
		l.declared = v1alpha1.RouteListener{ListenerReference: l.declared.ListenerReference}
	}
}

func (l *listener) reject(problem *diagnostic.Problem) {
	l.rejected = problem
	l.invalid = problem
}

// restrictKinds narrows the route kinds that can attach to a Gateway listener to those in allowedRoutes, if it
// lists any. A kind that the protocol does not support is reported in ResolvedRefs, and the listener is invalid
// if no kind remains.
func (l *listener) restrictKinds() {
	if l.AllowedRoutes == nil || len(l.AllowedRoutes.Kinds) == 0 {
		return
	}

	var kinds []gwv1.Kind
	var unsupported *diagnostic.Problem
	for _, allowed := range l.AllowedRoutes.Kinds {
		if ptr.Deref(allowed.Group, gwv1.GroupName) != gwv1.GroupName || !slices.Contains(l.kinds, allowed.Kind) {
			unsupported = problemf(gwv1.ListenerReasonInvalidRouteKinds,
				"protocol %s does not support the kind %s; remove it from allowedRoutes", l.Protocol, allowed.Kind)
		} else if !slices.Contains(kinds, allowed.Kind) {
			kinds = append(kinds, allowed.Kind)
		}
	}

	l.kinds = kinds
	l.unresolved = firstProblem(l.unresolved, unsupported)
	if len(kinds) == 0 {
		l.invalid = firstProblem(l.invalid, unsupported)
	}
}

// commonHostnames returns the hostnames that a route serves on listener l, and whether it can attach to l at
// all. If a wildcard on one side covers a name on the other, the more specific one counts. An empty list stands
// for all names.
func (l *listener) commonHostnames(ofRoute []gwv1.Hostname) (names []string, found bool) {
	own := l.declared.Hostname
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
