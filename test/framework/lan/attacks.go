package lan

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"fairlead.dev/fairlead/test/framework/traffic"
)

// Scan probes the ports 1 to 100 of each route's address twice per second, and returns the number of probes.
// As in a SYN scan, the Remote client's kernel resets the connections that get an answer.
func (l *Lab) Scan(ctx context.Context, d time.Duration, routes ...traffic.Route) (int, error) {
	return l.sendPackets(ctx, d, 200, routes, func(n int, to netip.AddrPort) []byte {
		return synPacket(netip.MustParseAddr(RemoteAddress), netip.AddrPortFrom(to.Addr(), uint16(1+n%100)))
	})
}

// Flood sends 200 SYNs per second to each route from forged addresses that never answer, and returns their number.
func (l *Lab) Flood(ctx context.Context, d time.Duration, routes ...traffic.Route) (int, error) {
	if _, err := Shell(l.Remote, "ip route replace blackhole 10.4.0.0/16"); err != nil {
		return 0, err
	}
	if _, err := Shell(l.Router, "ip route replace 10.4.0.0/16 via "+RemoteAddress); err != nil {
		return 0, err
	}
	return l.sendPackets(ctx, d, 200, routes, func(n int, to netip.AddrPort) []byte {
		return synPacket(netip.AddrFrom4([4]byte{10, 4, byte(n >> 8), byte(n)}), to)
	})
}

// ForgeHandshakes sends five pairs of a SYN and an ACK per second to each route, without waiting for an answer.
func (l *Lab) ForgeHandshakes(ctx context.Context, d time.Duration, routes ...traffic.Route) (int, error) {
	return l.sendPackets(ctx, d, 10, routes, func(n int, to netip.AddrPort) []byte {
		from := netip.AddrPortFrom(netip.MustParseAddr(RemoteAddress), uint16(1024+n/2))
		if n%2 == 0 {
			return tcpPacket(from, to, flagSYN, 0)
		}
		return tcpPacket(from, to, flagACK, 1)
	})
}

// packetFunc returns the nth packet for an address.
type packetFunc func(n int, to netip.AddrPort) []byte

func (l *Lab) sendPackets(ctx context.Context, d time.Duration, rate int, routes []traffic.Route, packet packetFunc) (int, error) {
	conn, err := l.Remote.ListenPacket("ip4:255", "0.0.0.0") // With IPPROTO_RAW, the caller writes the IP header.
	if err != nil {
		return 0, err
	}
	defer conn.Close()

	var sent int
	began, interval := time.Now(), time.Second/time.Duration(rate)
	for n := 0; time.Since(began) < d && ctx.Err() == nil; n++ {
		time.Sleep(time.Until(began.Add(time.Duration(n) * interval)))
		for _, r := range routes {
			if _, err := conn.WriteTo(packet(n, r.Address), &net.IPAddr{IP: r.Address.Addr().AsSlice()}); err != nil {
				return sent, err
			}
			sent++
		}
	}
	return sent, ctx.Err()
}

const flagSYN, flagACK = 0x02, 0x10

func synPacket(from netip.Addr, to netip.AddrPort) []byte {
	port := uint16(1024 + rand.N(30000)) // Below the ports of real clients.
	return tcpPacket(netip.AddrPortFrom(from, port), to, flagSYN, rand.Uint32())
}

// tcpPacket returns an IPv4 packet. The kernel fills in the length and checksum of its IP header.
func tcpPacket(from, to netip.AddrPort, flags byte, sequence uint32) []byte {
	const headerBytes, ttl = 28, 64
	addresses := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice())

	tcp := make([]byte, headerBytes)
	binary.BigEndian.PutUint16(tcp[0:], from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	binary.BigEndian.PutUint32(tcp[4:], sequence)
	tcp[12] = (headerBytes / 4) << 4
	tcp[13] = flags
	binary.BigEndian.PutUint16(tcp[14:], 1024) // The window.

	// The proxies sample only SYNs with several options. These are the MSS and SACK.
	copy(tcp[20:], []byte{2, 4, 0x05, 0xb4, 1, 1, 4, 2})
	binary.BigEndian.PutUint16(tcp[16:], checksum(slices.Concat(addresses, []byte{0, syscall.IPPROTO_TCP, 0, headerBytes}, tcp)))

	return slices.Concat([]byte{0x45, 0, 0, 0, 0, 0, 0, 0, ttl, syscall.IPPROTO_TCP, 0, 0}, addresses, tcp)
}

func checksum(data []byte) uint16 {
	var sum uint32
	for word := range slices.Chunk(data, 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
