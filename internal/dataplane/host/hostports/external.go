package hostports

import (
	"maps"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// externalRedirects maps external sockets to private ones. The value is zero for a held socket.
type externalRedirects map[lb.Socket]netip.AddrPort

// externalState holds the sockets at which external load balancers deliver traffic.
type externalState struct {
	byPublic map[lb.Socket][]lb.Socket
	// inheritedHolds lists the held sockets of the previous process. The kernel lacks their public sockets.
	inheritedHolds []lb.Socket
	committed      externalRedirects
	changed        bool
}

// SetExternal replaces the further sockets whose clients reach the listener of a reserved socket after the
// next Sync. Their addresses need not be local, and the other ports of those addresses are unaffected.
func (t *Table) SetExternal(public lb.Socket, external []lb.Socket) {
	if !t.manages(public.Address) {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.redirects[public].port != 0 && !slices.Equal(t.external.byPublic[public], external) {
		t.external.byPublic[public] = external
		t.external.changed = true
	}
}

// inherit adopts the redirects of external load balancers' sockets from the table that the previous process left, so
// that their clients are served during a restart.
func (x *externalState) inherit(previous contents) {
	publicOf := map[lb.Socket]lb.Socket{}
	for public, port := range previous.ports {
		publicOf[withPort(public, port)] = public
	}

	x.committed = previous.external
	for s, to := range previous.external {
		if public, ok := publicOf[lb.Socket{Address: to.Addr(), Protocol: s.Protocol, Port: to.Port()}]; ok {
			x.byPublic[public] = append(x.byPublic[public], s)
		} else {
			x.inheritedHolds = append(x.inheritedHolds, s)
		}
	}
}

// externalRedirects returns where to redirect each socket at which an external load balancer delivers
// traffic: to the private port of its listener. For a zero value, the host drops the packets, so that clients
// retry. That applies while a socket has no listener, or briefly has two because the data planes apply a
// configuration at different times.
func (t *Table) externalRedirects() externalRedirects {
	out := externalRedirects{}
	for public, sockets := range t.external.byPublic {
		port := t.redirects[public].port
		for _, s := range sockets {
			if _, contested := out[s]; contested || port == 0 {
				out[s] = netip.AddrPort{}
			} else {
				out[s] = netip.AddrPortFrom(public.Address, port)
			}
		}
	}
	for _, s := range t.external.inheritedHolds {
		if _, ok := out[s]; !ok {
			out[s] = netip.AddrPort{}
		}
	}
	maps.DeleteFunc(out, func(s lb.Socket, _ netip.AddrPort) bool { return t.redirects[s].port != 0 })
	return out
}

// without returns the redirects that other does not have.
func (r externalRedirects) without(other externalRedirects) externalRedirects {
	out := externalRedirects{}
	for s, to := range r {
		if same, ok := other[s]; !ok || same != to {
			out[s] = to
		}
	}
	return out
}

// addExternal marks all flows of the given UDP sockets as stale.
func (ports staleFlows) addExternal(changed externalRedirects) {
	for s := range changed {
		if s.Protocol == lb.UDP {
			ports[netip.AddrPortFrom(s.Address, s.Port)] = 0
		}
	}
}
