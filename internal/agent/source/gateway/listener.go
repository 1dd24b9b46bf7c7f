package gateway

import (
	"cmp"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/diag"
	"k8s.io/utils/ptr"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// protocols holds the port mode and the route kinds of each supported protocol. Listeners can share
// a port only if they have the same mode.
var protocols = map[gwv1.ProtocolType]struct {
	mode  clusterv1.Mode
	kinds []gwv1.Kind
}{
	gwv1.HTTPProtocolType:  {clusterv1.ModeHTTP, []gwv1.Kind{kindHTTP, kindGRPC}},
	gwv1.HTTPSProtocolType: {clusterv1.ModeHTTPS, []gwv1.Kind{kindHTTP, kindGRPC}},
	gwv1.TLSProtocolType:   {clusterv1.ModeHTTPS, []gwv1.Kind{kindTLS}},
	gwv1.TCPProtocolType:   {clusterv1.ModeTCP, []gwv1.Kind{kindTCP}},
	gwv1.UDPProtocolType:   {clusterv1.ModeUDP, []gwv1.Kind{kindUDP}},
}

type listener struct {
	gwv1.Listener
	parent *parent
	// mode is "" if the protocol is not supported.
	mode  clusterv1.Mode
	kinds []gwv1.Kind
	// declared is the listener in the hub's Route.
	declared v1alpha1.RouteListener

	// rejected, conflict and unresolved are for the conditions Accepted, Conflicted and ResolvedRefs.
	// invalid is set if the listener cannot serve traffic.
	rejected, conflict, unresolved, invalid *diag.Problem
	// routes holds the attached routes, oldest first.
	routes []*route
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

func (l *listener) layer4() bool { return l.mode == clusterv1.ModeTCP || l.mode == clusterv1.ModeUDP }

// open reports whether the LoadBalancer has a port for l. An invalid listener keeps its port and its
// hostname, so that its clients are refused instead of reaching another listener.
func (l *listener) open() bool { return l.mode != "" && l.conflict == nil && l.parent.rejected == nil }

func (m *model) addListener(p *parent, spec gwv1.Listener) {
	protocol := protocols[spec.Protocol]
	l := &listener{Listener: spec, parent: p, mode: protocol.mode, kinds: protocol.kinds}
	l.declared.ListenerReference = v1alpha1.ListenerReference{Port: spec.Port, Hostname: string(ptr.Deref(spec.Hostname, ""))}
	p.listeners = append(p.listeners, l)
	if l.mode == "" {
		l.rejected = problemf(gwv1.ListenerReasonUnsupportedProtocol, "protocol %s is not supported; use HTTP, HTTPS, TLS, TCP or UDP", spec.Protocol)
	} else if l.mode == clusterv1.ModeHTTPS {
		m.configureTLS(l)
	}
	if allowed := ptr.Deref(spec.AllowedRoutes, gwv1.AllowedRoutes{}).Kinds; len(allowed) > 0 {
		l.kinds = nil
		var unsupported *diag.Problem
		for _, k := range allowed {
			if ptr.Deref(k.Group, gwv1.GroupName) != gwv1.GroupName || !slices.Contains(protocol.kinds, k.Kind) {
				unsupported = problemf(gwv1.ListenerReasonInvalidRouteKinds, "protocol %s does not support the kind %s; remove it from allowedRoutes", spec.Protocol, k.Kind)
			} else if !slices.Contains(l.kinds, k.Kind) {
				l.kinds = append(l.kinds, k.Kind)
			}
		}
		if l.unresolved = cmp.Or(l.unresolved, unsupported); len(l.kinds) == 0 {
			l.invalid = cmp.Or(l.invalid, unsupported)
		}
	}
	if l.invalid = cmp.Or(l.rejected, l.invalid); l.invalid != nil {
		l.declared = v1alpha1.RouteListener{ListenerReference: l.declared.ListenerReference}
	}
}

func (m *model) configureTLS(l *listener) {
	tls := ptr.Deref(l.TLS, gwv1.ListenerTLSConfig{})
	if l.declared.Passthrough = l.Protocol == gwv1.TLSProtocolType; l.declared.Passthrough && ptr.Deref(tls.Mode, "") == gwv1.TLSModePassthrough {
		return
	}
	if len(tls.CertificateRefs) == 0 {
		l.unresolved = problemf(gwv1.ListenerReasonInvalidCertificateRef, "tls.certificateRefs is empty; add a Secret")
	} else {
		l.declared.Certificate, l.unresolved = m.certificate(l.parent, tls.CertificateRefs[0], string(gwv1.ListenerReasonInvalidCertificateRef))
	}
	if l.invalid = l.unresolved; len(tls.CertificateRefs) > 1 && l.invalid == nil {
		l.unresolved = problemf(gwv1.ListenerReasonInvalidCertificateRef, "only the first of tls.certificateRefs is used; add a listener for each other certificate")
	}
	g := l.parent.gateway
	validation := g.clientValidation(l.Port)
	if validation == nil {
		return
	}
	bundle, problem := m.caBundle(g.Object, validation.CACertificateRefs, string(gwv1.ListenerReasonInvalidCACertificateKind))
	if l.unresolved = cmp.Or(l.unresolved, problem); bundle == "" {
		l.rejected = problemf(gwv1.ListenerReasonNoValidCACertificate, "clients cannot be verified because %s", problem.Message)
	}
	l.declared.ClientCABundle, l.declared.AllowUnverifiedClients = bundle, validation.Mode == gwv1.AllowInsecureFallback
}

// clientValidation returns how to verify the clients of a port, or nil.
func (g *gateway) clientValidation(port int32) *gwv1.FrontendTLSValidation {
	if g.spec.TLS == nil || g.spec.TLS.Frontend == nil {
		return nil
	}
	for _, p := range g.spec.TLS.Frontend.PerPort {
		if p.Port == port {
			return p.TLS.Validation
		}
	}
	return g.spec.TLS.Frontend.Default.Validation
}

// all returns the Gateway and its ListenerSets, in order of precedence.
func (g *gateway) all() []*parent { return append([]*parent{g.parent}, g.sets...) }

// findConflicts marks the listeners that are not distinct, and rejects the parents that are left
// without any. A listener wins against those of later parents. Within a parent, none wins.
func (g *gateway) findConflicts() {
	taken := map[socket][]*listener{}
	for _, p := range g.all() {
		supported := slices.DeleteFunc(slices.Clone(p.listeners), func(l *listener) bool { return l.mode == "" })
		for _, l := range supported {
			l.conflict = l.conflictWith(taken[l.socket()])
		}
		remaining := slices.DeleteFunc(slices.Clone(supported), func(l *listener) bool { return l.conflict != nil })
		for _, l := range supported {
			l.conflict = cmp.Or(l.conflict, l.conflictWith(remaining))
			l.rejected, l.invalid = cmp.Or(l.conflict, l.rejected), cmp.Or(l.conflict, l.invalid)
		}
		// A Gateway without a usable certificate still gets its address, which an ACME challenge may need.
		usable := func(l *listener) bool { return l.invalid == nil || p == g.parent && l.rejected == nil }
		switch {
		case p.rejected != nil:
		case g.rejected != nil:
			p.rejected = problemf(gwv1.ListenerSetReasonParentNotAccepted, "Gateway %s is not accepted; see its status", keyOf(g))
		case !slices.ContainsFunc(p.listeners, usable):
			p.rejected = problemf(gwv1.GatewayReasonListenersNotValid, "no listener is valid; see status.listeners")
		}
		for _, l := range supported {
			if l.open() {
				taken[l.socket()] = append(taken[l.socket()], l)
			}
		}
	}
}

func (l *listener) conflictWith(others []*listener) *diag.Problem {
	for _, other := range others {
		switch {
		case other == l || other.socket() != l.socket():
		case other.mode != l.mode:
			return problemf(gwv1.ListenerReasonProtocolConflict, "another listener uses port %d with protocol %s; use another port", l.Port, other.Protocol)
		case other.declared.Hostname == l.declared.Hostname:
			return problemf(gwv1.ListenerReasonHostnameConflict, "another listener has the same port and hostname; change one of them")
		}
	}
	return nil
}

// hostnames returns the hostnames that both l and a route serve. ok is false if there are none. An
// empty result stands for all names.
func (l *listener) hostnames(ofRoute []gwv1.Hostname) (names []string, ok bool) {
	own := l.declared.Hostname
	covers := func(pattern, name string) bool {
		return pattern == "" || pattern == name || strings.HasPrefix(pattern, "*.") && strings.HasSuffix(name, pattern[1:])
	}
	if len(ofRoute) == 0 {
		return strings.Fields(own), true
	}
	for _, name := range ofRoute {
		if covers(own, string(name)) {
			names = append(names, string(name))
		} else if covers(string(name), own) {
			names = append(names, own)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), len(names) > 0
}
