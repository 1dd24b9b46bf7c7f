package server

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"fairlead.dev/fairlead/internal/model/tunneladdr"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
)

// repliesPerSecond limits each connector, because all share the socket for pings.
const repliesPerSecond = 30

// laneBit is set in the addresses on lane 1.
const laneBit = 0x8000

type family struct {
	nft.IP
	form            func(netip.Addr) netip.Addr
	portUnreachable []byte
	// secondLane has the blocks whose new connections use lane 1.
	secondLane *nft.Set
	// sameBlock pairs each block with itself, because a rule cannot compare two fields.
	sameBlock *nft.Set
	staleSYNs *nft.Set
}

// newFamily returns the sets and constants that the tunnel's nftables table needs for one IP family. form
// converts an alias to that family, and portUnreachable is the type and code of that ICMP error.
func newFamily(ip nft.IP, form func(netip.Addr) netip.Addr, portUnreachable ...byte) family {
	return family{
		IP:              ip,
		form:            form,
		portUnreachable: portUnreachable,
		secondLane:      ip.AddressSet("second_lane" + ip.Suffix),
		staleSYNs:       newStaleSYNs(ip),
		sameBlock: &nft.Set{
			Name:    "same_block" + ip.Suffix,
			KeyType: nft.Concat(ip.AddressType, ip.AddressType),
			KeyLen:  2 * ip.AddressLen,
		},
	}
}

// mask returns an address that consists of fill, except for its last 16 bits.
func (f family) mask(fill byte, last uint16) []byte {
	return append(bytes.Repeat([]byte{fill}, int(f.AddressLen)-2), nft.Network16(last)...)
}

func (f family) blockOf(address nft.Field) nft.Field { return address.Masked(f.mask(0xff, 0)...) }

func (f family) isPortUnreachable() nft.Rule {
	return nft.Join(f.Match(), nft.IsProtocol(f.ICMP), nft.TransportHeader(0, 2).Is(f.portUnreachable...),
		nft.HasState(nft.StateRelated), nft.IsReply())
}

// isForeign matches the connections whose destination no load balancer has chosen. That includes those that a
// load balancer has passed to a node port, because the Service behind it can have any alias as its endpoint.
func isForeign() nft.Rule {
	mark := nft.ConntrackMark().Masked(nft.Host32(netfilter.ConntrackMarkMask | netfilter.ConntrackMarkDelegated)...)
	return mark.IsNot(nft.Host32(netfilter.ConntrackMarkMain)...)
}

// onlyGroups returns a chain that drops a packet unless it is from a local process in one of the groups. The kubelet,
// the container runtime and the kernel connect to any address that the author of a Pod names in a probe, an image or
// a volume. The kernel's sockets can lack a group, and then match no comparison, not even one for inequality.
func onlyGroups(groups []uint32) nft.Chain {
	chain := nft.Chain{Name: "only_groups"}
	for _, group := range groups {
		chain.Add(nft.SocketGroup().Is(nft.Host32(group)...), nft.Return())
	}
	chain.Add(nft.CountInRule(), nft.Drop())
	return chain
}

func interfaceName(name string) []byte {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return padded
}

func within(address nft.Field, p netip.Prefix) nft.Rule {
	return address.Masked(net.CIDRMask(p.Bits(), p.Addr().BitLen())...).Is(p.Addr().AsSlice()...)
}

// rules is the nftables table.
type rules struct {
	conn     nft.Conn
	table    nft.Table
	families []family
	guard    guard
	// groups holds the GIDs of the local processes that may connect to aliases.
	groups []uint32

	// verifier is nil unless the table is intact, and was written for address and aliases.
	verifier *nft.Verifier
	address  netip.Addr
	aliases  netip.Prefix
	// lanes has the selected lane of each block in the table.
	lanes map[netip.Prefix]int
}

func newRules(name string, groups []uint32) *rules {
	return &rules{
		groups:   groups,
		table:    nft.Table{Family: unix.NFPROTO_INET, Name: name},
		families: []family{newFamily(nft.IPv4(), tunneladdr.IPv4, 3, 3), newFamily(nft.IPv6(), tunneladdr.IPv6, 1, 4)},
	}
}

// chains returns the rules of the tunnel's table, which have two jobs. They isolate: a tenant can send only replies,
// and only load balancers and permitted local processes can send to aliases. They also keep each connection on one
// connector: source NAT gives it the proxy's address on the selected lane, and that address sets the lane bit in the
// destination of every packet. The rules refer to the device by name, so they can be written before it exists.
func (r *rules) chains(config tunnel.ServerConfig, rates *nft.Set) []nft.Chain {
	const loopbackIndex = 1
	name := interfaceName(r.table.Name)
	entering, leaving := nft.InputName().Is(name...), nft.OutputName().Is(name...)
	drop := nft.Join(nft.CountInRule(), nft.Drop())

	arrive := nft.FilterChain("arrive", unix.NF_INET_PRE_ROUTING, netfilter.PriorityTunnelArrive)
	arrive.Add(entering, nft.Goto("remove_lane"))
	arrive.Add(nft.InputInterface().Is(nft.Host32(loopbackIndex)...), nft.Accept())
	removeLane := nft.Chain{Name: "remove_lane"}

	replies := nft.FilterChain("only_replies", unix.NF_INET_PRE_ROUTING, netfilter.PriorityTunnelReplies)
	replies.Add(nft.InputName().IsNot(name...), nft.Accept())
	v4 := r.families[0]
	// A source route among its options could take a reply into the host's networks.
	const lengthMask, withoutOptions = 0x0f, 5
	replies.Add(v4.Match(), nft.NetworkHeader(0, 1).Masked(lengthMask).IsNot(withoutOptions), drop)
	isPing := func(address nft.Field) nft.Rule {
		return nft.Join(v4.Match(), address.HasNone(v4.mask(0, laneBit-ping.Slots)...))
	}
	isReply := nft.Join(nft.HasState(nft.StateEstablished), nft.IsReply())
	replies.Add(isPing(v4.Source()), isReply, rates.WithinRate(v4.Source(), repliesPerSecond), nft.Accept())
	replies.Add(isPing(v4.Source()), drop)
	replies.Add(isReply, nft.Accept())

	// Otherwise a client would lose its first large datagram, or all of them if it gets no ICMP.
	fragment := nft.FilterChain("allow_fragments", unix.NF_INET_PRE_ROUTING, netfilter.PriorityTunnelFragment)
	fragment.Add(v4.Match(), within(v4.Destination(), config.AliasRange), nft.ClearDontFragment())

	// Neighbors and Pods must not route into the tunnel, and no Service of the hub must lead there.
	forward := nft.FilterChain("only_load_balancers", unix.NF_INET_FORWARD, netfilter.PriorityTunnelForward)
	forward.Add(leaving, isForeign(), drop)

	// Conntrack remembers the source address, and with it the connection's lane.
	choose := nft.NATChain("choose_lane", unix.NF_INET_POST_ROUTING, netfilter.PriorityTunnelSNAT)
	choose.Add(nft.OutputName().IsNot(name...), nft.Accept())
	choose.Add(nft.HasStatus(nft.StatusDNAT), isForeign(), drop)
	groups := onlyGroups(r.groups)
	choose.Add(isForeign(), nft.Jump(groups.Name))
	choose.Add(isPing(v4.Destination()), v4.SNAT(nft.Constant(config.Address.AsSlice()...)))

	// WireGuard selects a peer by destination. Conntrack never sees the lane there.
	leave := nft.FilterChain("leave", unix.NF_INET_POST_ROUTING, netfilter.PriorityTunnelLeave)
	leave.Add(leaving, nft.Goto("add_lane"))
	leave.Add(nft.OutputInterface().Is(nft.Host32(loopbackIndex)...), nft.Accept())
	addLane := nft.Chain{Name: "add_lane"}

	for i, f := range r.families {
		aliases := tunneladdr.BothForms(config.AliasRange)[i]
		first, second := f.form(config.Address).AsSlice(), f.form(tunneladdr.OnLane(config.Address, 1)).AsSlice()
		withoutLane := f.mask(0xff, laneBit-1)

		arrive.Add(f.Match(), within(f.Destination(), aliases), notBroadcast(f), drop)
		removeLane.Add(f.Match(), f.Destination().Is(first...), nft.Accept())
		removeLane.Add(f.Match(), f.Destination().Is(second...), f.SetSource(f.Source().Masked(withoutLane...)), nft.Accept())

		// An ICMP error must not refer to another tenant's connection.
		replies.Add(f.isPortUnreachable(), nft.Key(f.blockOf(f.Source()), f.blockOf(f.ReplySource())).In(f.sameBlock), nft.Accept())

		choose.Add(f.Match(), f.blockOf(f.Destination()).In(f.secondLane), f.SNAT(nft.Constant(second...)))
		choose.Add(f.Match(), f.SNAT(nft.Constant(first...)))

		leave.Add(f.Match(), within(f.Destination(), aliases), notBroadcast(f), drop)
		addLane.Rules = append(addLane.Rules, f.recordStaleSYNs(first, second)...)
		addLane.Add(f.Match(), f.Source().Is(first...), nft.Accept())
		onSecondLane := f.Destination().Bitwise(withoutLane, f.mask(0, laneBit))
		addLane.Add(f.Match(), f.Source().Is(second...), f.SetDestination(onSecondLane), nft.Accept())
	}
	removeLane.Add(drop)
	replies.Add(drop)
	addLane.Add(drop)
	return []nft.Chain{arrive, removeLane, replies, fragment, forward, choose, groups, leave, addLane}
}

// notBroadcast spares 255.255.255.255, which is in the default range, and which DHCP needs.
func notBroadcast(f family) nft.Rule {
	if !f.Is4() {
		return nil
	}
	return f.Destination().IsNot(255, 255, 255, 255)
}

// readLanes returns the tenants' blocks for which the table in the kernel selects lane 1. A restarted proxy reads
// them to keep using the same connectors.
func (r *rules) readLanes() (map[netip.Prefix]int, error) {
	elements, err := r.conn.Elements(r.table, r.families[0].secondLane)
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return nil, fmt.Errorf("reading nftables table %s: %w", r.table, err)
	}
	lanes := map[netip.Prefix]int{}
	for _, e := range elements {
		address, _ := netip.AddrFromSlice(e.Key)
		lanes[tunneladdr.BlockOf(address)] = 1
	}
	return lanes, nil
}

// replace writes the tunnel's whole nftables table atomically, when it is missing, modified or outdated. lanes
// maps each tenant's block of aliases to the lane, and so the connector, that gets its new connections.
func (r *rules) replace(config tunnel.ServerConfig, lanes map[netip.Prefix]int) error {
	rates := nft.IPv4().AddressSet("ping_rates")
	rates.Timeout = time.Minute
	var sets []*nft.Set
	dynamicSets := []*nft.Set{rates}
	for _, f := range r.families {
		sets = append(sets, f.secondLane, f.sameBlock)
		dynamicSets = append(dynamicSets, f.staleSYNs)
	}
	chains := r.chains(config, rates)

	var b nl.Batch
	r.table.Replace(&b, slices.Concat(sets, dynamicSets), chains)
	for set, elements := range r.elements(lanes) {
		r.table.AddElements(&b, set, elements)
	}
	if err := r.conn.Commit(&b); err != nil {
		return fmt.Errorf("writing nftables table %s: %w", r.table, err)
	}
	r.address, r.aliases, r.lanes = config.Address, config.AliasRange, lanes
	r.verifier = nft.NewVerifier(&r.conn, r.table, sets, chains)
	return nil
}

// elements returns the contents of the tunnel table's sets. lanes maps each tenant's block of aliases to the
// connector that gets its new connections. secondLane lists the blocks that use connector 1, and sameBlock
// lets a rule check that an ICMP error refers to a connection of the tenant that sent it.
func (r *rules) elements(lanes map[netip.Prefix]int) map[*nft.Set][]nft.Element {
	elements := map[*nft.Set][]nft.Element{}
	for block, lane := range lanes {
		for _, f := range r.families {
			key := f.form(block.Addr()).AsSlice()
			elements[f.sameBlock] = append(elements[f.sameBlock], nft.Element{Key: slices.Concat(key, key)})
			if lane == 1 {
				elements[f.secondLane] = append(elements[f.secondLane], nft.Element{Key: key})
			}
		}
	}
	return elements
}

// update changes only the set elements of the tenants that were added or removed, or that have switched to the other
// connector. lanes has the selected lane of every block.
func (r *rules) update(lanes map[netip.Prefix]int) error {
	removed, added := difference(r.lanes, lanes), difference(lanes, r.lanes)
	if len(removed)+len(added) == 0 {
		return nil
	}
	var b nl.Batch
	for set, elements := range r.elements(removed) {
		r.table.DeleteElements(&b, set, elements)
	}
	for set, elements := range r.elements(added) {
		r.table.AddElements(&b, set, elements)
	}
	if err := r.conn.Commit(&b); err != nil {
		return fmt.Errorf("updating nftables table %s: %w", r.table, err)
	}
	r.lanes = lanes
	return nil
}

// difference returns the entries of a that b lacks, or has with another lane.
func difference(a, b map[netip.Prefix]int) map[netip.Prefix]int {
	only := map[netip.Prefix]int{}
	for block, lane := range a {
		if other, ok := b[block]; !ok || other != lane {
			only[block] = lane
		}
	}
	return only
}

// modified reports, once, that another program has changed the table.
func (r *rules) modified() bool {
	if r.verifier == nil {
		return false
	}
	err := r.verifier.Verify(func() map[*nft.Set][]nft.Element { return r.elements(r.lanes) })
	if errors.Is(err, nft.ErrModified) {
		r.verifier = nil
	}
	return r.verifier == nil
}

// ensure replaces the table unless it is intact and has the right addresses.
func (r *rules) ensure(config tunnel.ServerConfig, lanes map[netip.Prefix]int) error {
	if err := r.guard.ensure(r.table.Name, r.families); err != nil {
		return err
	}
	current := r.verifier != nil && r.address == config.Address && r.aliases == config.AliasRange
	if current && !r.modified() && r.update(lanes) == nil {
		return nil
	}
	return r.replace(config, lanes)
}

// close leaves the main table in place.
func (r *rules) close() {
	r.conn.Close()
	r.guard.close()
}

// remove deletes the tunnel's tables from the host. It succeeds if there are none, or if the proxy cannot use
// nftables.
func (r *rules) remove() error {
	defer r.close()
	r.verifier = nil
	exists, err := r.conn.Exists(r.table)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EPROTONOSUPPORT) {
		return nil // Such a proxy cannot have created the table.
	}
	if !exists {
		return err
	}
	return r.table.Purge(&r.conn)
}
