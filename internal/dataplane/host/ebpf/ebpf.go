// Package ebpf finds out whether the host's network plugin handles Services with eBPF instead of netfilter.
// Its functions act on the network namespace of the calling thread.
package ebpf

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"

	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	ciliumInterface = "cilium_host"
	calicoInterface = "bpfin.cali"
)

// hasAnyInterface reports whether the host has a network interface with one of the names. The Detector
// recognizes Cilium and Calico's eBPF mode by the interfaces that they create.
func hasAnyInterface(names ...string) (bool, error) {
	for _, name := range names {
		_, err := netlink.LinkByName(name)
		if err == nil {
			return true, nil
		}
		if !errors.As(err, &netlink.LinkNotFoundError{}) {
			return false, fmt.Errorf("looking up interface %s: %w", name, err)
		}
	}
	return false, nil
}

// Detector observes how the host handles Services. It is not safe for concurrent use.
type Detector struct {
	Logger *slog.Logger
	// Service is the cluster IP and TCP port of any Service in the host's cluster. If it is not set, a plugin
	// that can replace kube-proxy is assumed to do so.
	Service netip.AddrPort

	result bool
	err    error
}

// HandlesServices reports whether eBPF programs translate Service addresses. They stay loaded while the
// plugin restarts, so that does not change the result. Neither does a failed observation.
func (d *Detector) HandlesServices() bool {
	result, err := d.observe()
	if err != nil && d.err == nil {
		d.Logger.Warn("failed to test whether the host handles Services with eBPF", "err", err)
	}
	d.err = err

	if err == nil && result != d.result {
		d.Logger.Info("detected how the host handles Services", "ebpf", result)
		d.result = result
	}
	return d.result
}

func (d *Detector) observe() (bool, error) {
	hasPlugin, err := hasAnyInterface(ciliumInterface, calicoInterface)
	if !hasPlugin || !d.Service.IsValid() {
		return hasPlugin, err
	}
	return translatesSocket(d.Service)
}

// translatesSocket detects a network plugin that replaces kube-proxy with eBPF. It connects a socket to a
// Service's cluster IP without sending a packet, and reports whether the socket got another peer. Such a
// plugin translates the socket, whereas kube-proxy translates only packets. It requires CAP_NET_ADMIN.
func translatesSocket(service netip.AddrPort) (bool, error) {
	family, peer := toSockaddr(service)
	fd, err := unix.Socket(int(family), unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return false, fmt.Errorf("opening a socket: %w", err)
	}
	defer unix.Close(fd)

	// In repair mode, a socket connects and closes at once, and sends no packets.
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, 1); err != nil {
		return false, fmt.Errorf("setting TCP_REPAIR: %w", err)
	}
	if err := unix.Connect(fd, peer); err != nil {
		return false, fmt.Errorf("connecting to %s: %w", service, err)
	}
	local, err := unix.Getsockname(fd)
	if err != nil {
		return false, fmt.Errorf("reading a socket's address: %w", err)
	}

	// The plugin hides its translation from getpeername.
	err = findSocket(family, fromSockaddr(local), service)
	if errors.Is(err, unix.ENOENT) {
		return true, nil
	}
	return false, err
}

// findSocket returns ENOENT unless the kernel has a TCP socket with the given addresses. translatesSocket uses it to
// learn whether a socket really has the peer that it asked for.
func findSocket(family byte, local, peer netip.AddrPort) error {
	c, err := nl.Dial(unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return err
	}
	defer c.Close()

	// The layout of struct inet_diag_req_v2.
	const localPort, peerPort, localAddress, peerAddress, cookie, size = 8, 10, 12, 28, 48, 56
	const anyCookie = 1<<64 - 1
	request := [size]byte{family, unix.IPPROTO_TCP}
	binary.BigEndian.PutUint16(request[localPort:], local.Port())
	binary.BigEndian.PutUint16(request[peerPort:], peer.Port())
	copy(request[localAddress:], local.Addr().AsSlice())
	copy(request[peerAddress:], peer.Addr().AsSlice())
	binary.NativeEndian.PutUint64(request[cookie:], anyCookie)
	return c.Do(unix.SOCK_DIAG_BY_FAMILY, 0, request[:], nil)
}

func toSockaddr(a netip.AddrPort) (family byte, _ unix.Sockaddr) {
	if a.Addr().Is4() {
		return unix.AF_INET, &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return unix.AF_INET6, &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

func fromSockaddr(a unix.Sockaddr) netip.AddrPort {
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
