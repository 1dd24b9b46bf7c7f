package announce

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/announce/bgp"
	"fairlead.dev/fairlead/internal/announce/handshake"
	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/announce/relay"
	"fairlead.dev/fairlead/internal/proxy/monitor"
	"github.com/mdlayher/netlink"
	rtnetlink "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const loopbackIndex = 1

// linuxHost is the host on which the process runs.
type linuxHost struct{ log *slog.Logger }

func (l link) netInterface() *net.Interface {
	mac, _ := net.ParseMAC(l.mac) // Links formatted it.
	return &net.Interface{Index: l.index, Name: l.name, HardwareAddr: mac}
}

// Links returns a link for each stable address on an Ethernet interface. Several links can
// have the same IPv6 subnet.
func (linuxHost) Links() ([]link, error) {
	addresses, err := rtnetlink.AddrList(nil, rtnetlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("listing the host's addresses: %w", err)
	}

	var links []link
	devices := map[int]rtnetlink.Link{} // In IPVS mode, one interface has the address of every Service.
	for _, a := range addresses {
		if a.LinkIndex == loopbackIndex || !a.IP.IsGlobalUnicast() {
			continue
		}
		address, isStable := stableAddress(a)
		device, isKnown := devices[a.LinkIndex]
		if !isKnown {
			device, err = rtnetlink.LinkByIndex(a.LinkIndex)
			if err != nil {
				return nil, fmt.Errorf("reading the interface of %s: %w", address, err)
			}
			devices[a.LinkIndex] = device
		}

		if l, ok := ethernetLink(device); ok {
			l.address = address
			l.isExtra = !isStable
			links = append(links, l)
		}
	}
	return links, nil
}

func (linuxHost) Interfaces() ([]link, error) {
	devices, err := rtnetlink.LinkList()
	if err != nil {
		return nil, fmt.Errorf("listing the host's interfaces: %w", err)
	}

	var links []link
	for _, device := range devices {
		if l, ok := ethernetLink(device); ok {
			links = append(links, l)
		}
	}
	return links, nil
}

// ethernetLink returns a link without an address, and reports whether the device uses ARP on Ethernet.
func ethernetLink(device rtnetlink.Link) (l link, ok bool) {
	attrs := device.Attrs()
	l = link{
		index: attrs.Index,
		name:  attrs.Name,
		mac:   attrs.HardwareAddr.String(),
		up:    attrs.RawFlags&unix.IFF_LOWER_UP != 0,
	}
	return l, len(attrs.HardwareAddr) == macLength && attrs.RawFlags&unix.IFF_NOARP == 0
}

// stableAddress converts an address, and reports whether peers on its subnet can rely on it.
func stableAddress(a rtnetlink.Addr) (address netip.Prefix, ok bool) {
	ip, _ := netip.AddrFromSlice(a.IP)
	bits, _ := a.Mask.Size()
	address = netip.PrefixFrom(ip.Unmap(), bits)

	hasNeighbors := a.LinkIndex != loopbackIndex && ip.IsGlobalUnicast() && !address.IsSingleIP()
	// For IPv4, the flag IFA_F_TEMPORARY marks secondary addresses.
	stable := a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_TENTATIVE) == 0
	return address, hasNeighbors && stable
}

// WatchLinks sets changed whenever an interface other than lo or one of its addresses changes. The Coordinator
// then lists the subnets on which it can announce addresses again.
func (linuxHost) WatchLinks(changed *atomic.Bool) (stop func(), err error) {
	const groups = unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Groups: groups})
	if err != nil {
		return nil, fmt.Errorf("watching the host's interfaces: %w", err)
	}

	var stopped atomic.Bool
	go func() {
		for !stopped.Load() {
			messages, err := conn.Receive() // An error means that events were lost.
			if err != nil || slices.ContainsFunc(messages, mayAffectLinks) {
				changed.Store(true)
			}
		}
	}()
	return func() {
		stopped.Store(true)
		conn.Close()
	}, nil
}

// mayAffectLinks reports false for the events of lo, which has the load balancer addresses.
func mayAffectLinks(m netlink.Message) bool {
	// Both ifinfomsg and ifaddrmsg have the interface index in bytes 4 to 7.
	return len(m.Data) < 8 || binary.NativeEndian.Uint32(m.Data[4:]) != loopbackIndex
}

// distantAddress returns an address that only a default route covers, because it is reserved for benchmarks
// (RFC 2544, RFC 5180).
func distantAddress(f family) string {
	if f == ipv6 {
		return "2001:2::1"
	}
	return "198.19.255.254"
}

// DefaultGateways returns the host's default gateways, at most one for each IP family and none that is
// link-local. The Proxy status lists them, so that the manager does not allocate a router's address to a load
// balancer.
func DefaultGateways() []string {
	var gateways []string
	for _, f := range []family{ipv4, ipv6} {
		routes, err := rtnetlink.RouteGet(net.ParseIP(distantAddress(f)))
		if err == nil && len(routes) > 0 && routes[0].Gw.IsGlobalUnicast() {
			gateways = append(gateways, routes[0].Gw.String())
		}
	}
	return gateways
}

// HasDefaultRoute reports whether the host has a route to a distant address. It finds out by connecting a UDP
// socket, which sends no packet. A host without such a route cannot answer clients in other networks, so it
// leaves its addresses to peers that have one.
func (linuxHost) HasDefaultRoute(f family) bool {
	conn, err := net.Dial("udp", net.JoinHostPort(distantAddress(f), "9"))
	if err == nil {
		conn.Close()
	}

	// These stand for no route, and for routes of the types unreachable, blackhole and prohibit.
	noRoute := []error{unix.ENETUNREACH, unix.EHOSTUNREACH, unix.EINVAL, unix.EACCES}
	return !slices.ContainsFunc(noRoute, func(target error) bool { return errors.Is(err, target) })
}

// Router also finds a default route that has a higher metric than that of another link, or that a rule selects
// for the link's address.
func (linuxHost) Router(l link) netip.Addr {
	onLink := &rtnetlink.RouteGetOptions{OifIndex: l.index, SrcAddr: l.address.Addr().AsSlice()}
	routes, err := rtnetlink.RouteGetWithOptions(net.ParseIP(distantAddress(l.family())), onLink)
	if err != nil || len(routes) == 0 || routes[0].LinkIndex != l.index {
		return netip.Addr{}
	}

	router, _ := netip.AddrFromSlice(routes[0].Gw) // The result is invalid if the route has no gateway.
	return router.Unmap()
}

func (linuxHost) RestrictARP(l link) error { return layer2.RestrictARP(l.netInterface()) }

func (h linuxHost) OpenResponder(l link, claimed func(layer2.Claim)) (responder, error) {
	r, err := layer2.Listen(l.netInterface(), l.address.Addr(), h.log, claimed)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (h linuxHost) StartSpeaker(global bgp.Global) (speaker, error) {
	s, err := bgp.Start(global, h.log.With("part", "bgp"))
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (linuxHost) NewRing(l link) ring { return relay.New(l.prefix(), l.index, l.name) }

func (linuxHost) DeleteRelayTablesExcept(keep ...netip.Prefix) error { return relay.Prune(keep...) }

// OpenSocket opens the UDP socket for the heartbeats between the proxies of a pool. It calls receive for each
// packet from another goroutine. The buffer is reused, so receive must not keep the packet.
func (linuxHost) OpenSocket(port int, receive func(packet []byte)) (socket, error) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: port})
	if err != nil {
		return nil, err
	}

	go func() {
		buf := make([]byte, membership.MaxPacketSize)
		for {
			n, err := conn.Read(buf)
			if errors.Is(err, net.ErrClosed) {
				return
			}
			receive(buf[:n])
		}
	}()
	return udpSocket{conn}, nil
}

type udpSocket struct{ conn *net.UDPConn }

func (s udpSocket) Port() int { return s.conn.LocalAddr().(*net.UDPAddr).Port }

func (s udpSocket) Send(packet []byte, to netip.AddrPort, timeout time.Duration) {
	s.conn.SetWriteDeadline(time.Now().Add(timeout))
	s.conn.WriteToUDPAddrPort(packet, to)
}

func (s udpSocket) Close() { s.conn.Close() }

func (linuxHost) Handshakes(l link, mac string, to netip.AddrPort) (answered int, err error) {
	via, err := net.ParseMAC(mac)
	if err != nil {
		return 0, err
	}
	return handshake.Count(handshake.Path{Interface: l.index, Via: via, From: l.address.Addr(), To: to}, monitor.PathAttempts)
}

func (linuxHost) SendDatagram(l link, mac string, to netip.AddrPort) error {
	via, err := net.ParseMAC(mac)
	if err != nil {
		return err
	}
	return handshake.SendDatagram(handshake.Path{Interface: l.index, Via: via, From: l.address.Addr(), To: to})
}
