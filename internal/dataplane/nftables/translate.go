package nftables

import (
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/portcount"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// These priorities run a chain just before or after kube-proxy's DNAT chains, which have priority
// -100 in both iptables and nftables mode. Package hostports uses -103 and -101.
const (
	beforeKubeProxy = -102
	afterKubeProxy  = -99
)

// Constants of linux/netfilter/nf_tables.h that x/sys lacks.
const (
	ctKeyDstIP  = 20
	ctKeyDstIP6 = 22
)

// translateChain returns the chain that rewrites the destination port of a new connection to the
// target port. It has one rule per protocol, because a protocol-independent rule loses its checksum
// update when the ruleset is saved and reloaded with nft.
func (l *layout) translateChain(f *family) nft.Chain {
	key := []expr.Any{f.originalDestination(), l4proto(f.registers.proto), transport(f.registers.port, 2, 2)}
	c := nft.Chain{Name: f.translate}
	for _, p := range ipProtocols {
		c.Rules = append(c.Rules, join(isProtocol(p), key, f.setDestinationPort(), []expr.Any{goTo("dnat" + f.suffix)}))
	}
	for _, hash := range []mark{0, markHashClientIP} {
		for _, p := range ipProtocols {
			c.Rules = append(c.Rules, join(markBits(markHashClientIP, hash, expr.CmpOpEq), isProtocol(p), f.match(), key,
				f.lookUpBucket(f.splitPorts, hash == 0), []expr.Any{writeDestinationPort(), goTo("dnat" + f.suffix)}))
		}
	}
	c.Rules = append(c.Rules, verdict(expr.VerdictDrop)) // No rule matched, so the port was removed while the packet was being processed.
	return l.withCounting(c, join(key, f.countAs(portcount.Accepted)))
}

// dnatChain returns the chain that applies DNAT to the selected target. It skips targets on this
// host: a connection can be translated only once, and kube-proxy must do that if the target is a
// node port.
func (f *family) dnatChain(w *ruleWriter) nft.Chain {
	return nft.Chain{Name: "dnat" + f.suffix, Rules: [][]expr.Any{
		join(destinationIsLocal(expr.CmpOpEq), setMarkBits(markDelegated, markDelegated), verdict(expr.VerdictAccept)),
		f.dnat(w),
	}}
}

// localChain returns a NAT chain that runs after kube-proxy's chains. It applies DNAT to
// connections to a target on this host, unless kube-proxy has already handled them as node port
// traffic.
func (l *layout) localChain(w *ruleWriter, name string, hook uint32) nft.Chain {
	return nft.Chain{Name: name, Kind: "nat", Hook: hook, Priority: afterKubeProxy, Rules: [][]expr.Any{
		join(markBits(markMask|markDelegated, markBase|markDelegated, expr.CmpOpNeq), verdict(expr.VerdictAccept)),
		setMarkBits(markDelegated, 0),
		l.v4.dnat(w),
		l.v6.dnat(w),
	}}
}

// dnat returns a rule that applies DNAT to the address and port that earlier rules wrote into the
// first packet, so that the connection's later packets go to the same destination.
func (f *family) dnat(w *ruleWriter) []expr.Any {
	return join(w.isSupportedProtocol(), f.match(), []expr.Any{
		network(1, f.daddr, f.addrLen), transport(2, 2, 2),
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.nfproto), RegAddrMin: 1, RegProtoMin: 2, Specified: true},
	})
}

// originalDestination loads the address that the client connected to into register 1.
func (f *family) originalDestination() expr.Any {
	key := uint32(ctKeyDstIP)
	if f.nfproto == unix.NFPROTO_IPV6 {
		key = ctKeyDstIP6
	}
	return loadOriginal(key, 1)
}

// loadOriginal loads a field of the connection's original direction.
func loadOriginal(key, register uint32) expr.Any {
	var a nl.Attrs
	a.U32(unix.NFTA_CT_KEY, key)
	a.U32(unix.NFTA_CT_DREG, register)
	a.U8(unix.NFTA_CT_DIRECTION, 0)
	return nft.RawExpr{Name: "ct", Attrs: a}
}

// setDestinationAddress writes register 1 to the packet's destination address.
func (f *family) setDestinationAddress() expr.Any {
	e := writePayload(unix.NFT_PAYLOAD_NETWORK_HEADER, f.daddr, uint32(f.addrLen))
	if f.nfproto == unix.NFPROTO_IPV4 {
		e.Attrs.U32(unix.NFTA_PAYLOAD_CSUM_TYPE, unix.NFT_PAYLOAD_CSUM_INET)
		e.Attrs.U32(unix.NFTA_PAYLOAD_CSUM_OFFSET, 10)
	}
	return e
}

// setDestinationPort looks up the load balancer address, protocol and port in register 1, and
// writes the matching target port to the packet.
func (f *family) setDestinationPort() []expr.Any {
	return []expr.Any{
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: f.ports.Name},
		writeDestinationPort(),
	}
}

func writeDestinationPort() expr.Any { return writePayload(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2) }

// writePayload writes register 1 to a header and updates the TCP or UDP checksum. A UDP checksum of
// zero stays zero. The NAT that follows recomputes the SCTP checksum.
func writePayload(base, offset, length uint32) nft.RawExpr {
	var a nl.Attrs
	a.U32(unix.NFTA_PAYLOAD_SREG, 1)
	a.U32(unix.NFTA_PAYLOAD_BASE, base)
	a.U32(unix.NFTA_PAYLOAD_OFFSET, offset)
	a.U32(unix.NFTA_PAYLOAD_LEN, length)
	a.U32(unix.NFTA_PAYLOAD_CSUM_FLAGS, unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR)
	return nft.RawExpr{Name: "payload", Attrs: a}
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
	d := s.d
	if s.local == nil {
		s.local = &localTargets{ports: map[drainingRouteKey]uint16{}}
		host, err := d.listHostAddresses()
		if err != nil {
			d.log.Warn("failed to list the host's addresses", "err", err)
			s.incompleteDump = true
		}
		for a, assigned := range host {
			if !assigned {
				s.local.addresses = append(s.local.addresses, a)
			}
		}
		for k := range d.drains.drainingRoutes {
			s.local.ports[drainingRouteKey{k.socket, k.tag, 0}] = k.port
		}
	}
	port := s.local.ports[drainingRouteKey{f.socket(), sp.tag, 0}]
	if socket := d.sockets[f.socket()]; socket != nil && socket.have != nil {
		for _, b := range socket.have.backends {
			// Just after a change of the node port, assume that a UDP flow uses the old one, so that it moves.
			if b.tag == sp.tag && (port == 0 || f.protocol != unix.IPPROTO_UDP) {
				port = b.port
			}
		}
	}
	for _, a := range s.local.addresses {
		_, target := d.drains.drainingTargets[drainingTargetKey{sp.tag, a}]
		if !target && sp.group != nil {
			_, target = sp.group.addresses[a]
		}
		if target && a.Is4() == f.vip.Addr().Is4() {
			return netip.AddrPortFrom(a, port)
		}
	}
	return netip.AddrPortFrom(f.replySource.Addr(), port)
}
