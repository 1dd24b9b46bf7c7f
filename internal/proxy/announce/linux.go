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

	"fairlead.dev/fairlead/internal/proxy/announce/bgp"
	"fairlead.dev/fairlead/internal/proxy/announce/layer2"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/proxy/announce/relay"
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

// Links returns the host's subnets, each with its first stable address.
func (linuxHost) Links() ([]link, error) {
	addresses, err := rtnetlink.AddrList(nil, rtnetlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("listing the host's addresses: %w", err)
	}
	var out []link
	for _, a := range addresses {
		ip, _ := netip.AddrFromSlice(a.IP)
		bits, _ := a.Mask.Size()
		p := netip.PrefixFrom(ip.Unmap(), bits)
		// For IPv4, the flag IFA_F_TEMPORARY marks secondary addresses.
		if a.LinkIndex == loopbackIndex || !ip.IsGlobalUnicast() || p.IsSingleIP() || a.Flags&(unix.IFA_F_TEMPORARY|unix.IFA_F_TENTATIVE) != 0 {
			continue
		}
		device, err := rtnetlink.LinkByIndex(a.LinkIndex)
		if err != nil {
			return nil, fmt.Errorf("reading the interface of %s: %w", p, err)
		}
		d := device.Attrs()
		if len(d.HardwareAddr) == 6 && d.RawFlags&unix.IFF_NOARP == 0 {
			out = append(out, link{p, d.Index, d.Name, d.HardwareAddr.String(), d.RawFlags&unix.IFF_LOWER_UP != 0})
		}
	}
	return out, nil
}

// WatchLinks sets changed whenever an interface other than lo or one of its addresses changes.
func (linuxHost) WatchLinks(changed *atomic.Bool) (stop func(), err error) {
	c, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR})
	if err != nil {
		return nil, fmt.Errorf("watching the host's interfaces: %w", err)
	}
	var stopped atomic.Bool
	go func() {
		for !stopped.Load() {
			messages, err := c.Receive() // An error means that events were lost.
			if err != nil || slices.ContainsFunc(messages, func(m netlink.Message) bool {
				return len(m.Data) < 8 || binary.NativeEndian.Uint32(m.Data[4:]) != loopbackIndex
			}) {
				changed.Store(true)
			}
		}
	}()
	return func() {
		stopped.Store(true)
		c.Close()
	}, nil
}

func (linuxHost) RestrictARP(l link) error { return layer2.RestrictARP(l.netInterface()) }

func (h linuxHost) OpenResponder(l link, claimed func(netip.Addr, net.HardwareAddr)) (responder, error) {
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

func (linuxHost) NewRing(l link) ring { return relay.New(l.address.Masked(), l.index) }

func (linuxHost) PruneRings(keep ...netip.Prefix) error { return relay.Prune(keep...) }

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
