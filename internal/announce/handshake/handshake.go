// Package handshake starts TCP connections to a load balancer through a chosen neighbor.
//
// An ordinary socket cannot do that on a proxy's host, which would serve the connection itself. A packet socket
// bypasses the host's routes and firewall in both directions, so even a faulty host can test its peers. Each
// connection is reset after the SYN-ACK, and no application sees it.
//
// The monitor's path tests use this to learn whether a port works through a peer. Start reading at Count.
package handshake

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/segment"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

// Timeout is how long Count waits for answers.
const Timeout = time.Second

// The layout of a TCP header.
const (
	sequenceOffset, ackOffset, flagsOffset = 4, 8, 13
	tcpHeaderLen                           = 20
)

// Path describes connections from an address of this host, through the neighbor with the MAC address Via.
type Path struct {
	Interface int
	Via       net.HardwareAddr
	From      netip.Addr
	To        netip.AddrPort
}

// ipHeader is the layout of an IP header without options.
type ipHeader struct {
	etherType                       uint16
	length, ttl, source, addressLen uint32
}

func (p Path) header() ipHeader {
	if p.From.Is4() {
		return ipHeader{etherType: unix.ETH_P_IP, length: 20, ttl: 8, source: 12, addressLen: 4}
	}
	return ipHeader{etherType: unix.ETH_P_IPV6, length: 40, ttl: 7, source: 8, addressLen: 16}
}

func (p Path) neighbor() *unix.SockaddrLinklayer {
	neighbor := &unix.SockaddrLinklayer{Ifindex: p.Interface, Protocol: networkOrder(p.header().etherType), Halen: uint8(len(p.Via))}
	copy(neighbor.Addr[:], p.Via)
	return neighbor
}

// SendDatagram sends an empty UDP datagram from an unused port, and expects no answer. It requires CAP_NET_RAW.
func SendDatagram(p Path) error {
	reservation, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.From, 0)))
	if err != nil {
		return fmt.Errorf("reserving a source port: %w", err)
	}
	defer reservation.Close()

	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return fmt.Errorf("opening a packet socket: %w", err)
	}
	defer unix.Close(fd)

	from := netip.AddrPortFrom(p.From, reservation.LocalAddr().(*net.UDPAddr).AddrPort().Port())
	return unix.Sendto(fd, segment.BuildDatagram(from, p.To), 0, p.neighbor())
}

// Count starts some connections at once, and returns how many were accepted. An error says nothing about the
// path. It requires CAP_NET_RAW.
func Count(p Path, attempts int) (answered int, err error) {
	if p.From.Is4() != p.To.Addr().Is4() {
		return 0, errors.New("the addresses must have the same IP family")
	}
	sequence := rand.Uint32()
	fd, err := listen(p.header(), sequence)
	if err != nil {
		return 0, fmt.Errorf("opening a packet socket: %w", err)
	}
	socket := os.NewFile(uintptr(fd), "packet socket")
	defer socket.Close()

	send := func(port uint16, flags byte, sequence uint32) error {
		return unix.Sendto(fd, segment.Build(netip.AddrPortFrom(p.From, port), p.To, flags, sequence), 0, p.neighbor())
	}

	pending := map[uint16]bool{}
	for range attempts {
		reservation, port, err := reservePort(p.From)
		if err != nil {
			return 0, fmt.Errorf("reserving a source port: %w", err)
		}
		defer reservation.Close()

		if err := send(port, nft.SYN, sequence); err != nil {
			return 0, fmt.Errorf("sending a SYN: %w", err)
		}
		defer func() { _ = send(port, nft.RST, sequence+1) }() // Without it, the connection times out.
		pending[port] = true
	}

	if err := p.await(socket, pending); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return 0, err
	}
	return attempts - len(pending), nil
}

// await reads answers from socket, and removes the source port of each accepted connection from pending. It
// returns when none is left, or with os.ErrDeadlineExceeded after Timeout.
func (p Path) await(socket *os.File, pending map[uint16]bool) error {
	if err := socket.SetReadDeadline(time.Now().Add(Timeout)); err != nil {
		return err
	}
	packet := make([]byte, p.header().length+tcpHeaderLen)
	for len(pending) > 0 {
		n, err := socket.Read(packet)
		if err != nil {
			return err
		}
		if n == len(packet) {
			delete(pending, p.acceptedPort(packet))
		}
	}
	return nil
}

// acceptedPort returns the source port of the connection that a packet shows to work, or 0.
func (p Path) acceptedPort(packet []byte) uint16 {
	ip := p.header()
	tcp := packet[ip.length:]
	address, _ := netip.AddrFromSlice(packet[ip.source:][:ip.addressLen])
	source := netip.AddrPortFrom(address, binary.BigEndian.Uint16(tcp))

	switch flags := tcp[flagsOffset] & (nft.SYN | nft.ACK | nft.RST); {
	case flags == nft.SYN|nft.ACK && source == p.To:
		return binary.BigEndian.Uint16(tcp[2:])
	case flags == nft.SYN && address == p.From && packet[ip.ttl] == netfilter.TTLForwarded:
		return source.Port() // Direct forwarding has chosen this host, which cannot answer its own address.
	}
	return 0
}

// listen opens the packet socket on which a path test sends its SYNs and reads the answers, bypassing the
// host's routes and firewall. It receives only incoming TCP segments that have or acknowledge the test's
// sequence number, on any interface.
func listen(ip ipHeader, sequence uint32) (int, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}

	const load, jumpIfEqual = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: load, K: ip.length + ackOffset},
		{Code: jumpIfEqual, K: sequence + 1, Jt: 2},
		{Code: load, K: ip.length + sequenceOffset},
		{Code: jumpIfEqual, K: sequence, Jf: 1},
		{Code: unix.BPF_RET, K: ip.length + tcpHeaderLen},
		{Code: unix.BPF_RET, K: 0},
	}
	err = errors.Join(
		attachFilter(fd, filter),
		unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1),
		unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: networkOrder(unix.ETH_P_ALL)}),
	)
	if err != nil {
		unix.Close(fd)
	}
	return fd, err
}

// reservePort returns a listener that drops all packets. Without it, the kernel would answer a SYN-ACK
// with a reset, and send that to another proxy.
func reservePort(a netip.Addr) (net.Listener, uint16, error) {
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var filterErr error
		err := c.Control(func(fd uintptr) { filterErr = attachFilter(int(fd), []unix.SockFilter{{Code: unix.BPF_RET, K: 0}}) })
		return errors.Join(err, filterErr)
	}}
	config.SetMultipathTCP(false) // Those sockets take no filter.

	l, err := config.Listen(context.Background(), "tcp", netip.AddrPortFrom(a, 0).String())
	if err != nil {
		return nil, 0, err
	}
	return l, l.Addr().(*net.TCPAddr).AddrPort().Port(), nil
}

func attachFilter(fd int, filter []unix.SockFilter) error {
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, program)
}

func networkOrder(v uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v))
}
