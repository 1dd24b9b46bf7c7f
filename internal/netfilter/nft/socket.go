package nft

import (
	"encoding/binary"
	"fairlead.dev/fairlead/internal/model/lb"
	"golang.org/x/sys/unix"
	"net/netip"
)

// Socket is the packet's destination address, protocol and port.
func (ip IP) Socket() Field { return Key(ip.Destination(), TransportProtocol(), DestinationPort()) }

// SocketIn is like SourceIn for the Socket.
func (ip IP) SocketIn(s *Set) Rule { return Join(ip.Match(), ip.Socket().In(s)) }

// SocketType is the KeyType of a set of sockets.
func (ip IP) SocketType() uint32 { return Concat(ip.AddressType, TypeProtocol, TypePort) }

// SocketLen is the KeyLen of a set of sockets.
func (ip IP) SocketLen() uint32 { return ip.AddressLen + 8 }

// SocketKey returns the key that IP.Socket loads for the packets to s.
func SocketKey(s lb.Socket) []byte {
	key := append(make([]byte, 0, 40), s.Address.AsSlice()...)
	key = append(key, ProtocolNumber(s.Protocol), 0, 0, 0)
	return AppendPort(key, s.Port)
}

// DecodeSocket is the inverse of SocketKey. It returns false if the key has the wrong length.
func DecodeSocket(key []byte) (lb.Socket, bool) {
	n := len(key) - 8
	a, ok := netip.AddrFromSlice(key[:max(n, 0)])
	if !ok {
		return lb.Socket{}, false
	}
	return lb.Socket{Address: a, Protocol: ProtocolOf(key[n]), Port: binary.BigEndian.Uint16(key[n+4:])}, true
}

// AppendPort appends a port and its padding to a concatenation.
func AppendPort(b []byte, port uint16) []byte {
	return append(binary.BigEndian.AppendUint16(b, port), 0, 0)
}

// ProtocolNumber returns the IP protocol number, or 0 for an unknown protocol.
func ProtocolNumber(p lb.Protocol) byte {
	switch p {
	case lb.TCP:
		return unix.IPPROTO_TCP
	case lb.UDP:
		return unix.IPPROTO_UDP
	case lb.SCTP:
		return unix.IPPROTO_SCTP
	}
	return 0
}

// ProtocolOf is the inverse of ProtocolNumber.
func ProtocolOf(n byte) lb.Protocol {
	switch n {
	case unix.IPPROTO_TCP:
		return lb.TCP
	case unix.IPPROTO_UDP:
		return lb.UDP
	case unix.IPPROTO_SCTP:
		return lb.SCTP
	}
	return ""
}
