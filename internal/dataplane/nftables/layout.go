package nftables

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"fairlead.dev/fairlead/internal/lb"
	"golang.org/x/sys/unix"
)

const (
	// slots is the number of hash buckets that clients are spread over. All proxies must use the same
	// slots and hashSeed to choose the same target for a client.
	slots    = 256
	hashSeed = 0x5eed
)

// family holds the sets, chain names and header offsets for IPv4 or IPv6.
type family struct {
	suffix           string
	nfproto          byte
	addrType         uint32
	addrLen          int
	saddr            uint32 // offset of the source address in the network header
	daddr            uint32
	typeofAddress    []byte
	frontends, ports *set
	slots            *set
	vips             *set
	reply            pathCheck
	// splitMarks and splitPorts hold the buckets of the frontends with weighted backends.
	splitMarks, splitPorts *set
	// assigned holds the load balancer addresses that Fairlead itself added to the host.
	assigned    *set
	targetAddrs *set
	// restrictedFrontends replaces the frontends map for load balancer ports that accept only certain
	// client IP ranges. The rules consult it after checking the client's address.
	restrictedFrontends *set
	// restricted maps each such port to the ID of its sourceList, and sources holds the ranges by ID.
	restricted, sources *set
	// idleTimeouts maps a port to the chain that sets its conntrack timeout.
	idleTimeouts                *set
	registers                   registers
	vip, selectChain, translate string // chain names
}

// registers holds the register numbers that the nft command would choose. With other numbers, nft
// cannot print the rules.
type registers struct {
	proto, port          uint32 // registers for the protocol and port in a multi-field set key that starts in register 1
	hashSource, hashPort uint32
}

// Data type IDs that `nft list` uses to format set elements.
const (
	typeMark    = 19
	typeIPv4    = 7
	typeIPv6    = 8
	typeService = 13
	typeProto   = 12
	typeInteger = 4
	typeBits    = 6
)

func concat(types ...uint32) (out uint32) {
	for _, t := range types {
		out = out<<typeBits | t
	}
	return out
}

// set is a named set or map of the table.
type set struct {
	name            string
	keyType, keyLen uint32
	dataType        uint32
	dataLen         uint32
	interval        []uint32 // field lengths of the key, for sets that match ranges on several fields
	counter         bool
	userdata        []byte
	id              uint32
	// timeout is the lifetime of elements that the packet rules add. It is 0 if elements do not
	// expire.
	timeout time.Duration
}

func (s *set) isMap() bool { return s.dataType != 0 }

// layout describes the static part of the table: its sets, chains and rules, without set elements.
type layout struct {
	table  string
	v4, v6 *family
	// targetPorts holds the target ports of load balancers that preserve client IPs. The key also
	// includes the protocol, because the kernel stores a port-only set as a bitmap, which is slow to
	// update.
	targetPorts *set
	marks       *set
	sets        []*set
	version     string

	forward pathCheck
	// reused holds the marks of the entries for which reusedPortChain has just dropped a SYN.
	reused *set

	// limited holds the marks of tenants that are at their connection limit.
	limited       *set
	disableLimits bool
}

func newLayout(table string) *layout {
	l := &layout{table: table}
	l.v4 = l.newFamily(family{
		suffix: "4", nfproto: unix.NFPROTO_IPV4, addrType: typeIPv4, addrLen: 4, saddr: 12, daddr: 16,
		typeofAddress: typeofPayload(0x0c, 0x0c), vip: "vip4", selectChain: "select_target4", translate: "translate4",
		registers: registers{proto: 9, port: 10, hashSource: 14, hashPort: 15},
	})
	l.v6 = l.newFamily(family{
		suffix: "6", nfproto: unix.NFPROTO_IPV6, addrType: typeIPv6, addrLen: 16, saddr: 8, daddr: 24,
		typeofAddress: typeofPayload(0x0d, 0x09), vip: "vip6", selectChain: "select_target6", translate: "translate6",
		registers: registers{proto: 2, port: 13, hashSource: 14, hashPort: 18},
	})
	l.targetPorts = l.add(&set{name: "target_ports", keyType: concat(typeProto, typeService), keyLen: 8})
	l.marks = l.add(&set{name: "marks", keyType: typeMark, keyLen: 4, userdata: userdataHost})
	l.limited = l.add(&set{name: "limited", keyType: typeMark, keyLen: 4, timeout: limitTimeout, counter: true, userdata: userdataHost})
	l.reused = l.add(&set{name: "reused", keyType: typeMark, keyLen: 4, timeout: reuseTimeout, userdata: userdataHost})
	l.forward = l.newForwardCheck()
	l.v4.reply = l.newReplyCheck(l.v4)
	l.v6.reply = l.newReplyCheck(l.v6)
	b := &nl.Batch{}
	l.addTo(b, "")
	h := fnv.New64a()
	h.Write(b.Bytes())
	l.version = fmt.Sprintf("%016x", h.Sum64())
	return l
}

func (l *layout) add(s *set) *set {
	s.id = uint32(len(l.sets) + 1)
	l.sets = append(l.sets, s)
	return s
}

func (l *layout) newFamily(f family) *family {
	frontend := concat(f.addrType, typeProto, typeService)
	length := uint32(f.addrLen) + 8
	f.frontends = l.add(&set{name: "frontends" + f.suffix, keyType: frontend, keyLen: length, dataType: typeMark, dataLen: 4, counter: true, userdata: userdataHostData})
	f.ports = l.add(&set{name: "ports" + f.suffix, keyType: frontend, keyLen: length, dataType: typeService, dataLen: 2, userdata: userdataNetData})
	f.slots = l.add(&set{name: "slots" + f.suffix, keyType: concat(typeMark, typeInteger), keyLen: 8, dataType: f.addrType, dataLen: uint32(f.addrLen), userdata: userdataTypeof(userdataNetData, f.typeofAddress, typeofMark, typeofHash)})
	f.vips = l.add(&set{name: "vips" + f.suffix, keyType: f.addrType, keyLen: uint32(f.addrLen), userdata: userdataNet})
	f.assigned = l.add(&set{name: "assigned" + f.suffix, keyType: f.addrType, keyLen: uint32(f.addrLen), userdata: userdataNet})
	f.targetAddrs = l.add(&set{name: "targets" + f.suffix, keyType: f.addrType, keyLen: uint32(f.addrLen), userdata: userdataNet})
	f.restrictedFrontends = l.add(&set{name: "restricted_frontends" + f.suffix, keyType: frontend, keyLen: length, dataType: typeMark, dataLen: 4, counter: true, userdata: userdataHostData})
	f.restricted = l.add(&set{name: "restricted" + f.suffix, keyType: frontend, keyLen: length, dataType: typeMark, dataLen: 4, userdata: userdataHostData})
	f.sources = l.add(&set{name: "sources" + f.suffix, keyType: concat(typeMark, f.addrType), keyLen: 4 + uint32(f.addrLen), interval: []uint32{4, uint32(f.addrLen)}})
	f.idleTimeouts = l.add(&set{name: "idle_timeouts" + f.suffix, keyType: frontend, keyLen: length, dataType: unix.NFT_DATA_VERDICT})
	bucket, key := concat(frontend, typeInteger), [][]byte{f.typeofAddress, typeofProtocol, typeofPort, typeofHash}
	f.splitMarks = l.add(&set{name: "split_marks" + f.suffix, keyType: bucket, keyLen: length + 4, dataType: typeMark, dataLen: 4, userdata: userdataTypeof(userdataHostData, typeofMark, key...)})
	f.splitPorts = l.add(&set{name: "split_ports" + f.suffix, keyType: bucket, keyLen: length + 4, dataType: typeService, dataLen: 2, userdata: userdataTypeof(userdataNetData, typeofPort, key...)})
	return &f
}

// frontends returns the nftables maps that have one element, with a connection counter, per load
// balancer port.
func (l *layout) frontends() []*set {
	return []*set{l.v4.frontends, l.v4.restrictedFrontends, l.v6.frontends, l.v6.restrictedFrontends}
}

func (l *layout) familyOf(a netip.Addr) *family {
	if a.Is4() {
		return l.v4
	}
	return l.v6
}

// ipProtocols lists the IP protocol numbers that can be load balanced.
var ipProtocols = []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP}

func protocolNumber(p lb.Protocol) byte {
	switch p {
	case lb.TCP:
		return unix.IPPROTO_TCP
	case lb.UDP:
		return unix.IPPROTO_UDP
	case lb.SCTP:
		return unix.IPPROTO_SCTP
	}
	return 0
}

func protocolOf(n byte) lb.Protocol {
	switch n {
	case unix.IPPROTO_TCP:
		return lb.TCP
	case unix.IPPROTO_UDP:
		return lb.UDP
	case unix.IPPROTO_SCTP:
		return lb.SCTP
	}
	return ""
}

// Each field of a multi-field set key is padded to a multiple of 4 bytes. Conntrack marks and hash
// bucket numbers use host byte order, and all other fields use network byte order.

func frontendKey(s lb.Socket) []byte {
	k := append(make([]byte, 0, 40), s.Address.AsSlice()...)
	k = append(k, protocolNumber(s.Protocol), 0, 0, 0)
	return append(binary.BigEndian.AppendUint16(k, s.Port), 0, 0)
}

func socketOf(key []byte) (lb.Socket, bool) {
	n := len(key) - 8
	a, ok := netip.AddrFromSlice(key[:max(n, 0)])
	if !ok {
		return lb.Socket{}, false
	}
	return lb.Socket{Address: a, Protocol: protocolOf(key[n]), Port: binary.BigEndian.Uint16(key[n+4:])}, true
}

func markKey(m mark) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(m)) }

func slotKey(m mark, slot int) []byte {
	return binary.NativeEndian.AppendUint32(binary.NativeEndian.AppendUint32(make([]byte, 0, 8), uint32(m)), uint32(slot))
}

func targetPortKey(p uint16) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{unix.IPPROTO_TCP, 0, 0, 0}, p), 0, 0)
}

func portValue(p uint16) []byte { return binary.BigEndian.AppendUint16(nil, p) }

func u32le(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }

// The nft command needs this user data to print a set. It encodes byte orders and `typeof`
// expressions.
var (
	userdataNet      = append([]byte{0, 4}, u32le(2)...)
	userdataHost     = append([]byte{0, 4}, u32le(1)...)
	userdataHostData = append([]byte{0, 4, 0, 0, 0, 0, 1, 4}, u32le(1)...)
	userdataNetData  = append([]byte{0, 4, 0, 0, 0, 0, 1, 4}, u32le(2)...)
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
		nested = append(nested, userdataItem(i, u32le(a))...)
	}
	return append(userdataItem(0, u32le(kind)), userdataItem(1, nested)...)
}

func typeofPayload(header, field uint32) []byte { return typeofExpr(0x07, header, field) }

// userdataTypeof returns the user data of a map whose key is a concatenation.
func userdataTypeof(byteOrders, value []byte, key ...[]byte) []byte {
	const concatenation = 0x0d
	var fields []byte
	for i, k := range key {
		fields = append(fields, userdataItem(i, k)...)
	}
	return slices.Concat(byteOrders, userdataItem(3, append(userdataItem(0, u32le(concatenation)), userdataItem(1, fields)...)),
		userdataItem(4, value), userdataItem(6, u32le(0)))
}
