package nftables

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// probeMark is the packet mark that exempts the packets sent by prober from connection tracking.
const probeMark = 0x1bfa17ed

// prober wakes up idle TCP connections whose drain timeout has expired. The nftables rules can
// reset a connection only in response to a packet. To provoke one, prober sends a segment with an
// invalid sequence number, which the peer answers with an ACK.
type prober struct{ fd4, fd6 int }

func newProber() (*prober, error) {
	p := &prober{-1, -1}
	var err error
	if p.fd4, err = rawSocket(unix.AF_INET); err == nil {
		p.fd6, err = rawSocket(unix.AF_INET6)
	}
	if err != nil {
		p.close()
		return nil, fmt.Errorf("opening a raw socket (requires CAP_NET_RAW): %w", err)
	}
	return p, nil
}

func rawSocket(family int) (int, error) {
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return -1, err
	}
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, probeMark)
	if err == nil && family == unix.AF_INET6 {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_HDRINCL, 1)
	}
	if err != nil {
		unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

func (p *prober) close() {
	for _, fd := range []int{p.fd4, p.fd6} {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
}

// probe sends a TCP segment with an invalid sequence number. Callers may ignore errors, because the
// peer is reset anyway when it next sends a packet.
func (p *prober) probe(from, to netip.AddrPort) error {
	if from.Addr().Is4() != to.Addr().Is4() || !from.IsValid() || !to.IsValid() {
		return errors.New("source and destination must be valid addresses of the same IP family")
	}
	return p.send(buildSegment(from, to, flagAck, 0), to.Addr())
}

// send routes an IP packet as if its destination were via.
func (p *prober) send(packet []byte, via netip.Addr) error {
	if via.Is4() {
		return unix.Sendto(p.fd4, packet, 0, &unix.SockaddrInet4{Addr: via.As4()})
	}
	return unix.Sendto(p.fd6, packet, 0, &unix.SockaddrInet6{Addr: via.As16()})
}

// buildSegment returns an IP packet with an empty TCP segment whose acknowledgment number is zero.
func buildSegment(from, to netip.AddrPort, flags byte, sequence uint32) []byte {
	tcp := make([]byte, 20)
	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	binary.BigEndian.PutUint32(tcp[4:], sequence)
	tcp[12], tcp[13] = 5<<4, flags
	src, dst := from.Addr().AsSlice(), to.Addr().AsSlice()
	sum := addChecksum(addChecksum(addChecksum(uint32(unix.IPPROTO_TCP)+uint32(len(tcp)), src), dst), tcp)
	binary.BigEndian.PutUint16(tcp[16:], foldChecksum(sum))
	if len(src) == 4 {
		ip := make([]byte, 20, 40)
		ip[0], ip[8], ip[9] = 0x45, 64, unix.IPPROTO_TCP // The kernel fills in the length and checksum.
		binary.BigEndian.PutUint16(ip[2:], 40)
		copy(ip[12:], src)
		copy(ip[16:], dst)
		return append(ip, tcp...)
	}
	ip := make([]byte, 40, 60)
	ip[0], ip[6], ip[7] = 0x60, unix.IPPROTO_TCP, 64
	binary.BigEndian.PutUint16(ip[4:], uint16(len(tcp)))
	copy(ip[8:], src)
	copy(ip[24:], dst)
	return append(ip, tcp...)
}

// addChecksum adds b to a running Internet checksum.
func addChecksum(sum uint32, b []byte) uint32 {
	for i := 0; i+1 < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	return sum
}

func foldChecksum(sum uint32) uint16 {
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
