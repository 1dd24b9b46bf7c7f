// Package relay keeps TCP connections open when an address moves between running hosts.
//
// The proxies on a subnet form a ring. A host passes a TCP segment that its conntrack table does not
// know to the next host. The host that has the connection processes the segment and answers the
// client directly. The TTL counts the hops, so a segment that matches no host's connection returns
// to the first host, whose data plane handles it. Each subnet has one nftables table:
//
//	chain prerouting {
//	    type filter hook prerouting priority -150
//	    ct state != { new, invalid } accept
//	    tcp flags & syn == 0 ip daddr @addresses goto pass
//	    meta l4proto icmp ct state invalid ip daddr @addresses goto pass
//	}
//	chain pass {
//	    ether saddr != PEER_1 ether saddr != PEER_2 ip ttl set 255
//	    ip ttl > 255 - RING_SIZE counter dup to PEER_1 device INTERFACE drop
//	}
//
// The table stays in the kernel when the process exits, so a restart does not break the ring.
package relay

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

const (
	tablePrefix = "fairlead_relay_"
	// priority is after conntrack and before DNAT.
	priority = -150
	// elementsPerMessage keeps a list of set elements within the size limit of a netlink attribute.
	elementsPerMessage = 1000

	flagSYN, flagRST, flagACK = 0x02, 0x04, 0x10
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
	table     *nftables.Table
	set       *nftables.Set
	addresses map[netip.Addr]bool
	// settings and installed describe the rules in the kernel. pending holds the addresses that were added
	// (true) or removed since the last Sync.
	settings  Settings
	installed bool
	pending   map[netip.Addr]bool
	conn      *nftables.Conn
}

// New returns the Ring of a subnet on an interface. It changes nothing until Sync is called.
func New(subnet netip.Prefix, ifindex int) *Ring {
	table := &nftables.Table{Name: tableName(subnet), Family: nftables.TableFamilyIPv4}
	set := &nftables.Set{Table: table, Name: "addresses", KeyType: nftables.TypeIPAddr}
	if subnet.Addr().Is6() {
		table.Family, set.KeyType = nftables.TableFamilyIPv6, nftables.TypeIP6Addr
	}
	return &Ring{
		ifindex:   ifindex,
		table:     table,
		set:       set,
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
	if _, undone := r.pending[a]; undone {
		delete(r.pending, a)
	} else {
		r.pending[a] = relayed
	}
}

// Sync updates the kernel in one transaction.
func (r *Ring) Sync(settings Settings) error {
	settingsChanged := !settings.equal(r.settings)
	if r.installed && !settingsChanged && len(r.pending) == 0 {
		return nil
	}
	if err := r.connect(); err != nil {
		return err
	}

	var errs []error
	if r.installed {
		errs = append(errs, r.updateAddresses(r.pending))
	} else {
		errs = append(errs, r.replaceTable())
		errs = append(errs, r.updateAddresses(r.addresses))
	}
	if !r.installed || settingsChanged {
		errs = append(errs, r.replaceHops(settings.Hops))
		r.replaceOptionalChains(settings)
	}
	clear(r.pending)
	errs = append(errs, r.conn.Flush())

	if err := errors.Join(errs...); err != nil {
		r.Close()
		return fmt.Errorf("installing nftables table %s: %w", r.table.Name, err)
	}
	r.settings = settings
	r.installed = true
	return nil
}

// connect opens a socket that stays open, because closing one waits for an RCU grace period.
func (r *Ring) connect() error {
	if r.conn != nil {
		return nil
	}

	conn, err := nftables.New(nftables.AsLasting(), nftables.WithSockOptions(growBuffer))
	if err != nil {
		return fmt.Errorf("opening a netlink socket (requires CAP_NET_ADMIN): %w", err)
	}
	r.conn = conn
	return nil
}

// updateAddresses adds the addresses that map to true to the set, and removes the others.
func (r *Ring) updateAddresses(changes map[netip.Addr]bool) error {
	var added, removed []nftables.SetElement
	for a, relayed := range changes {
		element := nftables.SetElement{Key: a.AsSlice()}
		if relayed {
			added = append(added, element)
		} else {
			removed = append(removed, element)
		}
	}

	var errs []error
	for part := range slices.Chunk(added, elementsPerMessage) {
		errs = append(errs, r.conn.SetAddElements(r.set, part))
	}
	for part := range slices.Chunk(removed, elementsPerMessage) {
		errs = append(errs, r.conn.SetDeleteElements(r.set, part))
	}
	return errors.Join(errs...)
}

func growBuffer(c *netlink.Conn) error {
	raw, err := c.SyscallConn()
	if err == nil {
		raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 32<<20) })
	}
	if err != nil {
		c.Close() // Package nftables does not.
	}
	return err
}

// Verify makes the next Sync restore the table if another program has deleted or flushed it.
func (r *Ring) Verify() {
	if !r.installed {
		return
	}
	if rules, err := r.conn.GetRules(r.table, &nftables.Chain{Name: "prerouting"}); err != nil || len(rules) == 0 {
		r.Close()
	}
}

// Close releases the socket and leaves the table in the kernel. A later Sync replaces the table.
func (r *Ring) Close() {
	if r.conn != nil {
		r.conn.CloseLasting()
	}
	r.conn, r.installed = nil, false
}

// offsets holds the positions of fields in an IP header, and the number of its ICMP protocol.
type offsets struct {
	ttl, source, destination, addressLen uint32
	icmp                                 byte
}

func (r *Ring) offsets() offsets {
	if r.table.Family == nftables.TableFamilyIPv6 {
		return offsets{ttl: 7, source: 8, destination: 24, addressLen: 16, icmp: unix.IPPROTO_ICMPV6}
	}
	return offsets{ttl: 8, source: 12, destination: 16, addressLen: 4, icmp: unix.IPPROTO_ICMP}
}

func (r *Ring) replaceTable() error {
	c, o := r.conn, r.offsets()
	c.AddTable(r.table) // Deleting a missing table would fail the transaction.
	c.DelTable(r.table)
	c.AddTable(r.table)
	c.AddChain(&nftables.Chain{Table: r.table, Name: "pass"})
	hook := c.AddChain(&nftables.Chain{
		Table:    r.table,
		Name:     "prerouting",
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookPrerouting,
		Priority: nftables.ChainPriorityRef(priority),
	})
	if err := errors.Join(c.AddSet(r.set, nil), r.addResetSets()); err != nil {
		return err
	}

	pass := append(r.isRelayed(o.destination), &expr.Verdict{Kind: expr.VerdictGoto, Chain: "pass"})
	for _, rule := range [][]expr.Any{
		append(state(expr.CtStateBitNEW|expr.CtStateBitINVALID, expr.CmpOpEq), &expr.Verdict{Kind: expr.VerdictAccept}),
		slices.Concat(tcpFlags(flagSYN, 0), pass),
		// Path MTU discovery needs the ICMP errors of relayed connections.
		slices.Concat(protocol(o.icmp), state(expr.CtStateBitINVALID, expr.CmpOpNeq), pass),
	} {
		c.AddRule(&nftables.Rule{Table: r.table, Chain: hook, Exprs: rule})
	}
	return nil
}

// replaceOptionalChains installs the chains that the settings need, and deletes the others so that they
// cost nothing.
func (r *Ring) replaceOptionalChains(settings Settings) {
	var resets, arrivals [][]expr.Any
	if settings.ResetDelay > 0 {
		resets = r.resetRules(settings.ResetDelay)
	} else {
		r.conn.FlushSet(&nftables.Set{Table: r.table, Name: beforeSet})
	}
	if settings.CountArrivals {
		arrivals = r.arrivalRules()
	}

	r.replaceChain(resetsChain, nftables.ChainHookPostrouting, afterSourceNAT, resets)
	r.replaceChain(arrivalsChain, nftables.ChainHookPrerouting, priority, arrivals)
}

func (r *Ring) replaceChain(name string, hook *nftables.ChainHook, priority nftables.ChainPriority, rules [][]expr.Any) {
	chain := r.conn.AddChain(&nftables.Chain{
		Table:    r.table,
		Name:     name,
		Type:     nftables.ChainTypeFilter,
		Hooknum:  hook,
		Priority: &priority,
	})
	r.conn.FlushChain(chain)
	if len(rules) == 0 {
		r.conn.DelChain(chain)
	}
	for _, rule := range rules {
		r.conn.AddRule(&nftables.Rule{Table: r.table, Chain: chain, Exprs: rule})
	}
}

// isRelayed matches the packets that have one of the ring's addresses at an offset of the IP header.
func (r *Ring) isRelayed(offset uint32) []expr.Any {
	return []expr.Any{
		load(expr.PayloadBaseNetworkHeader, offset, r.offsets().addressLen),
		&expr.Lookup{SourceRegister: 1, SetName: r.set.Name, SetID: r.set.ID},
	}
}

func (r *Ring) replaceHops(hops []Hop) error {
	chain := &nftables.Chain{Table: r.table, Name: "pass"}
	r.conn.FlushChain(chain)
	if len(hops) == 0 {
		return nil
	}

	notFromPeer, err := notFrom(hops)
	if err != nil {
		return err
	}
	enterRing := slices.Concat(notFromPeer, r.setMaxTTL())
	r.conn.AddRule(&nftables.Rule{Table: r.table, Chain: chain, Exprs: enterRing})
	r.conn.AddRule(&nftables.Rule{Table: r.table, Chain: chain, Exprs: r.passToNextHop(hops)})
	return nil
}

// notFrom matches the frames that none of the hosts sent.
func notFrom(hops []Hop) ([]expr.Any, error) {
	const sourceOffset, macLength = 6, 6
	var match []expr.Any
	for _, h := range hops {
		mac, err := net.ParseMAC(h.MAC)
		if err != nil {
			return nil, err
		}
		match = append(match, load(expr.PayloadBaseLLHeader, sourceOffset, macLength), compare(expr.CmpOpNeq, mac...))
	}
	return match, nil
}

// setMaxTTL sets the TTL or hop limit to 255.
func (r *Ring) setMaxTTL() []expr.Any {
	write := &expr.Payload{
		OperationType:  expr.PayloadWrite,
		SourceRegister: 1,
		Base:           expr.PayloadBaseNetworkHeader,
		Offset:         r.offsets().ttl,
		Len:            1,
	}
	if r.table.Family == nftables.TableFamilyIPv4 {
		// The kernel updates the checksum in 16-bit words, so write the TTL together with the protocol.
		write.Len = 2
		write.CsumType = expr.CsumTypeInet
		write.CsumOffset = 10
	}

	setFirstByte := &expr.Bitwise{
		SourceRegister: 1,
		DestRegister:   1,
		Len:            write.Len,
		Mask:           []byte{0, 0xff}[:write.Len],
		Xor:            []byte{0xff, 0}[:write.Len],
	}
	return []expr.Any{load(expr.PayloadBaseNetworkHeader, write.Offset, write.Len), setFirstByte, write}
}

// passToNextHop sends a packet to the first of the hops, unless it has been around the ring.
func (r *Ring) passToNextHop(hops []Hop) []expr.Any {
	ringSize := len(hops) + 1
	ttlAfterFullCircle := byte(max(255-ringSize, 1))
	return []expr.Any{
		load(expr.PayloadBaseNetworkHeader, r.offsets().ttl, 1),
		compare(expr.CmpOpGt, ttlAfterFullCircle),
		&expr.Counter{},
		&expr.Immediate{Register: 1, Data: hops[0].Address.AsSlice()},
		&expr.Immediate{Register: 2, Data: binaryutil.NativeEndian.PutUint32(uint32(r.ifindex))},
		&expr.Dup{RegAddr: 1, RegDev: 2, IsRegDevSet: true}, // dup decrements the TTL.
		&expr.Verdict{Kind: expr.VerdictDrop},
	}
}

func load(base expr.PayloadBase, offset, n uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: base, Offset: offset, Len: n}
}

func mask(bits []byte) expr.Any {
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(bits)), Mask: bits, Xor: make([]byte, len(bits))}
}

func compare(op expr.CmpOp, data ...byte) expr.Any { return &expr.Cmp{Op: op, Register: 1, Data: data} }

func protocol(number byte) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, compare(expr.CmpOpEq, number)}
}

// tcpFlags matches the TCP segments that have the wanted flags among the given ones.
func tcpFlags(among, want byte) []expr.Any {
	const offset = 13
	flags := []expr.Any{load(expr.PayloadBaseTransportHeader, offset, 1), mask([]byte{among}), compare(expr.CmpOpEq, want)}
	return slices.Concat(protocol(unix.IPPROTO_TCP), flags)
}

// state compares the given bits of the conntrack state with zero.
func state(bits uint32, op expr.CmpOp) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}, mask(binaryutil.NativeEndian.PutUint32(bits)), compare(op, 0, 0, 0, 0)}
}

// Prune deletes the tables of all subnets except the given ones. It does nothing without
// CAP_NET_ADMIN.
func Prune(keep ...netip.Prefix) error {
	var c nftables.Conn
	tables, err := c.ListTables()
	if errors.Is(err, unix.EPERM) {
		return nil
	}
	for _, t := range tables {
		kept := slices.ContainsFunc(keep, func(p netip.Prefix) bool { return tableName(p) == t.Name })
		if strings.HasPrefix(t.Name, tablePrefix) && !kept {
			c.DelTable(t)
		}
	}

	err = errors.Join(err, c.Flush())
	if err != nil {
		return fmt.Errorf("deleting relay tables: %w", err)
	}
	return nil
}
