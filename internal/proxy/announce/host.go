package announce

import (
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/mdlayher/netlink"
	rtnetlink "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const loopbackIndex = 1

// link is a subnet of one of the host's Ethernet interfaces.
type link struct {
	// address is the host's address in the subnet.
	address   netip.Prefix
	index     int
	name, mac string
	// up is true if the interface has a carrier.
	up bool
}

func (l link) netInterface() *net.Interface {
	mac, _ := net.ParseMAC(l.mac) // listLinks formatted it.
	return &net.Interface{Index: l.index, Name: l.name, HardwareAddr: mac}
}

// listLinks returns the host's subnets, each with its first stable address.
func listLinks() ([]link, error) {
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

// watchLinks sets changed whenever an interface other than lo or one of its addresses changes.
func watchLinks(changed *atomic.Bool) (stop func(), err error) {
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

// containing returns the link with the smallest subnet that contains a, or nil.
func containing(links []link, a netip.Addr) (best *link) {
	for i, l := range links {
		if l.address.Contains(a) && (best == nil || l.address.Bits() > best.address.Bits()) {
			best = &links[i]
		}
	}
	return best
}

// firstOn returns the first link in an IP family on the named interfaces, in their order, or nil.
func firstOn(links []link, is4 bool, interfaces ...string) *link {
	for _, name := range interfaces {
		if i := slices.IndexFunc(links, func(l link) bool { return l.name == name && l.address.Addr().Is4() == is4 }); i >= 0 {
			return &links[i]
		}
	}
	return nil
}
