package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

// translateChain returns the chain that rewrites the destination port of a new connection to the
// target port. It has one rule per protocol, because a protocol-independent rule loses its checksum
// update when the ruleset is saved and reloaded with nft.
func (l *layout) translateChain(f *family) nft.Chain {
	socket := nft.Key(f.OriginalDestination(), nft.TransportProtocol(), nft.DestinationPort())
	dnat := nft.Goto("dnat" + f.Suffix)

	c := nft.Chain{Name: f.translate}
	if !l.disableCounters {
		c.Add(f.countAs(portcount.Accepted, socket))
	}
	for _, p := range ipProtocols {
		c.Add(nft.IsProtocol(p), nft.SetDestinationPort(f.ports.Lookup(socket)), dnat)
	}
	for _, by := range []mark{markHashFlow, markHashClientIP} {
		port := f.splitPorts.Lookup(f.bucketKey(socket, by))
		for _, p := range ipProtocols {
			c.Add(markBitsAre(markHashClientIP, by), nft.IsProtocol(p), f.Match(), nft.SetDestinationPort(port), dnat)
		}
	}
	c.Add(nft.Drop()) // No rule matched, so the port was removed while the packet was being processed.
	return c
}

// dnatChain returns the chain that applies DNAT to the selected target. It skips targets on this
// host: a connection can be translated only once, and kube-proxy must do that if the target is a
// node port.
func (l *layout) dnatChain(w *ruleWriter, f *family) nft.Chain {
	c := nft.Chain{Name: "dnat" + f.Suffix}
	if !l.disableHandshakes {
		c.Add(l.handshakes.For(f.IP).Sample())
	}
	c.Add(nft.DestinationIsLocal(), setMarkBits(markDelegated, markDelegated), nft.Accept())
	c.Add(f.dnat(w))
	return c
}

// localChain returns a NAT chain that runs after kube-proxy's chains. It applies DNAT to
// connections to a target on this host, unless kube-proxy has already handled them as node port
// traffic.
func (l *layout) localChain(w *ruleWriter, name string, hook uint32) nft.Chain {
	c := nft.NATChain(name, hook, netfilter.PriorityMainLocalDNAT)
	for _, f := range l.families() {
		c.Add(isForKubeProxy(), nft.DestinationIsLocal(), f.dnat(w))
	}
	c.Add(markBitsAreNot(markMask|markDelegated, markBase|markDelegated), nft.Accept())
	c.Add(setMarkBits(markDelegated, 0))
	c.Add(l.v4.dnat(w))
	c.Add(l.v6.dnat(w))
	return c
}

// dnat returns a rule that applies DNAT to the address and port that earlier rules wrote into the
// first packet, so that the connection's later packets go to the same destination.
func (f *family) dnat(w *ruleWriter) nft.Rule {
	return nft.Join(w.isSupportedProtocol(), f.Match(), f.DNATWithPort(f.Destination(), nft.DestinationPort()))
}

// localTargets caches data for delegatedTarget during one conntrack scan.
type localTargets struct {
	// addresses lists the host's addresses, except those that Fairlead added.
	addresses []netip.Addr
	// ports maps each load balancer port to the target port that its draining connections use. The
	// target port is the value, so drainingRouteKey.port is left 0 in the keys.
	ports map[drainingRouteKey]uint16
}

// delegatedTarget returns the node address and node port of a connection that was handed to
// kube-proxy on this host. Conntrack records only the Pod that kube-proxy chose, but drains are
// tracked by node.
func (s *scan) delegatedTarget(f *flow, sp *slotTable) netip.AddrPort {
	if s.local == nil {
		s.local = &localTargets{ports: map[drainingRouteKey]uint16{}}
		host, err := s.addresses.list()
		if err != nil {
			s.model.log.Warn("failed to list the host's addresses", "err", err)
			s.incompleteDump = true
		}
		for a, assigned := range host {
			if !assigned {
				s.local.addresses = append(s.local.addresses, a)
			}
		}
		for k := range s.drains.routes {
			s.local.ports[drainingRouteKey{k.socket, k.tag, 0}] = k.port
		}
	}
	port := s.local.ports[drainingRouteKey{f.socket(), sp.tag, 0}]
	if socket := s.model.sockets[f.socket()]; socket != nil && socket.have != nil {
		for _, b := range socket.have.backends {
			// Just after a change of the node port, assume that a UDP flow uses the old one, so that it moves.
			if b.tag == sp.tag && (port == 0 || f.protocol != unix.IPPROTO_UDP) {
				port = b.port
			}
		}
	}
	for _, a := range s.local.addresses {
		_, target := s.drains.targets[drainingTargetKey{sp.tag, a}]
		if !target && sp.group != nil {
			_, target = sp.group.addresses[a]
		}
		if target && a.Is4() == f.vip.Addr().Is4() {
			return netip.AddrPortFrom(a, port)
		}
	}
	return netip.AddrPortFrom(f.replySource.Addr(), port)
}
