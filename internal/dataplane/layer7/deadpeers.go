package layer7

import (
	"maps"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// A Server's TCP keepalives end the idle connections to peers that have vanished. The proxy resets those that have
// unacknowledged data; see package deadpeer. A Pod that vanishes usually stops being an endpoint before that, so the
// proxy must still recognize the connections to it.

// formerEndpoints remembers the endpoints of changed backends while any socket is connected to them. The zero value is
// ready for use.
type formerEndpoints struct {
	last    *limitSettings
	tenants map[netip.AddrPort]lb.TenantID
}

// follow records the endpoints of the backends that have changed since the last call.
func (f *formerEndpoints) follow(next *limitSettings) {
	previous := f.last
	f.last = next
	if previous == nil || previous == next {
		return
	}

	if f.tenants == nil {
		f.tenants = map[netip.AddrPort]lb.TenantID{}
	}
	for id, b := range previous.backends {
		if next.backends[id] == b {
			continue
		}
		for _, endpoint := range b.Endpoints {
			f.tenants[endpoint] = id.Tenant
		}
	}
}

// prune forgets the endpoints to which none of sockets is connected.
func (f *formerEndpoints) prune(sockets []socket) {
	if len(f.tenants) == 0 {
		return
	}

	connected := make(map[netip.AddrPort]bool, len(sockets))
	for _, s := range sockets {
		connected[s.remote] = true
	}
	maps.DeleteFunc(f.tenants, func(endpoint netip.AddrPort, _ lb.TenantID) bool { return !connected[endpoint] })
}
