package server

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/tunnel"
)

func hostPrefix(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

func prefixOf(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	address, _ := netip.AddrFromSlice(n.IP)
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(address.Unmap(), bits)
}

// findLink returns nil if the interface does not exist.
func findLink(name string) (netlink.Link, error) {
	link, err := netlink.LinkByName(name)
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading interface %s: %w", name, err)
	}
	return link, nil
}

// deleteLink deletes an interface if it has one of the given types.
func deleteLink(name string, types ...string) error {
	link, err := findLink(name)
	if link == nil || !slices.Contains(types, link.Type()) {
		return err
	}
	if err := netlink.LinkDel(link); err != nil {
		return fmt.Errorf("deleting interface %s: %w", name, err)
	}
	return nil
}

// checkRange fails if the host uses a part of the alias range. The rules would cut that network off.
func checkRange(own netlink.Link, aliases netip.Prefix) error {
	var conflict error
	allTables := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	err := netlink.RouteListFilteredIter(netlink.FAMILY_V4, allTables, netlink.RT_FILTER_TABLE, func(route netlink.Route) bool {
		to := prefixOf(route.Dst)
		if !to.Overlaps(aliases) || route.Dst.IP.Equal(net.IPv4bcast) {
			return true
		}
		if own != nil && route.LinkIndex == own.Attrs().Index {
			// The range is already in use. A later conflict must not keep the rules from being repaired.
			if to == aliases {
				conflict = nil
			}
			return to != aliases
		}
		isSubnet := route.Protocol == unix.RTPROT_KERNEL && to.Bits() > 0 // The default routes for replies have that protocol too.
		if to.Bits() >= aliases.Bits() || isSubnet {
			conflict = fmt.Errorf("the alias range %s overlaps the host's route to %s; "+
				"remove the route, or change the manager's --tunnel-alias-range", aliases, to)
		}
		return true
	})
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("listing routes: %w", err)
	}
	return conflict
}

// localAddress returns the source address of the host's own sockets. It never enters a tunnel, because NAT
// replaces it with the proxy's address on a lane; filter.go gives the reason. It may therefore equal the address
// of another proxy. It changes with the proxy's own, so that the pings do not keep an outdated translation.
func localAddress(config tunnel.ServerConfig) netip.Addr {
	return tunneladdr.Alias(tunneladdr.BlockOf(config.Address), tunneladdr.IndexOf(config.Address)^1)
}

// sources returns localAddress in the forms that the interface supports, IPv4 first.
func sources(name string, config tunnel.ServerConfig) []netip.Addr {
	address := localAddress(config)
	disabled, err := os.ReadFile("/proc/sys/net/ipv6/conf/" + name + "/disable_ipv6")
	if err != nil || strings.TrimSpace(string(disabled)) != "0" {
		return []netip.Addr{address}
	}
	return []netip.Addr{address, tunneladdr.IPv6(address)}
}

// configureLink prepares the WireGuard interface for traffic: it sets the ingress filter, MTU, local addresses and
// routes to the alias range, and removes outdated addresses and routes. It is idempotent. The proxy's addresses on
// the two lanes are not assigned to the interface; they exist only as NAT translations.
func configureLink(link netlink.Link, config tunnel.ServerConfig) error {
	if err := attachFilter(link, config.Address); err != nil {
		return err
	}

	// The reverse path filter must be loose, because replies can have the mark of a return path.
	const rpFilter, loose, queueLength = 8, 2, 4096
	index := link.Attrs().Index
	err := errors.Join(
		netlink.LinkSetMTU(link, tunnel.MTU),
		netlink.LinkSetTxQLen(link, queueLength),
		nl.ConfigureIPv4(index, map[uint16]uint32{rpFilter: loose}),
		netlink.LinkSetUp(link),
	)
	if err != nil {
		return err
	}

	ranges, own := tunneladdr.BothForms(config.AliasRange), sources(link.Attrs().Name, config)
	for i, source := range own {
		// The scope in IPv4, and deprecation in IPv6, keep the host from using the address elsewhere.
		address := &netlink.Addr{IPNet: tunnel.IPNet(hostPrefix(source)), Scope: unix.RT_SCOPE_LINK}
		if source.Is6() {
			address.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
			address.ValidLft = math.MaxInt32
		}
		if err := netlink.AddrReplace(link, address); err != nil { //nolint:forbidigo // The table admits only replies.
			return fmt.Errorf("adding address %s: %w", source, err)
		}
		route := &netlink.Route{LinkIndex: index, Dst: tunnel.IPNet(ranges[i]), Src: source.AsSlice(), Scope: netlink.SCOPE_LINK}
		if err := netlink.RouteReplace(route); err != nil {
			return fmt.Errorf("adding the route to %s: %w", ranges[i], err)
		}
	}

	// What an interrupted dump misses is harmless, because the table drops its packets.
	var errs []error
	routes, _ := netlink.RouteList(link, netlink.FAMILY_ALL)
	for _, route := range routes {
		if route.Protocol == unix.RTPROT_BOOT && !slices.Contains(ranges, prefixOf(route.Dst)) {
			errs = append(errs, netlink.RouteDel(&route))
		}
	}
	addresses, _ := netlink.AddrList(link, netlink.FAMILY_ALL)
	for _, address := range addresses {
		if !slices.Contains(own, prefixOf(address.IPNet).Addr()) {
			errs = append(errs, netlink.AddrDel(link, &address))
		}
	}
	return errors.Join(errs...)
}

// checkRoutes fails unless the kernel routes aliases to the tunnel's interface, with the expected source
// address. It detects routes that another program has deleted, and policy routing rules that take precedence.
func checkRoutes(link netlink.Link, config tunnel.ServerConfig) error {
	for _, source := range sources(link.Attrs().Name, config) {
		routes, err := netlink.RouteGet(tunneladdr.OnLane(source, 1).AsSlice())
		if err != nil || len(routes) == 0 || routes[0].LinkIndex != link.Attrs().Index || !routes[0].Src.Equal(source.AsSlice()) {
			return fmt.Errorf("the host does not route the alias range %s to %s; check `ip rule`", config.AliasRange, link.Attrs().Name)
		}
	}
	return nil
}
