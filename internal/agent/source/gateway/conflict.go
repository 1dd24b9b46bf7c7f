package gateway

import (
	"fairlead.dev/fairlead/internal/model/diagnostic"
	gwv1 "sigs.k8s.io/gateway-api/apis/v1"
)

// resolveConflicts rejects the listeners of a Gateway and its ListenerSets (the parents) that share a port and
// have incompatible protocols or the same hostname. The Gateway wins against its ListenerSets, and an older
// ListenerSet against newer ones. Within one parent, none wins. A parent without a usable listener is rejected.
func (g *gateway) resolveConflicts() {
	taken := map[socket][]*listener{}
	for _, p := range g.allParents() {
		p.markConflicts(taken)
		if p.rejected == nil {
			p.rejected = p.checkServable()
			// Another listener would otherwise serve these hostnames, without the restriction.
			for _, l := range p.listeners {
				l.outlivesParent = l.hasUnsupportedField && g.rejected == nil
			}
		}
		for _, l := range p.listeners {
			if l.hasPort() {
				taken[l.socket()] = append(taken[l.socket()], l)
			}
		}
	}
}

// markConflicts rejects the listeners of p that conflict with another on the same port, by protocol or hostname.
// taken holds the listeners of the Gateway and older ListenerSets, which win. If two listeners of p conflict, both
// are rejected.
func (p *parent) markConflicts(taken map[socket][]*listener) {
	var remaining []*listener
	for _, l := range p.listeners {
		if l.mode == "" {
			continue
		}
		l.conflict = l.conflictWith(taken[l.socket()])
		if l.conflict == nil {
			remaining = append(remaining, l)
		}
	}
	for _, l := range remaining {
		l.conflict = l.conflictWith(remaining)
	}

	for _, l := range p.listeners {
		if l.conflict != nil {
			l.reject(l.conflict)
		}
	}
}

// conflictWith returns why the Gateway listener l cannot share its port with one of others, or nil. Listeners
// can share a port only if they have the same mode, such as HTTP, and different hostnames.
func (l *listener) conflictWith(others []*listener) *diagnostic.Problem {
	for _, other := range others {
		if other == l || other.socket() != l.socket() {
			continue
		}
		if other.mode != l.mode {
			return problemf(gwv1.ListenerReasonProtocolConflict,
				"another listener uses port %d with protocol %s; use another port", l.Port, other.Protocol)
		}
		if other.declared.Hostname == l.declared.Hostname {
			return problemf(gwv1.ListenerReasonHostnameConflict, "another listener has the same port and hostname; change one of them")
		}
	}
	return nil
}

// checkServable returns why the Gateway or ListenerSet p must be rejected as a whole, or nil if at least one of
// its listeners is usable.
func (p *parent) checkServable() *diagnostic.Problem {
	if p.gateway.rejected != nil {
		return problemf(gwv1.ListenerSetReasonParentNotAccepted, "Gateway %s is not accepted; see its status", keyOf(p.gateway))
	}
	for _, l := range p.listeners {
		// A Gateway without a usable certificate still gets its address, which an ACME challenge may need.
		if l.invalid == nil || p.kind == kindGateway && l.rejected == nil {
			return nil
		}
	}
	return problemf(gwv1.GatewayReasonListenersNotValid, "no listener is valid; see status.listeners")
}
