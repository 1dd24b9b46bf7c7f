package nft

import (
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// IP describes IPv4 or IPv6, and builds the parts of rules that differ between them.
type IP struct {
	// Suffix ends the names of the sets and chains of this IP family, in tables that serve both.
	Suffix string
	// Family is both the nftables family and the address family.
	Family    uint8
	EtherType uint16
	// ICMP is the protocol number of ICMP or ICMPv6.
	ICMP byte

	AddressType, AddressLen uint32
	// The offsets refer to the IP header, which has HeaderLen bytes without options.
	SourceOffset, DestinationOffset, ProtocolOffset, TTLOffset, HeaderLen uint32
}

const ipv4ChecksumOffset = 10

// IPv4 describes IPv4.
func IPv4() IP {
	return IP{
		Suffix: "4", Family: unix.NFPROTO_IPV4, EtherType: unix.ETH_P_IP, ICMP: unix.IPPROTO_ICMP,
		AddressType: TypeIPv4, AddressLen: 4,
		SourceOffset: 12, DestinationOffset: 16, ProtocolOffset: 9, TTLOffset: 8, HeaderLen: 20,
	}
}

// IPv6 describes IPv6.
func IPv6() IP {
	return IP{
		Suffix: "6", Family: unix.NFPROTO_IPV6, EtherType: unix.ETH_P_IPV6, ICMP: unix.IPPROTO_ICMPV6,
		AddressType: TypeIPv6, AddressLen: 16,
		SourceOffset: 8, DestinationOffset: 24, ProtocolOffset: 6, TTLOffset: 7, HeaderLen: 40,
	}
}

// Is4 reports whether ip is IPv4.
func (ip IP) Is4() bool { return ip.Family == unix.NFPROTO_IPV4 }

// Match matches the packets of this IP family in an inet table.
func (ip IP) Match() Rule { return metadata(expr.MetaKeyNFPROTO, 1).Is(ip.Family) }

// Source is the packet's source address.
func (ip IP) Source() Field { return NetworkHeader(ip.SourceOffset, ip.AddressLen) }

// Destination is the packet's destination address.
func (ip IP) Destination() Field { return NetworkHeader(ip.DestinationOffset, ip.AddressLen) }

// OriginalDestination is the address that the client connected to.
func (ip IP) OriginalDestination() Field {
	const keyIPv4, keyIPv6 = 20, 22 // NFT_CT_DST_IP and NFT_CT_DST_IP6
	if ip.Is4() {
		return original(keyIPv4, ip.AddressLen)
	}
	return original(keyIPv6, ip.AddressLen)
}

// OriginalSource is the address of the client.
func (ip IP) OriginalSource() Field { return ip.tupleSource(directionOriginal) }

// ReplySource is the connection's destination after DNAT.
func (ip IP) ReplySource() Field { return ip.tupleSource(directionReply) }

func (ip IP) tupleSource(direction uint8) Field {
	const keyIPv4, keyIPv6 = 19, 21 // NFT_CT_SRC_IP and NFT_CT_SRC_IP6
	if ip.Is4() {
		return tupleField(direction, keyIPv4, ip.AddressLen)
	}
	return tupleField(direction, keyIPv6, ip.AddressLen)
}

// SourceIn matches the packets of this IP family whose source is in a set of an inet table.
func (ip IP) SourceIn(s *Set) Rule { return Join(ip.Match(), ip.Source().In(s)) }

// DestinationIn is like SourceIn for the destination.
func (ip IP) DestinationIn(s *Set) Rule { return Join(ip.Match(), ip.Destination().In(s)) }

// AddressSet describes a set of addresses.
func (ip IP) AddressSet(name string) *Set {
	return &Set{Name: name, KeyType: ip.AddressType, KeyLen: ip.AddressLen}
}

// TTL is the TTL or hop limit.
func (ip IP) TTL() Field { return NetworkHeader(ip.TTLOffset, 1) }

// SetTTL sets the TTL or hop limit.
func (ip IP) SetTTL(ttl byte) Rule {
	if !ip.Is4() {
		return SetHopLimit(Constant(ttl))
	}
	word := NetworkHeader(ip.TTLOffset, 2).Bitwise([]byte{0, 0xff}, []byte{ttl, 0})
	return word.then(writeWord(expr.PayloadBaseNetworkHeader, ip.TTLOffset, ipv4ChecksumOffset))
}

// SetHopLimit is `ip6 hoplimit set`.
func SetHopLimit(value Field) Rule {
	return value.then(&expr.Payload{
		OperationType:  expr.PayloadWrite,
		SourceRegister: firstRegister,
		Base:           expr.PayloadBaseNetworkHeader,
		Offset:         IPv6().TTLOffset,
		Len:            1,
	})
}

// SetDestination rewrites one packet, unlike DNAT.
func (ip IP) SetDestination(address Field) Rule { return ip.setAddress(ip.DestinationOffset, address) }

// SetSource rewrites one packet, unlike SNAT.
func (ip IP) SetSource(address Field) Rule { return ip.setAddress(ip.SourceOffset, address) }

func (ip IP) setAddress(offset uint32, address Field) Rule {
	write := writeEndpoint(unix.NFT_PAYLOAD_NETWORK_HEADER, offset, ip.AddressLen)
	if ip.Is4() {
		write.attrs.U32(unix.NFTA_PAYLOAD_CSUM_TYPE, unix.NFT_PAYLOAD_CSUM_INET)
		write.attrs.U32(unix.NFTA_PAYLOAD_CSUM_OFFSET, ipv4ChecksumOffset)
	}
	return address.then(write)
}

// ClearDontFragment lets routers fragment an IPv4 packet. Some kernels, such as 7.3, end the rule instead.
func ClearDontFragment() Rule {
	const flagsOffset = 6
	word := NetworkHeader(flagsOffset, 2).Masked(0xbf, 0xff)
	return word.then(writeWord(expr.PayloadBaseNetworkHeader, flagsOffset, ipv4ChecksumOffset))
}

// SNAT translates the connection's source address.
func (ip IP) SNAT(to Field) Rule {
	return to.then(&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(ip.Family), RegAddrMin: firstRegister})
}

// DNAT translates the connection's destination. to is an address, or an address followed by a port.
func (ip IP) DNAT(to Field) Rule {
	nat := ip.dnat()
	if to.length > ip.AddressLen {
		nat.RegProtoMin = registerAt(ip.AddressLen)
	}
	return to.then(nat)
}

// DNATWithPort is like DNAT for an address and a port that do not come from one lookup.
func (ip IP) DNATWithPort(address, port Field) Rule {
	nat := ip.dnat()
	nat.RegProtoMin = secondRegister
	nat.Specified = true
	return Join(address.load(firstRegister), port.load(secondRegister), Rule{nat})
}

func (ip IP) dnat() *expr.NAT {
	return &expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(ip.Family), RegAddrMin: firstRegister}
}

// RejectAsUnreachable is like the function RejectAsUnreachable, for an ip or ip6 table.
func (ip IP) RejectAsUnreachable() Rule {
	const codeICMP, codeICMPv6 = 3, 4
	if ip.Is4() {
		return Rule{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: codeICMP}}
	}
	return Rule{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: codeICMPv6}}
}

// Forward sends the packet from a netdev table to a neighbor, and decrements its TTL.
func (ip IP) Forward(device, address Field) Rule {
	const attrDevice, attrAddress, attrFamily = 1, 2, 3
	var a nl.Attrs
	a.U32(attrDevice, firstRegister)
	a.U32(attrAddress, secondRegister)
	a.U32(attrFamily, uint32(ip.Family))
	return Join(device.load(firstRegister), address.load(secondRegister), Rule{rawExpr{name: "fwd", attrs: a}})
}
