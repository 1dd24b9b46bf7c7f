package direct

import (
	"encoding/binary"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/host/handshake"
	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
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
	// maxDatagrams is the size of family.fragments. It holds the shares of more than 40 tenants.
	maxDatagrams = 1 << 22
	// While a tenant's set of datagrams is full, each client can still send lightFragmentRate fragmented datagrams
	// per second, and all together reserveFragmentRate.
	lightFragmentRate, reserveFragmentRate = 100, 5000

	// saturationTimeout is how long no new flow is cached after a closing flow could not be recorded.
	saturationTimeout = 2 * time.Second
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

func (m mark) bytes() []byte { return nft.Host32(uint32(m)) }

func decodeMark(b []byte) mark { return mark(binary.NativeEndian.Uint32(b)) }

// family holds the shared sets of IPv4 or IPv6.
type family struct {
	nft.IP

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
	// fragmentRates holds the rate limits for lightFragmentRate.
	fragmentRates *nft.Set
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

	handshakes *handshake.Sampler

	sets []*nft.Set
}

// newLayout describes the nftables table for direct forwarding, and the sets that all tenants share, such as
// the maps from slots to Nodes. It creates nothing in the kernel; addTo does that.
func newLayout(table string) *layout {
	l := &layout{Table: nft.Table{Family: unix.NFPROTO_NETDEV, Name: table}}
	l.v4 = l.addFamily(nft.IPv4())
	l.v6 = l.addFamily(nft.IPv6())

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

	l.handshakes = handshake.NewDirectSampler(l.Table, l.v4.nodes, l.v6.nodes)
	for _, s := range l.handshakes.Sets() {
		l.add(s)
	}
	return l
}

// addFamily describes the nftables sets that direct forwarding needs once for IPv4 and once for IPv6, because
// their keys or values contain addresses. All tenants share them. It adds them to l.sets, and creates nothing
// in the kernel.
func (l *layout) addFamily(ip nft.IP) *family {
	f := family{IP: ip}
	f.frontends = l.add(toMark("frontends"+f.Suffix, f.SocketType(), f.SocketLen()))
	f.counters = portcount.NewSets(f.frontends, f.Suffix, portcount.Received)
	for _, s := range f.counters {
		l.add(s)
	}

	f.caches = l.add(byMark("caches"+f.Suffix, unix.NFT_DATA_VERDICT, 0, nft.OrderOfFields))
	f.errorCaches = l.add(byMark("error_caches"+f.Suffix, unix.NFT_DATA_VERDICT, 0, nft.OrderOfFields))
	f.sources = l.add(&nft.Set{
		Name:     "sources" + f.Suffix,
		KeyType:  nft.Concat(nft.TypeMark, f.AddressType),
		KeyLen:   4 + f.AddressLen,
		Interval: []uint32{4, f.AddressLen},
	})
	f.nodes = l.add(byMark("nodes"+f.Suffix, f.AddressType, f.AddressLen, nft.NetworkOrder))
	f.saturated = l.add(f.addressSet("saturated"+f.Suffix, saturationTimeout))

	f.fragments = l.add(toMark("fragments"+f.Suffix, f.datagramType(), f.datagramLen()))
	f.fragments.Timeout = fragmentTimeout
	f.fragments.Size = maxDatagrams
	f.fragmentRates = l.add(f.addressSet("fragment_rates"+f.Suffix, fragmentTimeout))
	return &f
}

// addressSet describes a set of addresses. They do not expire if timeout is 0.
func (f *family) addressSet(name string, timeout time.Duration) *nft.Set {
	return &nft.Set{
		Name:     name,
		KeyType:  f.AddressType,
		KeyLen:   f.AddressLen,
		Timeout:  timeout,
		Userdata: nft.ByteOrders(nft.NetworkOrder, nft.OrderOfFields),
	}
}

func (f *family) datagramType() uint32 { return nft.Concat(f.AddressType, f.AddressType, nft.TypeMark) }
func (f *family) datagramLen() uint32  { return 2*f.AddressLen + 4 }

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

// The key of a flow is its socket, followed by the client's address and port.

func (f *family) flowType() uint32 { return nft.Concat(f.SocketType(), f.AddressType, nft.TypePort) }
func (f *family) flowLen() uint32  { return f.SocketLen() + f.AddressLen + 4 }

// flowKey identifies a flow.
type flowKey struct {
	socket lb.Socket
	client netip.AddrPort
}

func (k flowKey) bytes() []byte { return appendAddrPort(nft.SocketKey(k.socket), k.client) }

func (f *family) decodeFlowKey(b []byte) flowKey {
	client := b[f.SocketLen():]
	address, _ := netip.AddrFromSlice(client[:f.AddressLen])
	return flowKey{f.decodeSocket(b), netip.AddrPortFrom(address, binary.BigEndian.Uint16(client[f.AddressLen:]))}
}

// decodeSocket returns the socket at the start of a key.
func (f *family) decodeSocket(key []byte) lb.Socket {
	s, _ := nft.DecodeSocket(key[:f.SocketLen()])
	return s
}

func appendAddrPort(b []byte, a netip.AddrPort) []byte {
	return nft.AppendPort(append(b, a.Addr().AsSlice()...), a.Port())
}

func slotKey(profile mark, slot int) []byte {
	return binary.NativeEndian.AppendUint32(profile.bytes(), uint32(slot))
}
