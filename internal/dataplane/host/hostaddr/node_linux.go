package hostaddr

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// maxNodeIPs limits the addresses of each IP family, because each multiplies the rules for node ports.
const maxNodeIPs = 8

// NodeIPs returns the addresses at which an external load balancer may reach this host, oldest interface
// first. It skips interfaces that are down, such as the one with the Service addresses of IPVS.
func NodeIPs() ([]netip.Addr, error) {
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, fmt.Errorf("listing network interfaces: %w", err)
	}
	usable := map[int]bool{}
	for _, i := range interfaces {
		usable[i.Index] = i.Flags&(net.FlagUp|net.FlagLoopback) == net.FlagUp && i.Name != ciliumInterface
	}

	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("listing addresses: %w", err)
	}
	slices.SortStableFunc(addresses, func(a, b netlink.Addr) int { return a.LinkIndex - b.LinkIndex })

	var out []netip.Addr
	perFamily := map[int]int{}
	for _, a := range addresses {
		ip, _ := netip.AddrFromSlice(a.IP)
		ip = ip.Unmap()
		isTemporary := ip.Is6() && a.Flags&unix.IFA_F_TEMPORARY != 0
		if !usable[a.LinkIndex] || !ip.IsGlobalUnicast() || isTemporary {
			continue
		}
		if perFamily[ip.BitLen()] < maxNodeIPs && !slices.Contains(out, ip) {
			perFamily[ip.BitLen()]++
			out = append(out, ip)
		}
	}
	return out, nil
}
