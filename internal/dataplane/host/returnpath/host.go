package returnpath

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/netfilter/nl"
)

const macLength = 6

// nic is an Ethernet interface with a subnet.
type nic struct {
	index int
	name  string
	// virtual is true for the kinds of interface that container networks create.
	virtual    bool
	hasDefault bool
	subnets    []netip.Prefix
	// routes holds the best route through the interface for each destination, from any table.
	routes map[netip.Prefix]netlink.Route
}

// facesClients reports whether clients may arrive through n, so that it needs a return path. A virtual interface,
// such as a bridge, qualifies only if it has a default route or a load balancer address in its subnets. Others only
// connect containers.
func (n *nic) facesClients(addresses addressCounts) bool {
	if !n.virtual || n.hasDefault {
		return true
	}
	for a := range addresses {
		if slices.ContainsFunc(n.subnets, func(p netip.Prefix) bool { return p.Contains(a) }) {
			return true
		}
	}
	return false
}

// addRoute records a route through n, for copying to the NIC's routing table. The first route to a destination wins,
// so the caller adds the preferred ones first.
func (n *nic) addRoute(r netlink.Route) {
	to := destinationOf(r)
	if _, known := n.routes[to]; known || to.Addr().IsLinkLocalUnicast() || to.Addr().IsMulticast() {
		return
	}

	n.routes[to] = r
	switch {
	case to.Bits() == 0:
		n.hasDefault = true
	case r.Gw == nil && r.Via == nil && !to.IsSingleIP():
		n.subnets = append(n.subnets, to)
	}
}

func destinationOf(r netlink.Route) netip.Prefix {
	a, _ := netip.AddrFromSlice(r.Dst.IP)
	bits, _ := r.Dst.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// listRoutes returns the unicast routes of the paths' tables, and those of all other tables.
func (f family) listRoutes() (own, others []netlink.Route, err error) {
	allTables := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	err = netlink.RouteListFilteredIter(int(f.Family), allTables, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		switch {
		case r.Type != unix.RTN_UNICAST || r.Dst == nil || r.Encap != nil:
		case r.Table >= firstTable && r.Table < firstTable+maxPaths:
			own = append(own, r)
		default:
			others = append(others, r)
		}
		return true
	})
	if err != nil {
		return nil, nil, fmt.Errorf("listing routes: %w", err)
	}
	return own, others, nil
}

// compareRoutes prefers the main table, and then lower metrics.
func compareRoutes(a, b netlink.Route) int {
	rank := func(r netlink.Route) int {
		if r.Table == unix.RT_TABLE_MAIN {
			return 0
		}
		return r.Table
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Priority, b.Priority))
}

// listNICs returns the Ethernet interfaces that have a subnet or a default route, each with its routes, in the order
// of their indexes. They are the candidates for return paths.
func (f family) listNICs() ([]*nic, error) {
	_, routes, err := f.listRoutes()
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(routes, compareRoutes)

	byIndex := map[int]*nic{}
	for _, r := range routes {
		hops := r.MultiPath
		if len(hops) == 0 {
			hops = []*netlink.NexthopInfo{{LinkIndex: r.LinkIndex, Gw: r.Gw, Via: r.Via}}
		}
		for _, h := range hops {
			if byIndex[h.LinkIndex] == nil {
				byIndex[h.LinkIndex] = &nic{index: h.LinkIndex, routes: map[netip.Prefix]netlink.Route{}}
			}
			byIndex[h.LinkIndex].addRoute(netlink.Route{Dst: r.Dst, LinkIndex: h.LinkIndex, Gw: h.Gw, Via: h.Via, MTU: r.MTU})
		}
	}

	var nics []*nic
	for _, index := range slices.Sorted(maps.Keys(byIndex)) {
		n := byIndex[index]
		if index == 0 || len(n.subnets) == 0 && !n.hasDefault {
			continue
		}
		link, err := netlink.LinkByIndex(index)
		if err != nil {
			return nil, fmt.Errorf("reading interface %d: %w", index, err)
		}

		attrs := link.Attrs()
		inVRF := attrs.MasterIndex != 0
		if len(attrs.HardwareAddr) != macLength || attrs.RawFlags&(unix.IFF_NOARP|unix.IFF_LOOPBACK) != 0 || inVRF {
			continue
		}
		n.name = attrs.Name
		n.virtual = slices.Contains([]string{"bridge", "openvswitch", "vxlan", "geneve"}, link.Type())
		nics = append(nics, n)
	}
	return nics, nil
}

// filterIgnoresMarks reports whether rp_filter is enabled on an interface, and src_valid_mark is not.
func filterIgnoresMarks(name string) bool {
	enabled := func(setting string) bool {
		return slices.ContainsFunc([]string{"all", name}, func(device string) bool {
			value, err := os.ReadFile(filepath.Join("/proc/sys/net/ipv4/conf", device, setting))
			return err == nil && strings.TrimSpace(string(value)) != "0"
		})
	}
	return enabled("rp_filter") && !enabled("src_valid_mark")
}

// setSourceValidMark ignores an interface that no longer exists.
func setSourceValidMark(index int, value uint32) error {
	const sourceValidMark = 24 // IPV4_DEVCONF_SRC_VMARK
	err := nl.ConfigureIPv4(index, map[uint16]uint32{sourceValidMark: value})
	if err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("setting src_valid_mark of interface %d: %w", index, err)
	}
	return nil
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
