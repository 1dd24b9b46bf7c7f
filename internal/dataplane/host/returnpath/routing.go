package returnpath

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

const (
	maxPaths = 32
	// A path's ID is added to firstTable.
	firstTable = 79800
	// oneNIC is set in the mark if the target is behind the same interface as the client.
	oneNIC = 1
	// rulePriority and the next priority come just before the main table.
	rulePriority = 32700
)

// family describes IPv4 or IPv6.
type family struct {
	nft.IP
	// placeholders has a gateway address for each path.
	placeholders netip.Prefix
}

func families() []family {
	return []family{
		{IP: nft.IPv4(), placeholders: netip.MustParsePrefix("169.254.79.128/27")},
		{IP: nft.IPv6(), placeholders: netip.MustParsePrefix("fe80::1bfa:0/123")},
	}
}

func (f family) addressBits() int { return f.placeholders.Addr().BitLen() }

func (f family) placeholder(p path) net.IP {
	a := f.placeholders.Addr().AsSlice()
	a[len(a)-1] += byte(p.id)
	return a
}

// entrance is where connections arrive.
type entrance struct {
	index int
	// router is the Ethernet address of a learned router. It is zero for all other senders on the interface.
	router [macLength]byte
}

func (e entrance) isLearned() bool { return e.router != [macLength]byte{} }

// path is the way back for the connections of one entrance.
type path struct {
	entrance
	id  int
	nic *nic
	// hasRival is true for a learned router if its NIC has another one.
	hasRival bool
}

func (p path) mark() uint32 { return uint32(netfilter.FirstReturnMark + 2*p.id) }

func (p path) label() int { return netfilter.FirstReturnLabel + p.id }

// syncRouting makes the neighbor entries, routes and routing rules match paths.
func (f family) syncRouting(paths []path) error {
	return errors.Join(f.syncNeighbors(paths), f.syncRoutes(paths), f.syncRules(paths))
}

// syncNeighbors gives each learned router a permanent neighbor entry, and deletes the obsolete ones. Only the
// router's Ethernet address is known, so the entry maps a placeholder IP address to it, which routes use as their
// gateway.
func (f family) syncNeighbors(paths []path) error {
	have, err := netlink.NeighList(0, int(f.Family))
	if err != nil {
		return fmt.Errorf("listing neighbors: %w", err)
	}
	have = slices.DeleteFunc(have, func(n netlink.Neigh) bool {
		a, _ := netip.AddrFromSlice(n.IP)
		return n.State != netlink.NUD_PERMANENT || !f.placeholders.Contains(a.Unmap())
	})

	var want []netlink.Neigh
	for _, p := range paths {
		if p.isLearned() {
			want = append(want, netlink.Neigh{
				LinkIndex:    p.index,
				IP:           f.placeholder(p),
				HardwareAddr: p.router[:],
				State:        netlink.NUD_PERMANENT,
			})
		}
	}
	describe := func(n netlink.Neigh) string {
		return fmt.Sprintf("neighbor %s lladdr %s dev %d", n.IP, n.HardwareAddr, n.LinkIndex)
	}
	return reconcile(have, want, describe, netlink.NeighSet, netlink.NeighDel)
}

// syncRoutes fills each path's routing table with copies of the host's routes through its NIC. For a learned router
// on a NIC without a default route, it adds a default route through that router.
func (f family) syncRoutes(paths []path) error {
	have, _, err := f.listRoutes()
	if err != nil {
		return err
	}

	var want []netlink.Route
	for _, p := range paths {
		routes := slices.Collect(maps.Values(p.nic.routes))
		if p.isLearned() && !p.nic.hasDefault {
			everything := netip.PrefixFrom(f.placeholders.Addr(), 0).Masked()
			routes = append(routes, netlink.Route{Dst: ipNet(everything), LinkIndex: p.index, Gw: f.placeholder(p)})
		}
		for _, r := range routes {
			r.Table = firstTable + p.id
			r.Protocol = unix.RTPROT_KERNEL // systemd-networkd deletes the foreign routes and rules of other protocols.
			if r.Gw != nil {
				r.SetFlag(netlink.FLAG_ONLINK)
			}
			want = append(want, r)
		}
	}
	describe := func(r netlink.Route) string {
		return fmt.Sprintf("route %s via %v %v dev %d mtu %d table %d", destinationOf(r), r.Gw, r.Via, r.LinkIndex, r.MTU, r.Table)
	}
	remove := func(r *netlink.Route) error { return netlink.RouteDel(&netlink.Route{Dst: r.Dst, Table: r.Table}) }
	return reconcile(have, want, describe, netlink.RouteReplace, remove)
}

// syncRules installs the two policy routing rules of each path, and deletes those of former paths. Marked requests
// from the NIC use the main table to reach the target, and other marked packets use the path's table.
func (f family) syncRules(paths []path) error {
	have, err := netlink.RuleList(int(f.Family))
	if err != nil {
		return fmt.Errorf("listing routing rules: %w", err)
	}
	have = slices.DeleteFunc(have, func(r netlink.Rule) bool {
		ownPriority := r.Priority == rulePriority || r.Priority == rulePriority+1
		return !ownPriority || r.Mark < netfilter.FirstReturnMark || r.Mark > netfilter.ReturnMarkBits
	})

	var want []netlink.Rule
	for _, p := range paths {
		toTarget := f.newRule(rulePriority, p.mark(), netfilter.ReturnMarkMask, unix.RT_TABLE_MAIN)
		toTarget.IifName = p.nic.name
		toClient := f.newRule(rulePriority+1, p.mark(), netfilter.ReturnMarkMask&^oneNIC, firstTable+p.id)
		want = append(want, toTarget, toClient)
	}
	describe := func(r netlink.Rule) string {
		return fmt.Sprintf("rule fwmark %#x iif %q lookup %d", r.Mark, r.IifName, r.Table)
	}
	return reconcile(have, want, describe, netlink.RuleAdd, netlink.RuleDel)
}

func (f family) newRule(priority int, mark, mask uint32, table int) netlink.Rule {
	r := netlink.NewRule()
	r.Family = int(f.Family)
	r.Priority = priority
	r.Mark, r.Mask = mark, &mask
	r.Table = table
	r.Protocol = unix.RTPROT_KERNEL
	return *r
}

// reconcile removes and adds the kernel's routes, routing rules or neighbor entries to turn have into want.
// Objects with the same description are equal, and stay untouched, so that a periodic sync does not disturb
// traffic. It continues after an error, and returns all errors.
func reconcile[T any](have, want []T, describe func(T) string, add, remove func(*T) error) error {
	missing := map[string]bool{}
	for _, o := range want {
		missing[describe(o)] = true
	}

	var errs []error
	for _, o := range have {
		if missing[describe(o)] {
			delete(missing, describe(o))
		} else if err := remove(&o); err != nil {
			errs = append(errs, fmt.Errorf("deleting %s: %w", describe(o), err))
		}
	}
	for _, o := range want {
		if !missing[describe(o)] {
			continue
		}
		if err := add(&o); err != nil {
			errs = append(errs, fmt.Errorf("adding %s: %w", describe(o), err))
		}
	}
	return errors.Join(errs...)
}
