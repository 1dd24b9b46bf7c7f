package translate

import (
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
)

const causeExternalLoadBalancer = "targets see a proxy's address, because replies must return through the hub's external " +
	"load balancer; use the PROXY protocol, an Ingress or an HTTPRoute to get the client's address"

// externalClaim records that an external load balancer delivers the traffic of internal to socket.
type externalClaim struct {
	socket, internal lb.Socket
	holder           holder
	isNodePort       bool
}

// externalIndex indexes the Addresses with spec.external by the sockets at which their traffic arrives.
type externalIndex struct {
	// nodeIPs are the addresses on which this host has node ports.
	nodeIPs   []netip.Addr
	addresses map[string]*v1alpha1.Address
	byName    map[string][]externalClaim
	bySocket  map[lb.Socket][]externalClaim
}

func newExternalIndex(nodeIPs []netip.Addr) externalIndex {
	return externalIndex{
		nodeIPs:   nodeIPs,
		addresses: map[string]*v1alpha1.Address{},
		byName:    map[string][]externalClaim{},
		bySocket:  map[lb.Socket][]externalClaim{},
	}
}

// set updates the index of the sockets at which an external load balancer, such as a cloud's, delivers the
// traffic of an Address to this host. l is the parsed Address, or nil if this proxy does not serve it. The
// LoadBalancers that may gain or lose such a socket are added to touched, so that they are translated again.
func (x *externalIndex) set(name string, a *v1alpha1.Address, l *allocation, touched map[holder]bool) {
	for _, c := range x.byName[name] {
		x.touch(c.socket, touched)
		i := slices.Index(x.bySocket[c.socket], c)
		x.bySocket[c.socket] = slices.Delete(x.bySocket[c.socket], i, i+1)
		if len(x.bySocket[c.socket]) == 0 {
			delete(x.bySocket, c.socket)
		}
	}
	wasExternal := x.addresses[name] != nil
	delete(x.byName, name)
	delete(x.addresses, name)
	if l == nil || !wasExternal && a.Spec.External == nil {
		return
	}

	for _, h := range l.holders {
		touched[h.holder] = true
	}
	if a.Spec.External == nil {
		return
	}
	x.addresses[name] = a
	for _, h := range l.holders {
		for _, internal := range h.sockets {
			x.byName[name] = append(x.byName[name], x.claimsOf(a, h.holder, internal)...)
		}
	}
	for _, c := range x.byName[name] {
		x.bySocket[c.socket] = append(x.bySocket[c.socket], c)
		x.touch(c.socket, touched)
	}
}

func (x *externalIndex) touch(s lb.Socket, touched map[holder]bool) {
	for _, c := range x.bySocket[s] {
		touched[c.holder] = true
	}
}

// claimsOf returns the sockets at which an external load balancer delivers the traffic for internal, one port
// of Address a: a node port on this host's IP addresses, and the public IP addresses that are routed to the
// host. It returns nothing until the hub's Service has the port, which may belong to another Service on the
// same public address.
func (x *externalIndex) claimsOf(a *v1alpha1.Address, h holder, internal lb.Socket) (claims []externalClaim) {
	nodePort := nodePortOf(a, internal)
	if nodePort == 0 {
		return nil
	}
	add := func(ip netip.Addr, port uint16, isNodePort bool) {
		if ip.IsGlobalUnicast() && ip.Zone() == "" && ip.Is4() == internal.Address.Is4() {
			socket := lb.Socket{Address: ip, Protocol: internal.Protocol, Port: port}
			claims = append(claims, externalClaim{socket: socket, internal: internal, holder: h, isNodePort: isNodePort})
		}
	}

	for _, ip := range x.nodeIPs {
		add(ip, nodePort, true)
	}
	for _, public := range a.Spec.Public {
		if ip, err := netip.ParseAddr(public.IP); err == nil && public.Routed {
			add(ip.Unmap(), internal.Port, false)
		}
	}
	return claims
}

func nodePortOf(a *v1alpha1.Address, internal lb.Socket) uint16 {
	for _, p := range a.Spec.External.Ports {
		if lb.Protocol(p.Protocol) == internal.Protocol && p.Port == int32(internal.Port) {
			return portNumber(p.NodePort)
		}
	}
	return 0
}

// externalSockets says where the traffic of one internal socket arrives.
type externalSockets struct {
	served, contested []lb.Socket
	lacksNodeIP       bool
}

// externalSocketsOf returns the node ports and public sockets at which an external load balancer delivers the
// traffic for internal, one port of the named Address. It returns nil unless that Address has spec.external.
//
// If two Addresses have the same node port or public socket, one is out of date. Neither gets the socket,
// because a wrong guess would send one tenant's clients to another.
func (g *allocationIndex) externalSocketsOf(name string, internal lb.Socket) *externalSockets {
	a := g.external.addresses[name]
	if a == nil {
		return nil
	}

	claims := g.external.claimsOf(a, holder{}, internal)
	out := &externalSockets{lacksNodeIP: len(claims) == 0 && nodePortOf(a, internal) != 0}
	for _, c := range claims {
		// Tenants choose public ports, so those cannot contest a node port if the public address is a Node's.
		contests := func(other externalClaim) bool {
			return other.internal != internal && (other.isNodePort || !c.isNodePort)
		}
		if len(g.claims[c.socket]) > 0 || slices.ContainsFunc(g.external.bySocket[c.socket], contests) {
			out.contested = append(out.contested, c.socket)
		} else {
			out.served = append(out.served, c.socket)
		}
	}
	slices.SortFunc(out.served, lb.Socket.Compare)
	out.served = slices.Compact(out.served)
	return out
}

// setNodeIPs sets the IP addresses of this host on which external load balancers reach its node ports, in
// addition to Options.Addresses. A change indexes the Addresses behind such load balancers again.
func (b *Builder) setNodeIPs(ips []netip.Addr) {
	ips = slices.Concat(b.opts.Addresses, ips)
	old := b.allocations.external
	if slices.Equal(ips, old.nodeIPs) {
		return
	}
	b.allocations.external = newExternalIndex(ips)
	for _, a := range old.addresses {
		b.Set(a)
	}
}

// receiveExternal adapts the frontend of a port to the external load balancer in front of it. That load
// balancer attracts the traffic, so the proxy does not announce the address. Replies must return through it,
// so the frontend uses NAT. The port is rejected if its traffic cannot arrive on a socket of its own.
func (in *inputs) receiveExternal(frontend *lb.Frontend, sockets *externalSockets, port *validator) {
	frontend.External = sockets.served
	frontend.Announce = ""
	frontend.AssignAddress = in.proxy.BindsSockets || frontend.Mode != "" || frontend.NeedsUserSpace()
	frontend.Forwarding = lb.ForwardNAT

	switch {
	case len(sockets.contested) > 0:
		port.reject("spec.ports", clusterv1.ReasonPortInUse,
			"the external load balancer delivers to %s, which another load balancer also uses; "+
				"if this lasts, ask the hub administrator to check the Services in %s", sockets.contested[0], v1alpha1.SystemNamespace)
	case sockets.lacksNodeIP:
		port.reject("spec.ports", clusterv1.ReasonAddressNotLocal,
			"a proxy's host has no address of this IP family for the external load balancer; ask the hub administrator to add one")
	}
}

func (in *inputs) isExternal() bool {
	return slices.ContainsFunc(in.sockets, func(s allocatedSocket) bool { return s.arrivals != nil })
}

// externalProblems reports the settings that have no effect behind an external load balancer.
func (in *inputs) externalProblems(object lb.ObjectRef) []lb.Problem {
	f := &validator{object: object}
	switch l := in.object; {
	case !in.isExternal():
	case RequestsDirect(l) && DirectObstacle(l, in.class) == "":
		f.degrade(forwardingField, clusterv1.ReasonDirectForwardingBlocked, causeExternalLoadBalancer)
	case in.class.Spec.Proxy.SourceIP == v1alpha1.SourceIPPreserve && NeedsTargets(l):
		f.degrade("spec.proxy.sourceIP", clusterv1.ReasonNotSupported, causeExternalLoadBalancer)
	}
	return f.problems
}
