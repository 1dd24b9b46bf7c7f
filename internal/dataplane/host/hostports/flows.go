package hostports

import (
	"errors"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// staleFlows maps public UDP sockets to the port that must receive their datagrams.
type staleFlows map[netip.AddrPort]uint16

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (ports staleFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	address, _ := netip.AddrFromSlice(flow.Forward.DstIP)
	port, changed := ports[netip.AddrPortFrom(address.Unmap(), flow.Forward.DstPort)]
	return changed && flow.Forward.Protocol == unix.IPPROTO_UDP && flow.Reverse.SrcPort != port
}

// deleteStaleFlows makes UDP clients follow a changed redirect. A flow would otherwise keep its port for
// as long as its client sends, even after that port has passed to another load balancer.
func deleteStaleFlows(ports staleFlows) error {
	families := map[netlink.InetFamily]bool{}
	for public := range ports {
		if public.Addr().Is4() {
			families[unix.AF_INET] = true
		} else {
			families[unix.AF_INET6] = true
		}
	}

	var errs []error
	for family := range families {
		_, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, ports)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
