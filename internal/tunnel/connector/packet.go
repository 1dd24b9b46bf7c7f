package connector

import (
	"encoding/binary"
	"net/netip"

	"gvisor.dev/gvisor/pkg/tcpip"
	"gvisor.dev/gvisor/pkg/tcpip/checksum"
	"gvisor.dev/gvisor/pkg/tcpip/header"
)

const (
	// maxTCPPacket fits into 1280 bytes after encapsulation, so TCP needs neither ICMP nor fragments.
	maxTCPPacket = 1200
	ttl          = 64
)

func addressOf(a tcpip.Address) netip.Addr {
	address, _ := netip.AddrFromSlice(a.AsSlice())
	return address
}

func stackAddress(a netip.AddrPort) tcpip.Address { return tcpip.AddrFromSlice(a.Addr().AsSlice()) }

func networkOf(a netip.Addr) tcpip.NetworkProtocolNumber {
	if a.Is4() {
		return header.IPv4ProtocolNumber
	}
	return header.IPv6ProtocolNumber
}

// parse returns an IP packet's header, transport protocol and payload. packet must contain at least the fixed part
// of the IP header. For an IPv4 fragment, the protocol is 0 and the payload nil.
func parse(packet []byte) (header.Network, tcpip.TransportProtocolNumber, []byte) {
	if header.IPVersion(packet) == header.IPv6Version {
		ip := header.IPv6(packet)
		return ip, ip.TransportProtocol(), packet[header.IPv6MinimumSize:]
	}
	ip := header.IPv4(packet)
	if ip.More() || ip.FragmentOffset() != 0 || int(ip.HeaderLength()) > len(packet) {
		return ip, 0, nil
	}
	return ip, ip.TransportProtocol(), packet[ip.HeaderLength():]
}

// clampMSS lowers the maximum segment size (MSS) that a SYN announces, so that the connection's packets fit through
// the tunnel without fragmentation. It does not update the checksum.
func clampMSS(segment header.TCP, ipHeaderLen int) {
	if len(segment) < header.TCPMinimumSize || !segment.Flags().Contains(header.TCPFlagSyn) {
		return
	}
	limit := uint16(maxTCPPacket - ipHeaderLen - header.TCPMinimumSize)
	end := min(int(segment.DataOffset()), len(segment))
	for i := header.TCPMinimumSize; i+header.TCPOptionMSSLength <= end; {
		switch segment[i] {
		case header.TCPOptionEOL:
			return
		case header.TCPOptionNOP:
			i++
		case header.TCPOptionMSS:
			binary.BigEndian.PutUint16(segment[i+2:], min(binary.BigEndian.Uint16(segment[i+2:]), limit))
			return
		default:
			i += max(int(segment[i+1]), 2)
		}
	}
}

// segmenter splits one of the stack's TCP packets. It passes other packets on unchanged.
type segmenter struct {
	packet []byte
	// mss is 0 if the packet needs no splitting.
	mss  int
	sent int
}

func (s *segmenter) more() bool { return s.packet != nil }

// next writes the next packet for the tunnel to out, and returns its length. The stack builds TCP packets far larger
// than the MTU, so each call cuts off at most mss bytes and gives them their own headers and checksums.
func (s *segmenter) next(out []byte) int {
	packet := s.packet
	ip, protocol, transport := parse(packet)
	if protocol != header.TCPProtocolNumber {
		s.packet = nil
		return copy(out, packet)
	}

	ipLen := len(packet) - len(transport)
	headersLen := ipLen + int(header.TCP(transport).DataOffset())
	payload := packet[headersLen+s.sent:]
	flags := header.TCP(transport).Flags()
	if s.mss > 0 && len(payload) > s.mss {
		payload = payload[:s.mss]
		flags &^= header.TCPFlagFin | header.TCPFlagPsh
	} else {
		s.packet = nil
	}
	out = append(append(out[:0], packet[:headersLen]...), payload...)

	if header.IPVersion(out) == header.IPv4Version {
		v4 := header.IPv4(out)
		v4.SetTotalLength(uint16(len(out)))
		v4.SetID(v4.ID() + uint16(s.sent/max(s.mss, 1)))
		v4.SetChecksum(0)
		v4.SetChecksum(^v4.CalculateChecksum())
	} else {
		header.IPv6(out).SetPayloadLength(uint16(len(out) - ipLen))
	}

	segment := header.TCP(out[ipLen:])
	segment.SetSequenceNumber(segment.SequenceNumber() + uint32(s.sent))
	segment.SetFlags(uint8(flags))
	clampMSS(segment, ipLen)
	segment.SetChecksum(0)
	segment.SetChecksum(transportChecksum(protocol, ip.SourceAddress(), ip.DestinationAddress(), segment))
	s.sent += len(payload)
	return len(out)
}

func transportChecksum(protocol tcpip.TransportProtocolNumber, from, to tcpip.Address, message []byte) uint16 {
	return ^checksum.Checksum(message, header.PseudoHeaderChecksum(protocol, from, to, uint16(len(message))))
}

// encodeUDP fills in the header of a datagram.
func encodeUDP(datagram header.UDP, from, to netip.AddrPort) {
	datagram.Encode(&header.UDPFields{SrcPort: from.Port(), DstPort: to.Port(), Length: uint16(len(datagram))})
	sum := transportChecksum(header.UDPProtocolNumber, stackAddress(from), stackAddress(to), datagram)
	if sum == 0 {
		sum = 0xffff
	}
	datagram.SetChecksum(sum)
}

// udpPacket builds an IP packet with a UDP datagram, without the stack. It is used for ping replies, and for the
// packet that an ICMP error quotes.
func udpPacket(from, to netip.AddrPort, payload []byte) []byte {
	datagram := append(make([]byte, header.UDPMinimumSize), payload...)
	encodeUDP(datagram, from, to)
	if from.Addr().Is6() {
		ip := make(header.IPv6, header.IPv6MinimumSize)
		ip.Encode(&header.IPv6Fields{
			PayloadLength: uint16(len(datagram)), TransportProtocol: header.UDPProtocolNumber, HopLimit: ttl,
			SrcAddr: stackAddress(from), DstAddr: stackAddress(to),
		})
		return append(ip, datagram...)
	}
	ip := make(header.IPv4, header.IPv4MinimumSize)
	ip.Encode(&header.IPv4Fields{
		TotalLength: uint16(len(ip) + len(datagram)), Protocol: uint8(header.UDPProtocolNumber), TTL: ttl,
		SrcAddr: stackAddress(from), DstAddr: stackAddress(to),
	})
	ip.SetChecksum(^ip.CalculateChecksum())
	return append(ip, datagram...)
}
