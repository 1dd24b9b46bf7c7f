package gatewaygraph

import (
	"fairlead.dev/fairlead/internal/model/diagnostic"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// resolveConflicts rejects the listeners that cannot share their port, and then the Gateway or ListenerSets that
// have no usable listener left. It visits them in order of precedence: the Gateway first, and then its ListenerSets
// from oldest to newest. Each one loses against the listeners of those before it.
func (g *Gateway) resolveConflicts() {
	taken := map[Socket][]*Listener{}
	for _, p := range g.AllParents() {
		p.markConflicts(taken)
		p.rejectIfUnservable()

		for _, l := range p.Listeners {
			if l.HasPort() {
				taken[l.Socket()] = append(taken[l.Socket()], l)
			}
		}
	}
}

// rejectIfUnservable rejects p if it has no usable listener. A listener with an unsupported field keeps refusing its
// hostnames as long as the Gateway is served. The field may be a restriction, and another listener would otherwise
// serve those hostnames without it.
func (p *Parent) rejectIfUnservable() {
	if p.Rejected != nil {
		return
	}

	p.Rejected = p.checkServable()
	gatewayIsServed := p.Gateway.Rejected == nil
	for _, l := range p.Listeners {
		l.outlivesParent = l.hasUnsupportedField && gatewayIsServed
	}
}

// markConflicts rejects the listeners of p that conflict with another on the same port, by protocol or hostname.
// taken holds the listeners of the Gateway and older ListenerSets, which win. If two listeners of p conflict, both
// are rejected.
func (p *Parent) markConflicts(taken map[Socket][]*Listener) {
	var remaining []*Listener
	for _, l := range p.Listeners {
		if l.Mode == "" {
			continue
		}
		l.Conflict = l.conflictWith(taken[l.Socket()])
		if l.Conflict == nil {
			remaining = append(remaining, l)
		}
	}
	for _, l := range remaining {
		l.Conflict = l.conflictWith(remaining)
	}

	for _, l := range p.Listeners {
		if l.Conflict != nil {
			l.reject(l.Conflict)
		}
	}
}

// conflictWith returns why the Gateway listener l cannot share its port with one of others, or nil. Listeners
// can share a port only if they have the same mode, such as HTTP, and different hostnames.
func (l *Listener) conflictWith(others []*Listener) *diagnostic.Problem {
	for _, other := range others {
		if other == l || other.Socket() != l.Socket() {
			continue
		}
		if other.Mode != l.Mode {
			return diagnostic.Problemf(gwv1.ListenerReasonProtocolConflict,
				"another listener uses port %d with protocol %s; use another port", l.Port, other.Protocol)
		}
		if other.Declared.Hostname == l.Declared.Hostname {
			return diagnostic.Problemf(gwv1.ListenerReasonHostnameConflict, "another listener has the same port and hostname; change one of them")
		}
	}
	return nil
}

// checkServable returns why the Gateway or ListenerSet p must be rejected as a whole, or nil if at least one of
// its listeners is usable.
func (p *Parent) checkServable() *diagnostic.Problem {
	if p.Gateway.Rejected != nil {
		return diagnostic.Problemf(gwv1.ListenerSetReasonParentNotAccepted, "Gateway %s is not accepted; see its status", keyOf(p.Gateway))
	}
	for _, l := range p.Listeners {
		// A Gateway without a usable certificate still gets its address, which an ACME challenge may need.
		if l.Invalid == nil || p.Kind == KindGateway && l.Rejected == nil {
			return nil
		}
	}
	return diagnostic.Problemf(gwv1.GatewayReasonListenersNotValid, "no listener is valid; see status.listeners")
}
