package nftables

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/host/handshake"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"golang.org/x/sys/unix"
)

const (
	// slots is the number of hash buckets that clients are spread over. All proxies must use the same
	// slots and hashSeed to choose the same target for a client.
	slots    = 256
	hashSeed = 0x5eed
)

// family holds the sets and chain names for IPv4 or IPv6.
type family struct {
	nft.IP
	typeofAddress    []byte
	frontends, ports *nft.Set
	slots            *nft.Set
	vips             *nft.Set
	// splitMarks and splitPorts hold the buckets of the frontends with weighted backends.
	splitMarks, splitPorts *nft.Set
	targetAddrs            *nft.Set
	// restrictedFrontends replaces the frontends map for load balancer ports that accept only certain
	// client IP ranges. The rules consult it after checking the client's address.
	restrictedFrontends *nft.Set
	// restricted maps each such port to the ID of its sourceList, and sources holds the ranges by ID.
	restricted, sources *nft.Set
	// counters is separate from the maps, whose elements are replaced when a port changes.
	counters portcount.Sets
	// limitedPorts and limitedClients hold the heaviest users of a resource that has run out. See arbiter.
	limitedPorts, limitedClients *nft.Set
	// localNodes maps a port with markForKubeProxy to this host's address as a node.
	localNodes *nft.Set
	// idleTimeouts maps a port to the chain that sets its conntrack timeout.
	idleTimeouts                *nft.Set
	vip, selectChain, translate string // chain names
}

// layout describes the static part of the table: its sets, chains and rules, without set elements.
type layout struct {
	table  nft.Table
	v4, v6 *family
	// targetPorts holds the target ports of load balancers that preserve client IPs. The key also
	// includes the protocol, because the kernel stores a port-only set as a bitmap, which is slow to
	// update.
	targetPorts *nft.Set
	marks       *nft.Set
	sets        []*nft.Set
	version     string

	forward pathCheck
	// reused holds the marks of the entries for which reusedPortChain has just dropped a SYN.
	reused *nft.Set

	// limited holds the marks of tenants that are at their connection limit while conntrack is nearly full.
	limited       *nft.Set
	disableLimits bool

	sourcePorts sourcePortRanges

	// hasTimeouts is true if the kernel supports conntrack timeouts per connection.
	hasTimeouts bool

	disableCounters bool

	handshakes        *handshake.Sampler
	disableHandshakes bool
}

func inetTable(name string) nft.Table { return nft.Table{Family: unix.NFPROTO_INET, Name: name} }

// newLayout defines the sets of the main table. It also hashes the sets and rules into a version, by which a later
// process recognizes whether it can keep the table in the kernel or must replace it.
func newLayout(table string) *layout {
	l := &layout{table: inetTable(table)}
	l.v4 = l.newFamily(family{
		IP:            nft.IPv4(),
		typeofAddress: typeofPayload(0x0c, 0x0c), vip: "vip4", selectChain: "select_target4", translate: "translate4",
	})
	l.v6 = l.newFamily(family{
		IP:            nft.IPv6(),
		typeofAddress: typeofPayload(0x0d, 0x09), vip: "vip6", selectChain: "select_target6", translate: "translate6",
	})
	l.targetPorts = l.add(&nft.Set{Name: "target_ports", KeyType: nft.Concat(nft.TypeProtocol, nft.TypePort), KeyLen: 8})
	l.marks = l.add(&nft.Set{Name: "marks", KeyType: nft.TypeMark, KeyLen: 4, Userdata: userdataHost})
	l.limited = l.add(&nft.Set{
		Name:     "limited",
		KeyType:  nft.TypeMark,
		KeyLen:   4,
		Timeout:  limitTimeout,
		Counter:  true,
		Userdata: userdataHost,
	})
	l.reused = l.add(&nft.Set{Name: "reused", KeyType: nft.TypeMark, KeyLen: 4, Timeout: reuseTimeout, Userdata: userdataHost})
	l.forward = l.newForwardCheck()
	l.handshakes = handshake.NewSampler(l.table)
	for _, s := range l.handshakes.Sets() {
		l.add(s)
	}

	b := &nl.Batch{}
	l.addTo(b, "")
	h := fnv.New64a()
	h.Write(b.Bytes())
	l.version = fmt.Sprintf("%016x", h.Sum64())
	return l
}

func (l *layout) add(s *nft.Set) *nft.Set {
	s.ID = uint32(len(l.sets) + 1)
	l.sets = append(l.sets, s)
	return s
}

// newFamily defines the sets and maps that exist once for IPv4 and once for IPv6, and adds them to l. Type family and
// the package comment explain their contents.
func (l *layout) newFamily(f family) *family {
	frontend := f.SocketType()
	length := f.SocketLen()
	f.frontends = l.add(&nft.Set{
		Name:     "frontends" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: nft.TypeMark,
		DataLen:  4,
		Counter:  true,
		Userdata: userdataHostData,
	})
	f.ports = l.add(&nft.Set{
		Name:     "ports" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: nft.TypePort,
		DataLen:  2,
		Userdata: userdataNetData,
	})
	f.localNodes = l.add(&nft.Set{
		Name:     "local_nodes" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: f.AddressType,
		DataLen:  f.AddressLen,
		Userdata: userdataNetData,
	})
	f.slots = l.add(&nft.Set{
		Name:     "slots" + f.Suffix,
		KeyType:  nft.Concat(nft.TypeMark, nft.TypeInteger),
		KeyLen:   8,
		DataType: f.AddressType,
		DataLen:  f.AddressLen,
		Userdata: userdataTypeof(userdataNetData, f.typeofAddress, typeofMark, typeofHash),
	})
	f.vips = l.add(&nft.Set{Name: "vips" + f.Suffix, KeyType: f.AddressType, KeyLen: f.AddressLen, Userdata: userdataNet})
	f.targetAddrs = l.add(&nft.Set{
		Name:     "targets" + f.Suffix,
		KeyType:  f.AddressType,
		KeyLen:   f.AddressLen,
		Userdata: userdataNet,
	})
	f.restrictedFrontends = l.add(&nft.Set{
		Name:     "restricted_frontends" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: nft.TypeMark,
		DataLen:  4,
		Counter:  true,
		Userdata: userdataHostData,
	})
	f.restricted = l.add(&nft.Set{
		Name:     "restricted" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: nft.TypeMark,
		DataLen:  4,
		Userdata: userdataHostData,
	})
	f.sources = l.add(&nft.Set{
		Name:     "sources" + f.Suffix,
		KeyType:  nft.Concat(nft.TypeMark, f.AddressType),
		KeyLen:   4 + f.AddressLen,
		Interval: []uint32{4, f.AddressLen},
	})
	f.idleTimeouts = l.add(&nft.Set{
		Name:     "idle_timeouts" + f.Suffix,
		KeyType:  frontend,
		KeyLen:   length,
		DataType: unix.NFT_DATA_VERDICT,
	})
	bucket, key := nft.Concat(frontend, nft.TypeInteger), [][]byte{f.typeofAddress, typeofProtocol, typeofPort, typeofHash}
	f.splitMarks = l.add(&nft.Set{
		Name:     "split_marks" + f.Suffix,
		KeyType:  bucket,
		KeyLen:   length + 4,
		DataType: nft.TypeMark,
		DataLen:  4,
		Userdata: userdataTypeof(userdataHostData, typeofMark, key...),
	})
	f.splitPorts = l.add(&nft.Set{
		Name:     "split_ports" + f.Suffix,
		KeyType:  bucket,
		KeyLen:   length + 4,
		DataType: nft.TypePort,
		DataLen:  2,
		Userdata: userdataTypeof(userdataNetData, typeofPort, key...),
	})

	f.limitedPorts = l.add(&nft.Set{
		Name:    "limited_ports" + f.Suffix,
		KeyType: frontend,
		KeyLen:  length,
		Timeout: limitTimeout,
		Counter: true,
	})
	f.limitedClients = l.add(&nft.Set{
		Name:    "limited_clients" + f.Suffix,
		KeyType: nft.Concat(frontend, f.AddressType),
		KeyLen:  length + f.AddressLen,
		Timeout: limitTimeout,
		Counter: true,
	})

	f.counters = portcount.NewSets(f.frontends, f.Suffix, portcount.Sent)
	for _, s := range f.counters {
		l.add(s)
	}
	return &f
}

// frontends returns the nftables maps that have one element, with a connection counter, per load
// balancer port.
func (l *layout) frontends() []*nft.Set {
	return []*nft.Set{l.v4.frontends, l.v4.restrictedFrontends, l.v6.frontends, l.v6.restrictedFrontends}
}

func (l *layout) familyOf(a netip.Addr) *family {
	if a.Is4() {
		return l.v4
	}
	return l.v6
}

// ipProtocols lists the IP protocol numbers that can be load balanced.
var ipProtocols = []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP}

// Each field of a multi-field set key is padded to a multiple of 4 bytes. Conntrack marks and hash
// bucket numbers use host byte order, and all other fields use network byte order.

func markKey(m mark) []byte { return nft.Host32(uint32(m)) }

func slotKey(m mark, slot int) []byte {
	return binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(make([]byte, 0, 8), uint32(m)), uint32(slot))
}

func targetPortKey(p uint16) []byte {
	return nft.AppendPort([]byte{unix.IPPROTO_TCP, 0, 0, 0}, p)
}

// The nft command needs this user data to print a set. It encodes byte orders and `typeof`
// expressions.
var (
	userdataNet      = nft.KeyOrder(nft.NetworkOrder)
	userdataHost     = nft.KeyOrder(nft.HostOrder)
	userdataHostData = nft.ByteOrders(nft.OrderOfFields, nft.HostOrder)
	userdataNetData  = nft.ByteOrders(nft.OrderOfFields, nft.NetworkOrder)
	// These values are parts of a `typeof` declaration: "ct mark", "meta l4proto", "th dport" and
	// "numgen random mod 256". The rules use jhash, but nft 1.0.6 cannot parse jhash in a type, so
	// numgen stands in for it.
	typeofMark     = typeofExpr(0x0c, unix.NFT_CT_MARK, 1<<32-1)
	typeofProtocol = typeofExpr(0x09, unix.NFT_META_L4PROTO)
	typeofPort     = typeofPayload(0x0b, 0x02)
	typeofHash     = typeofExpr(0x17, unix.NFT_NG_RANDOM, slots, 0)
)

func userdataItem(kind int, value []byte) []byte {
	return append([]byte{byte(kind), byte(len(value))}, value...)
}

// typeofExpr encodes an expression by nft's number for its kind and its attributes.
func typeofExpr(kind uint32, attributes ...uint32) []byte {
	var nested []byte
	for i, a := range attributes {
		nested = append(nested, userdataItem(i, nft.Host32(a))...)
	}
	return append(userdataItem(0, nft.Host32(kind)), userdataItem(1, nested)...)
}

func typeofPayload(header, field uint32) []byte { return typeofExpr(0x07, header, field) }

// userdataTypeof returns the user data of a map whose key is a concatenation.
func userdataTypeof(byteOrders, value []byte, key ...[]byte) []byte {
	const concatenation = 0x0d
	var fields []byte
	for i, k := range key {
		fields = append(fields, userdataItem(i, k)...)
	}
	typeofKey := append(userdataItem(0, nft.Host32(concatenation)), userdataItem(1, fields)...)
	return slices.Concat(byteOrders, userdataItem(3, typeofKey), userdataItem(4, value), userdataItem(6, nft.Host32(0)))
}
