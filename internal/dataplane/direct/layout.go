package direct

import (
	"encoding/binary"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/portcount"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

const (
	// slotCount and hashSeed must be the same on all proxies, and in all versions.
	slotCount = 256
	hashSeed  = 0x5eed

	// tcpTimeout is how long an idle connection stays cached. It exceeds the two hours after which Linux
	// sends a keepalive, as RFC 5382 requires of a NAT.
	tcpTimeout = 3 * time.Hour
	udpTimeout = lb.DefaultUDPIdleTimeout
	// handshakeTimeout applies to the entries that a SYN creates.
	handshakeTimeout = 10 * time.Second
	// The proxy sees only the client's half of a connection, so it cannot tell when both sides have closed
	// it. After the client's FIN, the entry lasts until the client has been silent for finTimeout.
	finTimeout   = 15 * time.Second
	resetTimeout = time.Second

	fragmentTimeout = 2 * time.Second
	// saturationTimeout is how long no new flow is cached after a closing flow could not be recorded.
	saturationTimeout = 2 * time.Second
	// synTimeout is how long a sampled SYN is remembered. Clients retransmit after 1 and 3 seconds.
	synTimeout = 4 * time.Second
	// unansweredTimeout is how long retransmitted SYNs count against a node, unless a handshake succeeds.
	unansweredTimeout = 10 * time.Minute
	// returnedTimeout is short, because nodes also return packets while kube-proxy learns a new address.
	returnedTimeout = 4 * time.Second
)

// mark is a packet mark. The mark of a profile has these fields:
//
//	bit  31      markRestricted
//	bit  30      markHashClientIP
//	bits 29-16   the ID of the flow cache
//	bits 15-0    the ID of the profile within that cache
//
// The mark of a node is a serial number, plus markLocal.
type mark uint32

const (
	markRestricted   mark = 1 << 31
	markHashClientIP mark = 1 << 30
	cacheShift            = 16
	cacheIDs              = 1 << 14
	profileIDs            = 1 << 16
	markCache        mark = (cacheIDs - 1) << cacheShift
	markProfile      mark = profileIDs - 1
	// closedProfileID identifies the profile of removed frontends. It has no slots, which makes it cheap to
	// create. A rule refuses its new flows instead.
	closedProfileID = 0

	// markLocal sends a packet to this host's IP stack.
	markLocal mark = 1 << 31
	// markRefuse is in the slots of a profile without targets. The IP stack then rejects the client.
	markRefuse = markLocal
	// markUnreachable is in the slots of a profile whose targets are all on other subnets. No node has it,
	// so packets are dropped.
	markUnreachable mark = 1
	firstNodeMark   mark = 2
)

func (m mark) bytes() []byte { return binary.NativeEndian.AppendUint32(nil, uint32(m)) }

func decodeMark(b []byte) mark { return mark(binary.NativeEndian.Uint32(b)) }

// family holds the header layout and the shared sets of IPv4 or IPv6.
type family struct {
	suffix    string
	nfproto   uint32
	etherType uint16
	icmp      byte

	addressType, addressLen uint32
	// source, destination, protocol and ttl are offsets in the IP header, which has headerLen bytes.
	source, destination, protocol, ttl, headerLen uint32

	// frontends maps a socket to the mark of its profile.
	frontends *nft.Set
	counters  portcount.Sets
	// caches maps the cache bits of a profile's mark to the first chain of that cache. errorCaches does
	// the same for ICMP errors.
	caches, errorCaches *nft.Set
	// sources holds the allowed client ranges of each profile that has markRestricted.
	sources *nft.Set
	// nodes maps the mark of a node to its address.
	nodes *nft.Set
	// fragments maps a datagram to the node that got its first fragment.
	fragments *nft.Set
	// syns holds a sample of recent SYNs.
	syns *nft.Set
	// saturated holds the addresses for which a closing flow has just been lost because its set was full.
	saturated *nft.Set
}

// layout describes the table, and the sets that all tenants share.
type layout struct {
	nft.Table
	v4, v6 *family

	// slots and pending map a profile's mark and a slot to a node's mark.
	slots, pending *nft.Set
	// devices maps a node's mark to the interface of its subnet.
	devices *nft.Set
	// answered holds the source ports of the probes that got an answer.
	answered *nft.Set
	// unanswered counts each node's retransmitted SYNs since its last completed handshake.
	unanswered *nft.Set
	// returned holds the nodes that have just sent a packet back.
	returned *nft.Set

	sets []*nft.Set
}

func newLayout(table string) *layout {
	l := &layout{Table: nft.Table{Family: unix.NFPROTO_NETDEV, Name: table}}
	l.v4 = l.addFamily(family{
		suffix: "4", nfproto: unix.NFPROTO_IPV4, etherType: unix.ETH_P_IP, icmp: unix.IPPROTO_ICMP,
		addressType: nft.TypeIPv4, addressLen: 4,
		source: 12, destination: 16, protocol: 9, ttl: 8, headerLen: 20,
	})
	l.v6 = l.addFamily(family{
		suffix: "6", nfproto: unix.NFPROTO_IPV6, etherType: unix.ETH_P_IPV6, icmp: unix.IPPROTO_ICMPV6,
		addressType: nft.TypeIPv6, addressLen: 16,
		source: 8, destination: 24, protocol: 6, ttl: 7, headerLen: 40,
	})

	l.devices = l.add(byMark("devices", nft.TypeInterface, 4, nft.HostOrder))

	slot := nft.Concat(nft.TypeMark, nft.TypeMark)
	l.slots = l.add(toMark("slots", slot, 8))
	l.pending = l.add(toMark("pending", slot, 8))

	l.answered = l.add(&nft.Set{
		Name:     "answered",
		KeyType:  nft.TypePort,
		KeyLen:   2,
		Timeout:  answerTimeout,
		Userdata: nft.ByteOrders(nft.NetworkOrder, nft.OrderOfFields),
	})
	l.unanswered = l.add(recentMarks("unanswered", unansweredTimeout))
	l.unanswered.Counter = true
	l.returned = l.add(recentMarks("returned", returnedTimeout))
	return l
}

func (l *layout) addFamily(f family) *family {
	f.frontends = l.add(toMark("frontends"+f.suffix, f.socketType(), f.socketLen()))
	f.counters = portcount.NewSets(f.frontends, f.suffix, portcount.Received)
	for _, s := range f.counters {
		l.add(s)
	}

	f.caches = l.add(byMark("caches"+f.suffix, unix.NFT_DATA_VERDICT, 0, nft.OrderOfFields))
	f.errorCaches = l.add(byMark("error_caches"+f.suffix, unix.NFT_DATA_VERDICT, 0, nft.OrderOfFields))
	f.sources = l.add(&nft.Set{
		Name:     "sources" + f.suffix,
		KeyType:  nft.Concat(nft.TypeMark, f.addressType),
		KeyLen:   4 + f.addressLen,
		Interval: []uint32{4, f.addressLen},
	})
	f.nodes = l.add(byMark("nodes"+f.suffix, f.addressType, f.addressLen, nft.NetworkOrder))
	f.syns = l.add(&nft.Set{Name: "syns" + f.suffix, KeyType: f.flowType(), KeyLen: f.flowLen(), Timeout: synTimeout})
	f.saturated = l.add(&nft.Set{
		Name:     "saturated" + f.suffix,
		KeyType:  f.addressType,
		KeyLen:   f.addressLen,
		Timeout:  saturationTimeout,
		Userdata: nft.ByteOrders(nft.NetworkOrder, nft.OrderOfFields),
	})

	f.fragments = l.add(toMark("fragments"+f.suffix, nft.Concat(f.addressType, f.addressType, nft.TypeMark), 2*f.addressLen+4))
	f.fragments.Timeout = fragmentTimeout
	return &f
}

func (l *layout) add(s *nft.Set) *nft.Set {
	l.sets = append(l.sets, s)
	s.ID = uint32(len(l.sets))
	return s
}

func (l *layout) families() []*family { return []*family{l.v4, l.v6} }

func (l *layout) familyOf(a netip.Addr) *family {
	if a.Is4() {
		return l.v4
	}
	return l.v6
}

// toMark describes a map whose key has several fields, and whose values are marks.
func toMark(name string, keyType, keyLen uint32) *nft.Set {
	return &nft.Set{
		Name:     name,
		KeyType:  keyType,
		KeyLen:   keyLen,
		DataType: nft.TypeMark,
		DataLen:  4,
		Userdata: nft.ByteOrders(nft.OrderOfFields, nft.HostOrder),
	}
}

// byMark describes a map whose keys are marks.
func byMark(name string, dataType, dataLen uint32, order nft.ByteOrder) *nft.Set {
	return &nft.Set{
		Name:     name,
		KeyType:  nft.TypeMark,
		KeyLen:   4,
		DataType: dataType,
		DataLen:  dataLen,
		Userdata: nft.ByteOrders(nft.HostOrder, order),
	}
}

// recentMarks describes a set to which the rules add marks.
func recentMarks(name string, timeout time.Duration) *nft.Set {
	s := byMark(name, 0, 0, nft.OrderOfFields)
	s.Timeout = timeout
	return s
}

// The key of a socket is its address, protocol and port. The key of a flow is its socket, followed by the
// client's address and port.

func (f *family) socketType() uint32 {
	return nft.Concat(f.addressType, nft.TypeProtocol, nft.TypePort)
}
func (f *family) socketLen() uint32 { return f.addressLen + 8 }
func (f *family) flowType() uint32  { return nft.Concat(f.socketType(), f.addressType, nft.TypePort) }
func (f *family) flowLen() uint32   { return f.socketLen() + f.addressLen + 4 }

// flowKey identifies a flow.
type flowKey struct {
	socket lb.Socket
	client netip.AddrPort
}

func (k flowKey) bytes() []byte { return appendAddrPort(socketKey(k.socket), k.client) }

func (f *family) decodeFlowKey(b []byte) flowKey {
	client := b[f.socketLen():]
	address, _ := netip.AddrFromSlice(client[:f.addressLen])
	return flowKey{f.decodeSocket(b), netip.AddrPortFrom(address, binary.BigEndian.Uint16(client[f.addressLen:]))}
}

func socketKey(s lb.Socket) []byte {
	var protocol byte = unix.IPPROTO_TCP
	if s.Protocol == lb.UDP {
		protocol = unix.IPPROTO_UDP
	}
	key := append(s.Address.AsSlice(), protocol, 0, 0, 0)
	return appendPort(key, s.Port)
}

func (f *family) decodeSocket(b []byte) lb.Socket {
	s := lb.Socket{Protocol: lb.TCP, Port: binary.BigEndian.Uint16(b[f.addressLen+4:])}
	s.Address, _ = netip.AddrFromSlice(b[:f.addressLen])
	if b[f.addressLen] == unix.IPPROTO_UDP {
		s.Protocol = lb.UDP
	}
	return s
}

func appendAddrPort(b []byte, a netip.AddrPort) []byte {
	return appendPort(append(b, a.Addr().AsSlice()...), a.Port())
}

func appendPort(b []byte, port uint16) []byte {
	return append(binary.BigEndian.AppendUint16(b, port), 0, 0)
}

func slotKey(profile mark, slot int) []byte {
	return binary.NativeEndian.AppendUint32(profile.bytes(), uint32(slot))
}
