// Package segment builds the TCP segments with which data planes probe connections and paths.
package segment

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/netfilter"
	"golang.org/x/sys/unix"
)

// Build returns an IP packet with an empty TCP segment whose acknowledgment number is zero. The addresses must
// have the same IP family.
func Build(from, to netip.AddrPort, flags byte, sequence uint32) []byte {
	const headerLen, ttl = 20, netfilter.TTLProbe
	source, destination := from.Addr().AsSlice(), to.Addr().AsSlice()

	tcp := make([]byte, headerLen)
	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	binary.BigEndian.PutUint32(tcp[4:], sequence)
	tcp[12] = headerLen / 4 << 4
	tcp[13] = flags
	binary.BigEndian.PutUint16(tcp[16:], checksum(source, destination, []byte{0, unix.IPPROTO_TCP, 0, headerLen}, tcp))

	if from.Addr().Is4() {
		ip := []byte{0x45, 0, 0, 20 + headerLen, 0, 0, 0, 0, ttl, unix.IPPROTO_TCP, 0, 0}
		binary.BigEndian.PutUint16(ip[10:], checksum(ip, source, destination))
		return slices.Concat(ip, source, destination, tcp)
	}
	ip := []byte{0x60, 0, 0, 0, 0, headerLen, unix.IPPROTO_TCP, ttl}
	return slices.Concat(ip, source, destination, tcp)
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
