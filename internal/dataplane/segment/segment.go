// Package segment builds the TCP segments and UDP datagrams with which data planes probe connections and paths.
package segment

import (
	"cmp"
	"encoding/binary"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/netfilter"
	"golang.org/x/sys/unix"
)

// Build returns an IP packet with an empty TCP segment whose acknowledgment number is zero. The addresses must
// have the same IP family.
func Build(from, to netip.AddrPort, flags byte, sequence uint32) []byte {
	const headerLen, checksumOffset = 20, 16
	tcp := make([]byte, headerLen)
	binary.BigEndian.PutUint32(tcp[4:], sequence)
	tcp[12] = headerLen / 4 << 4
	tcp[13] = flags
	return packet(from, to, unix.IPPROTO_TCP, tcp, checksumOffset)
}

// BuildDatagram returns an IP packet with an empty UDP datagram. The addresses must have the same IP family.
func BuildDatagram(from, to netip.AddrPort) []byte {
	const headerLen, checksumOffset = 8, 6
	udp := make([]byte, headerLen)
	binary.BigEndian.PutUint16(udp[4:], headerLen)
	return packet(from, to, unix.IPPROTO_UDP, udp, checksumOffset)
}

// packet fills in the ports and the checksum of a TCP or UDP header, and prepends the IP header.
func packet(from, to netip.AddrPort, protocol byte, header []byte, checksumOffset int) []byte {
	const ttl = netfilter.TTLProbe
	source, destination := from.Addr().AsSlice(), to.Addr().AsSlice()
	length := byte(len(header))

	binary.BigEndian.PutUint16(header, from.Port())
	binary.BigEndian.PutUint16(header[2:], to.Port())
	sum := checksum(source, destination, []byte{0, protocol, 0, length}, header)
	binary.BigEndian.PutUint16(header[checksumOffset:], cmp.Or(sum, 0xffff)) // In UDP, 0 means no checksum.

	if from.Addr().Is4() {
		ip := []byte{0x45, 0, 0, 20 + length, 0, 0, 0, 0, ttl, protocol, 0, 0}
		binary.BigEndian.PutUint16(ip[10:], checksum(ip, source, destination))
		return slices.Concat(ip, source, destination, header)
	}
	ip := []byte{0x60, 0, 0, 0, 0, length, protocol, ttl}
	return slices.Concat(ip, source, destination, header)
}

// checksum returns the Internet checksum of RFC 1071. Each part must have an even length.
func checksum(parts ...[]byte) uint16 {
	var sum uint32
	for _, part := range parts {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
