package nftables

import (
	"errors"
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/dataplane/segment"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

// prober wakes up idle TCP connections whose drain timeout has expired. The nftables rules can
// reset a connection only in response to a packet. To provoke one, prober sends a segment with an
// invalid sequence number, which the peer answers with an ACK.
type prober struct{ fd4, fd6 int }

// newProber opens the raw sockets with which the data plane provokes a packet on an idle TCP connection that
// it must end. The nftables rules can reset a connection only in response to a packet.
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

// rawSocket opens a socket that sends complete IP packets. They carry a mark that exempts them from conntrack.
func rawSocket(family int) (int, error) {
	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return -1, err
	}
	err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_MARK, netfilter.PacketMarkProbe)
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
	return p.send(segment.Build(from, to, nft.ACK, 0), to.Addr())
}

// send routes an IP packet as if its destination were via.
func (p *prober) send(packet []byte, via netip.Addr) error {
	if via.Is4() {
		return unix.Sendto(p.fd4, packet, 0, &unix.SockaddrInet4{Addr: via.As4()})
	}
	return unix.Sendto(p.fd6, packet, 0, &unix.SockaddrInet6{Addr: via.As16()})
}
