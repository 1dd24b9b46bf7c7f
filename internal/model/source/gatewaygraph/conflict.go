package gatewaygraph

import (
	"fairlead.dev/fairlead/internal/model/diagnostic"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// resolveConflicts rejects the listeners of a Gateway and its ListenerSets (the parents) that share a port and
// have incompatible protocols or the same hostname. The Gateway wins against its ListenerSets, and an older
// ListenerSet against newer ones. Within one parent, none wins. A parent without a usable listener is rejected.
func (g *Gateway) resolveConflicts() {
	taken := map[Socket][]*Listener{}
	for _, p := range g.AllParents() {
		p.markConflicts(taken)
		if p.Rejected == nil {
			p.Rejected = p.checkServable()
			// Another listener would otherwise serve these hostnames, without the restriction.
			for _, l := range p.Listeners {
				l.outlivesParent = l.hasUnsupportedField && g.Rejected == nil
			}
		}
		for _, l := range p.Listeners {
			if l.HasPort() {
				taken[l.Socket()] = append(taken[l.Socket()], l)
			}
		}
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
