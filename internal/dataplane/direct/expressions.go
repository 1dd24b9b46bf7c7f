package direct

import (
	"encoding/binary"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The functions in this file build the parts of rules. They use registers in the way that the nft command
// expects, so that `nft list` can print the rules.

// rule is a rule, or a part of one.
type rule = []expr.Any

func join(parts ...rule) rule { return slices.Concat(parts...) }

const (
	flagFIN, flagSYN, flagRST, flagACK = 0x01, 0x02, 0x04, 0x10

	// valueRegister follows the longest key.
	valueRegister = unix.NFT_REG_4
	// dynsetDelete is NFT_DYNSET_OP_DELETE.
	dynsetDelete = 2
)

// register returns the register at a byte offset. Every fourth one has a second, older number.
func register(offset uint32) uint32 {
	if offset%16 == 0 {
		return unix.NFT_REG_1 + offset/16
	}
	return unix.NFT_REG32_00 + offset/4
}

// field is a value that a rule can load into a register. Its length is in bytes.
type field struct {
	length uint32
	load   func(register uint32) expr.Any
}

func header(base expr.PayloadBase, offset, length uint32) field {
	return field{length, func(register uint32) expr.Any {
		return &expr.Payload{DestRegister: register, Base: base, Offset: offset, Len: length}
	}}
}

func network(offset, length uint32) field {
	return header(expr.PayloadBaseNetworkHeader, offset, length)
}

func transport(offset, length uint32) field {
	return header(expr.PayloadBaseTransportHeader, offset, length)
}

func fragmentHeader(offset, length uint32) field {
	return field{length, func(register uint32) expr.Any {
		return &expr.Exthdr{DestRegister: register, Type: unix.IPPROTO_FRAGMENT, Offset: offset, Len: length}
	}}
}

func metadata(key expr.MetaKey, length uint32) field {
	return field{length, func(register uint32) expr.Any { return &expr.Meta{Key: key, Register: register} }}
}

func constant(m mark) field {
	return field{4, func(register uint32) expr.Any { return &expr.Immediate{Register: register, Data: m.bytes()} }}
}

func packetMark() field { return metadata(expr.MetaKeyMARK, 4) }

func transportProtocol() field { return metadata(expr.MetaKeyL4PROTO, 1) }

// load loads a concatenation of fields into the first registers.
func load(fields ...field) rule {
	loads, _ := loadAt(0, fields...)
	return loads
}

func loadAt(offset uint32, fields ...field) (loads rule, length uint32) {
	for _, f := range fields {
		loads = append(loads, f.load(register(offset+length)))
		length += (f.length + 3) &^ 3
	}
	return loads, length
}

func (f field) compare(op expr.CmpOp, value ...byte) rule {
	return rule{f.load(1), &expr.Cmp{Op: op, Register: 1, Data: value}}
}

func (f field) is(value ...byte) rule { return f.compare(expr.CmpOpEq, value...) }

func (f field) inRange(first, last byte) rule {
	return append(f.compare(expr.CmpOpGte, first), &expr.Cmp{Op: expr.CmpOpLte, Register: 1, Data: []byte{last}})
}

func (f field) masked(mask ...byte) rule {
	return rule{f.load(1), &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: f.length, Mask: mask, Xor: make([]byte, f.length)}}
}

// hasAny matches if one of the bits in mask is set.
func (f field) hasAny(mask ...byte) rule {
	return append(f.masked(mask...), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, f.length)})
}

// hasBits matches if the bits in mask equal value.
func (f field) hasBits(mask, value []byte) rule {
	return append(f.masked(mask...), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value})
}

func hasMarkBit(bit mark) rule { return packetMark().hasAny(bit.bytes()...) }

func lacksMarkBit(bit mark) rule { return packetMark().hasBits(bit.bytes(), mark(0).bytes()) }

func isTCP() rule { return transportProtocol().is(unix.IPPROTO_TCP) }

func isUDP() rule { return transportProtocol().is(unix.IPPROTO_UDP) }

func tcpFlags() field { return transport(13, 1) }

func isSYN() rule {
	return join(isTCP(), tcpFlags().hasBits([]byte{flagSYN | flagACK}, []byte{flagSYN}))
}

func hasTCPFlag(flags byte) rule { return join(isTCP(), tcpFlags().hasAny(flags)) }

func bigEndian(value uint16) []byte { return binary.BigEndian.AppendUint16(nil, value) }

func accept() rule { return rule{&expr.Verdict{Kind: expr.VerdictAccept}} }

func drop() rule { return rule{&expr.Verdict{Kind: expr.VerdictDrop}} }

func leaveChain() rule { return rule{&expr.Verdict{Kind: expr.VerdictReturn}} }

func jump(chain string) rule { return rule{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }

func goTo(chain string) rule { return rule{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }

func count(counter string) rule { return rule{&expr.Objref{Type: nft.ObjectCounter, Name: counter}} }

// acceptUnmarked passes a packet to the IP stack, where other programs use the mark.
func acceptUnmarked() rule { return join(load(constant(0)), setMark(), accept()) }

// The following parts operate on a key that has just been loaded.

func setMark() rule {
	return rule{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true}}
}

func isIn(s *nft.Set) rule { return rule{&expr.Lookup{SourceRegister: 1, SetName: s.Name}} }

func isNotIn(s *nft.Set) rule {
	return rule{&expr.Lookup{SourceRegister: 1, SetName: s.Name, Invert: true}}
}

func mapTo(s *nft.Set, from, to uint32) expr.Any {
	return &expr.Lookup{SourceRegister: from, DestRegister: to, IsDestRegSet: true, SetName: s.Name}
}

// markFrom sets the mark to the key's value in a map. The rule ends if the map lacks the key.
func markFrom(s *nft.Set) rule { return join(rule{mapTo(s, 1, 1)}, setMark()) }

// record adds the key to a set, or renews it. The rule ends if the set is full. In a map, a new key gets the
// packet's mark as its value. A timeout of 0 selects that of the set.
func record(s *nft.Set, timeout time.Duration) rule {
	return change(s, unix.NFT_DYNSET_OP_UPDATE, timeout)
}

func forget(s *nft.Set) rule { return change(s, dynsetDelete, 0) }

func change(s *nft.Set, operation uint32, timeout time.Duration) rule {
	dynset := &expr.Dynset{SrcRegKey: 1, SetName: s.Name, Operation: operation, Timeout: timeout}
	if s.DataType == 0 {
		return rule{dynset}
	}
	dynset.SrcRegData = valueRegister
	return rule{packetMark().load(valueRegister), dynset}
}

// dispatch continues in the chain that a verdict map has for the cache bits of the mark.
func dispatch(s *nft.Set) rule {
	return append(packetMark().masked(markCache.bytes()...), mapTo(s, 1, unix.NFT_REG_VERDICT))
}

// flowFields locates the identity of a flow in a packet.
type flowFields struct{ address, protocol, port, client, clientPort field }

// ownFlow returns the fields of a packet from the client.
func (f *family) ownFlow() flowFields {
	return flowFields{
		address:    network(f.destination, f.addressLen),
		protocol:   transportProtocol(),
		port:       transport(2, 2),
		client:     network(f.source, f.addressLen),
		clientPort: transport(0, 2),
	}
}

// quotedFlow returns the fields of an ICMP error, which quotes a packet from the node to the client.
func (f *family) quotedFlow() flowFields {
	const icmpHeaderLen = 8
	return flowFields{
		address:    network(f.destination, f.addressLen),
		protocol:   transport(icmpHeaderLen+f.protocol, 1),
		port:       transport(icmpHeaderLen+f.headerLen, 2),
		client:     transport(icmpHeaderLen+f.destination, f.addressLen),
		clientPort: transport(icmpHeaderLen+f.headerLen+2, 2),
	}
}

func (f flowFields) socket() rule { return load(f.address, f.protocol, f.port) }

func (f flowFields) key() rule { return load(f.address, f.protocol, f.port, f.client, f.clientPort) }

// markFromSlot returns rules that replace a profile's mark with the node that a map has for the client's
// slot, and then continue with next.
func (f flowFields) markFromSlot(slots *nft.Set, next rule) []rule {
	return []rule{
		join(lacksMarkBit(markHashClientIP), loadSlotKey(f.client, f.clientPort), markFrom(slots), next),
		join(hasMarkBit(markHashClientIP), loadSlotKey(f.client), markFrom(slots), next),
	}
}

func loadSlotKey(hashed ...field) rule {
	const scratchOffset = 24
	loads, length := loadAt(scratchOffset, hashed...)
	hash := &expr.Hash{
		SourceRegister: register(scratchOffset),
		DestRegister:   register(4),
		Length:         length,
		Modulus:        slotCount,
		Seed:           hashSeed,
		Type:           expr.HashTypeJenkins,
	}
	return join(load(packetMark()), loads, rule{hash})
}

// isReceived matches the family's packets by their Ethernet type, and so not those with a VLAN tag. Such a
// packet passes the hook again on its VLAN interface.
func (f *family) isReceived() rule {
	return header(expr.PayloadBaseLLHeader, 12, 2).is(bigEndian(f.etherType)...)
}

// implied is true for every packet in the family's chains. nft needs it to print the names of fields.
func (f *family) implied() rule {
	return metadata(expr.MetaKeyPROTOCOL, 2).is(bigEndian(f.etherType)...)
}

func (f *family) isIPv4() bool { return f.nfproto == unix.NFPROTO_IPV4 }

// isLaterFragment matches the fragments that have no transport header.
func (f *family) isLaterFragment() rule {
	if f.isIPv4() {
		return network(6, 2).hasAny(0x1f, 0xff)
	}
	return fragmentHeader(2, 2).hasAny(0xff, 0xf8)
}

func (f *family) hasMoreFragments() rule {
	if f.isIPv4() {
		return network(6, 2).hasAny(0x20, 0)
	}
	return fragmentHeader(3, 1).hasAny(1)
}

// datagram loads the key that the fragments of a datagram share.
func (f *family) datagram() rule {
	id := fragmentHeader(4, 4)
	if f.isIPv4() {
		id = network(4, 2)
	}
	return load(network(f.source, f.addressLen), network(f.destination, f.addressLen), id)
}

// isICMPError matches "destination unreachable", which includes "fragmentation needed", and "packet too big".
func (f *family) isICMPError() rule {
	icmpType := transport(0, 1)
	if f.isIPv4() {
		return join(transportProtocol().is(f.icmp), icmpType.is(3))
	}
	return join(transportProtocol().is(f.icmp), icmpType.inRange(1, 2))
}

func (f *family) setTTL(ttl byte) rule {
	write := &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.ttl, Len: 1}
	if !f.isIPv4() {
		return rule{&expr.Immediate{Register: 1, Data: []byte{ttl}}, write}
	}

	// The kernel updates the checksum in 16-bit words, so write the TTL together with the protocol.
	write.Len = 2
	write.CsumType = expr.CsumTypeInet
	write.CsumOffset = 10
	replace := &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: []byte{0, 0xff}, Xor: []byte{ttl, 0}}
	return join(load(network(f.ttl, 2)), rule{replace, write})
}

// forward sends a packet to the node in its mark, and decrements its TTL.
func (f *family) forward(devices *nft.Set) rule {
	const attrDevice, attrAddress, attrFamily = 1, 2, 3
	var attrs nl.Attrs
	attrs.U32(attrDevice, 1)
	attrs.U32(attrAddress, 2)
	attrs.U32(attrFamily, f.nfproto)
	return rule{
		packetMark().load(1), mapTo(devices, 1, 1),
		packetMark().load(2), mapTo(f.nodes, 2, 2),
		nft.RawExpr{Name: "fwd", Attrs: attrs},
	}
}
