// Package relay keeps TCP connections open when an address moves between running hosts.
//
// The proxies on a subnet form a ring. A host passes a TCP segment that its conntrack table does not
// know to the next host. The host that has the connection processes the segment and answers the
// client directly. The TTL counts the hops, so a segment that matches no host's connection returns
// to the first host, whose data plane handles it. Each subnet has one nftables table:
//
//	chain prerouting {
//	    type filter hook prerouting
//	    ct state != { new, invalid } accept
//	    tcp flags & syn == 0 ip daddr @addresses goto pass
//	    meta l4proto icmp ct state invalid ip daddr @addresses goto pass
//	}
//	chain pass {
//	    ether saddr != @peers ip ttl set 255
//	    ip ttl > 255 - RING_SIZE counter dup to PEER_1 device INTERFACE drop
//	}
//
// On a kernel without dup, the iptables target TEE sends the same packets.
//
// The table stays in the kernel when the process exits, so a restart does not break the ring.
//
// Start reading at Ring.Sync.
package relay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/feature"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	tablePrefix = "fairlead_relay_"

	preroutingChain = "prerouting"
	passChain       = "pass"

	macLength = 6
)

// Hop is another host in the ring.
type Hop struct {
	Address netip.Addr
	MAC     string
}

// Settings describes the rules of a Ring.
type Settings struct {
	// Hops lists the other hosts, starting with the next one.
	Hops []Hop
	// ResetDelay is how long a missing host may take to rejoin the ring once it is reachable. It is 0 if
	// no host is missing. See resets.go.
	ResetDelay time.Duration
	// CountArrivals enables Ring.Arrivals.
	CountArrivals bool
}

func (s Settings) equal(other Settings) bool {
	return slices.Equal(s.Hops, other.Hops) && s.ResetDelay == other.ResetDelay && s.CountArrivals == other.CountArrivals
}

// Ring manages the table of one subnet. It is not safe for concurrent use. Its methods require
// CAP_NET_ADMIN.
type Ring struct {
	ifindex   int
	ifname    string
	ip        nft.IP
	table     nft.Table
	set       *nft.Set
	peers     *nft.Set
	addresses map[netip.Addr]bool
	// settings and installed describe the rules in the kernel. pending holds the addresses that were added
	// (true) or removed since the last Sync.
	settings  Settings
	installed bool
	pending   map[netip.Addr]bool
	conn      nft.Conn
	verifier  *nft.Verifier
	support   feature.Support
}

// New returns the Ring of a subnet on an interface. It changes nothing until Sync is called.
func New(subnet netip.Prefix, ifindex int, ifname string) *Ring {
	ip := nft.IPv4()
	if subnet.Addr().Is6() {
		ip = nft.IPv6()
	}
	return &Ring{
		ifindex:   ifindex,
		ifname:    ifname,
		ip:        ip,
		table:     nft.Table{Family: ip.Family, Name: tableName(subnet)},
		set:       ip.AddressSet("addresses"),
		peers:     &nft.Set{Name: "peers", KeyType: nft.TypeEthernet, KeyLen: macLength, Userdata: nft.KeyOrder(nft.NetworkOrder)},
		conn:      nft.Conn{NeedsLargeBatches: true},
		addresses: map[netip.Addr]bool{},
		pending:   map[netip.Addr]bool{},
	}
}

func tableName(subnet netip.Prefix) string {
	return tablePrefix + strings.NewReplacer(":", ".", "/", "_").Replace(subnet.String())
}

// Set starts or stops relaying for an address at the next Sync.
func (r *Ring) Set(a netip.Addr, relayed bool) {
	if r.addresses[a] == relayed {
		return
	}

	if relayed {
		r.addresses[a] = true
	} else {
		delete(r.addresses, a)
	}

	// A change that reverts a pending one leaves nothing to write.
	if _, undone := r.pending[a]; undone {
		delete(r.pending, a)
	} else {
		r.pending[a] = relayed
	}
}

// Sync updates the kernel in one transaction. If the kernel cannot relay, Sync applies only
// Settings.CountArrivals, and returns feature.ErrAbsent.
func (r *Ring) Sync(settings Settings) error {
	if r.support == feature.Unknown {
		support, err := feature.Test(&r.conn, feature.Relay)
		if err != nil {
			return err
		}
		r.support = support
	}
	if r.support != feature.Absent {
		return r.apply(settings)
	}

	if err := r.apply(Settings{CountArrivals: settings.CountArrivals}); err != nil {
		return err
	}
	return feature.ErrAbsent
}

// apply writes the pending addresses and any changed settings in one transaction. The first call, and the
// first after an error or Close, replaces the whole table.
func (r *Ring) apply(settings Settings) error {
	settingsChanged := !settings.equal(r.settings)
	if r.installed && !settingsChanged && len(r.pending) == 0 {
		return nil
	}

	var b nl.Batch
	if r.installed {
		r.updateAddresses(&b, r.pending)
	} else {
		r.replaceTable(&b)
		r.updateAddresses(&b, r.addresses)
	}
	var hopsErr error
	var chains []nft.Chain
	if !r.installed || settingsChanged {
		var pass nft.Chain
		pass, hopsErr = r.replaceHops(&b, settings.Hops)
		chains = append(r.replaceOptionalChains(&b, settings), pass, r.hookChain())
	}
	clear(r.pending)
	commitErr := r.conn.Commit(&b)

	if err := errors.Join(hopsErr, commitErr); err != nil {
		r.Close()
		return fmt.Errorf("installing nftables table %s: %w", r.table.Name, err)
	}
	if chains != nil {
		r.verifier = nft.NewVerifier(&r.conn, r.table, nil, chains)
	}
	r.settings = settings
	r.installed = true
	return nil
}

// updateAddresses adds the addresses that map to true to the set, and removes the others.
func (r *Ring) updateAddresses(b *nl.Batch, changes map[netip.Addr]bool) {
	var added, removed []nft.Element
	for a, relayed := range changes {
		element := nft.Element{Key: a.AsSlice()}
		if relayed {
			added = append(added, element)
		} else {
			removed = append(removed, element)
		}
	}

	r.table.EnsureElements(b, r.set, added)
	r.table.DeleteElements(b, r.set, removed)
}

// Verify makes the next Sync restore the table if another program has changed its rules.
func (r *Ring) Verify() {
	if r.installed && r.verifier.VerifyRules() != nil {
		r.Close()
	}
}

// Close releases the socket and leaves the table in the kernel. A later Sync replaces the table.
func (r *Ring) Close() {
	r.conn.Close()
	r.installed = false
}

// hookChain returns the chain that sends TCP segments and ICMP errors of unknown connections to passChain.
func (r *Ring) hookChain() nft.Chain {
	pass := nft.Join(r.ip.Destination().In(r.set), nft.Goto(passChain))
	hook := nft.FilterChain(preroutingChain, unix.NF_INET_PRE_ROUTING, netfilter.PriorityRelay)
	hook.Add(nft.LacksState(nft.StateNew|nft.StateInvalid), nft.Accept())
	hook.Add(nft.LacksTCPFlag(nft.SYN), pass)
	// Path MTU discovery needs the ICMP errors of relayed connections.
	hook.Add(nft.IsProtocol(r.ip.ICMP), nft.HasState(nft.StateInvalid), pass)
	return hook
}

func (r *Ring) replaceTable(b *nl.Batch) {
	sets := []*nft.Set{r.set, r.peers, r.resetSet(delayedSet), r.resetSet(beforeSet)}
	r.table.Replace(b, sets, []nft.Chain{{Name: passChain}, r.hookChain()})
}

// replaceOptionalChains installs two chains that are needed only at times, and otherwise deletes them so that
// they cost nothing. One delays TCP resets while a peer is missing from the relay ring. The other counts the
// traffic that still reaches a draining proxy.
func (r *Ring) replaceOptionalChains(b *nl.Batch, settings Settings) (installed []nft.Chain) {
	resets := nft.FilterChain(resetsChain, unix.NF_INET_POST_ROUTING, netfilter.PriorityRelayResets)
	if settings.ResetDelay > 0 {
		resets.Rules = r.resetRules(settings.ResetDelay)
	} else {
		r.table.FlushSet(b, r.resetSet(beforeSet))
	}

	arrivals := nft.FilterChain(arrivalsChain, unix.NF_INET_PRE_ROUTING, netfilter.PriorityRelay)
	if settings.CountArrivals {
		arrivals.Rules = r.arrivalRules()
	}

	for _, c := range []nft.Chain{resets, arrivals} {
		if len(c.Rules) > 0 {
			r.table.ReplaceChain(b, c)
			installed = append(installed, c)
		} else {
			r.table.AddChains(b, c) // Deleting a missing chain would fail the batch.
			r.table.DeleteChains(b, c)
		}
	}
	return installed
}

// replaceHops replaces the set of the peers' MAC addresses and the chain that passes packets to the next hop,
// and returns that chain. If a hop is invalid, the chain relays nothing.
func (r *Ring) replaceHops(b *nl.Batch, hops []Hop) (nft.Chain, error) {
	peers, err := peerElements(hops)
	r.table.FlushSet(b, r.peers)
	r.table.EnsureElements(b, r.peers, peers)

	pass := nft.Chain{Name: passChain}
	if len(peers) > 0 {
		pass.Add(nft.IsEthernet(), nft.EtherSource().NotIn(r.peers), r.enterRing())
		pass.Add(r.passToNextHop(hops))
	}
	r.table.ReplaceChain(b, pass)
	return pass, err
}

// peerElements returns the hops' MAC addresses as elements of an nftables set. The relay's rules use that set
// to tell a packet that another proxy has relayed from one that comes from a client.
func peerElements(hops []Hop) (elements []nft.Element, err error) {
	for _, h := range hops {
		mac, err := net.ParseMAC(h.MAC)
		if err != nil {
			return nil, err
		}
		if len(mac) != macLength {
			return nil, fmt.Errorf("%s is not an Ethernet address", mac)
		}
		elements = append(elements, nft.Element{Key: mac})
	}
	return elements, nil
}

// enterRing starts the count of hops.
func (r *Ring) enterRing() nft.Rule {
	if r.ip.Is4() {
		return r.ip.SetTTL(netfilter.TTLRelay)
	}
	return nft.SetHopLimit(r.ip.TTL().Bitwise([]byte{0}, []byte{netfilter.TTLRelay}))
}

// passToNextHop sends a packet to the first of the hops, unless it has been around the ring.
func (r *Ring) passToNextHop(hops []Hop) nft.Rule {
	ringSize := len(hops) + 1
	ttlAfterFullCircle := byte(max(netfilter.TTLRelay-ringSize, 1))
	return nft.Join(r.ip.TTL().IsAbove(ttlAfterFullCircle), nft.CountInRule(), r.duplicate(hops[0].Address), nft.Drop())
}

func (r *Ring) duplicate(to netip.Addr) nft.Rule {
	if r.support == feature.XTables {
		return nft.XTDuplicate(r.ifname, to)
	}
	return nft.Duplicate(nft.Constant(nft.Host32(uint32(r.ifindex))...), nft.Constant(to.AsSlice()...))
}

// Prune deletes the tables of all subnets except the given ones. It does nothing without
// CAP_NET_ADMIN.
func Prune(keep ...netip.Prefix) error {
	var c nft.Conn
	defer c.Close()
	tables, err := c.Tables(unix.NFPROTO_UNSPEC, tablePrefix)
	if errors.Is(err, unix.EPERM) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("listing relay tables: %w", err)
	}

	for _, t := range tables {
		kept := slices.ContainsFunc(keep, func(p netip.Prefix) bool { return tableName(p) == t.Name })
		if !kept {
			err = errors.Join(err, t.Purge(&c))
		}
	}
	return err
}
