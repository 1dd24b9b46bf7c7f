package direct

import (
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/util/fairshare"
)

func hasMarkBit(bit mark) nft.Rule { return nft.PacketMark().HasAny(bit.bytes()...) }

func lacksMarkBit(bit mark) nft.Rule { return nft.PacketMark().HasNone(bit.bytes()...) }

func isSYN() nft.Rule { return nft.TCPFlagsAre(nft.SYN|nft.ACK, nft.SYN) }

func setMark(m mark) nft.Rule { return nft.SetPacketMark(nft.Constant(m.bytes()...)) }

// acceptUnmarked passes a packet to the IP stack, where other programs use the mark.
func acceptUnmarked() nft.Rule { return nft.Join(setMark(0), nft.Accept()) }

// markFrom sets the mark to a key's value in a map. The rule ends if the map lacks the key.
func markFrom(s *nft.Set, key nft.Field) nft.Rule { return nft.SetPacketMark(s.Lookup(key)) }

// dispatch continues in the chain that a verdict map has for the cache bits of the mark.
func dispatch(s *nft.Set) nft.Rule { return s.Dispatch(nft.PacketMark().Masked(markCache.bytes()...)) }

// flowFields locates the identity of a flow in a packet.
type flowFields struct{ address, protocol, port, client, clientPort nft.Field }

// ownFlow returns the fields of a packet from the client.
func (f *family) ownFlow() flowFields {
	return flowFields{
		address:    f.Destination(),
		protocol:   nft.TransportProtocol(),
		port:       nft.DestinationPort(),
		client:     f.Source(),
		clientPort: nft.SourcePort(),
	}
}

// quotedFlow returns the fields of an ICMP error, which quotes a packet from the node to the client.
func (f *family) quotedFlow() flowFields {
	const icmpHeaderLen = 8
	return flowFields{
		address:    f.Destination(),
		protocol:   nft.TransportHeader(icmpHeaderLen+f.ProtocolOffset, 1),
		port:       nft.TransportHeader(icmpHeaderLen+f.HeaderLen, 2),
		client:     nft.TransportHeader(icmpHeaderLen+f.DestinationOffset, f.AddressLen),
		clientPort: nft.TransportHeader(icmpHeaderLen+f.HeaderLen+2, 2),
	}
}

func (f flowFields) socket() nft.Field { return nft.Key(f.address, f.protocol, f.port) }

func (f flowFields) key() nft.Field {
	return nft.Key(f.address, f.protocol, f.port, f.client, f.clientPort)
}

// markFromSlot returns rules that replace a profile's mark with the node that a map has for the client's
// slot, and then continue with next.
func (f flowFields) markFromSlot(slots *nft.Set, next nft.Rule) []nft.Rule {
	return []nft.Rule{
		nft.Join(lacksMarkBit(markHashClientIP), markFrom(slots, profileAndSlot(f.client, f.clientPort)), next),
		nft.Join(hasMarkBit(markHashClientIP), markFrom(slots, profileAndSlot(f.client)), next),
	}
}

// profileAndSlot is the key of a client's slot, while the packet has the mark of a profile.
func profileAndSlot(hashed ...nft.Field) nft.Field {
	hash := nft.Hash{Modulus: slotCount, Seed: hashSeed, Scratch: 24}
	return nft.Key(nft.PacketMark(), hash.Of(hashed...))
}

// isReceived matches the family's packets by their Ethernet type, and so not those with a VLAN tag. Such a
// packet passes the hook again on its VLAN interface.
func (f *family) isReceived() nft.Rule {
	return nft.EtherType().Is(nft.Network16(f.EtherType)...)
}

// implied is true for every packet in the family's chains. nft needs it to print the names of fields.
func (f *family) implied() nft.Rule {
	return nft.NetworkProtocol().Is(nft.Network16(f.EtherType)...)
}

// isLaterFragment matches the fragments that have no transport header.
func (f *family) isLaterFragment() nft.Rule {
	if f.Is4() {
		return nft.NetworkHeader(6, 2).HasAny(0x1f, 0xff)
	}
	return nft.FragmentHeader(2, 2).HasAny(0xff, 0xf8)
}

func (f *family) hasMoreFragments() nft.Rule {
	if f.Is4() {
		return nft.NetworkHeader(6, 2).HasAny(0x20, 0)
	}
	return nft.FragmentHeader(3, 1).HasAny(1)
}

// client loads the address that identifies a client in per-client limits: its IPv4 address, or the /64 of its
// IPv6 address. It must match fairshare.Client.
func (f *family) client() nft.Field {
	if f.Is4() {
		return f.Source()
	}
	return f.Source().Masked(fairshare.ClientMask6()...)
}

// datagram is the key that the fragments of a datagram share.
func (f *family) datagram() nft.Field {
	id := nft.FragmentHeader(4, 4)
	if f.Is4() {
		id = nft.NetworkHeader(4, 2)
	}
	return nft.Key(f.Source(), f.Destination(), id)
}

// isICMPError matches "destination unreachable", which includes "fragmentation needed", and "packet too big".
func (f *family) isICMPError() nft.Rule {
	icmpType := nft.TransportHeader(0, 1)
	if f.Is4() {
		return nft.Join(nft.IsProtocol(f.ICMP), icmpType.Is(3))
	}
	return nft.Join(nft.IsProtocol(f.ICMP), icmpType.InRange(1, 2))
}

// wasForwarded matches the packets that a proxy has sent to a node, including those that came back.
func (f *family) wasForwarded() nft.Rule {
	return f.TTL().InRange(netfilter.TTLLowestReturned, netfilter.TTLForwarded)
}

// forward sends a packet to the node in its mark, and decrements its TTL.
func (f *family) forward(devices *nft.Set) nft.Rule {
	return f.Forward(devices.Lookup(nft.PacketMark()), f.nodes.Lookup(nft.PacketMark()))
}
