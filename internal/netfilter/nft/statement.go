package nft

import (
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	"time"
)

// Accept passes the packet to the next base chain.
func Accept() Rule { return Rule{&expr.Verdict{Kind: expr.VerdictAccept}} }

// Drop discards the packet.
func Drop() Rule { return Rule{&expr.Verdict{Kind: expr.VerdictDrop}} }

// Return continues after the last Jump.
func Return() Rule { return Rule{&expr.Verdict{Kind: expr.VerdictReturn}} }

// Jump runs another chain, and then the next rule.
func Jump(chain string) Rule { return Rule{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}} }

// Goto continues in another chain, and does not come back.
func Goto(chain string) Rule { return Rule{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }

// RejectWithReset answers a TCP segment with a reset.
func RejectWithReset() Rule { return Rule{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}} }

// RejectAsUnreachable answers with the ICMP error "port unreachable".
func RejectAsUnreachable() Rule {
	return Rule{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}}
}

// Masquerade translates the connection's source to the address of the output interface.
func Masquerade() Rule { return Rule{&expr.Masq{}} }

// MasqueradeTo is like Masquerade, with a source port from an inclusive range.
func MasqueradeTo(first, last uint16) Rule {
	// The kernel ignores the range without the flag, which expr.Masq cannot combine with ports.
	var a nl.Attrs
	a.U32(unix.NFTA_MASQ_FLAGS, unix.NF_NAT_RANGE_PROTO_SPECIFIED)
	a.U32(unix.NFTA_MASQ_REG_PROTO_MIN, firstRegister)
	a.U32(unix.NFTA_MASQ_REG_PROTO_MAX, secondRegister)
	return Join(
		Constant(Network16(first)...).load(firstRegister),
		Constant(Network16(last)...).load(secondRegister),
		Rule{rawExpr{name: "masq", attrs: a}},
	)
}

// NoTrack exempts the packet from conntrack.
func NoTrack() Rule { return Rule{&expr.Notrack{}} }

// SYNProxy answers a SYN with a cookie, or checks the cookie of an ACK.
func SYNProxy(mss uint16) Rule { return Rule{&expr.SynProxy{Mss: mss}} }

// CountInRule counts the packet in the rule itself. See Conn.Packets.
func CountInRule() Rule { return Rule{&expr.Counter{}} }

// Count counts the packet in a named counter. See Table.Counters.
func Count(counter string) Rule { return UseObject(counter, ObjectCounter) }

// UseObject applies a named object to the packet.
func UseObject(name string, kind int) Rule { return Rule{&expr.Objref{Type: kind, Name: name}} }

// SetPacketMark is `meta mark set`.
func SetPacketMark(value Field) Rule {
	return value.then(&expr.Meta{Key: expr.MetaKeyMARK, Register: firstRegister, SourceRegister: true})
}

// SetConntrackMark is `ct mark set`.
func SetConntrackMark(value Field) Rule { return setConntrack(expr.CtKeyMARK, value) }

// SetLabel adds a conntrack label to the connection.
func SetLabel(label int) Rule { return setConntrack(expr.CtKeyLABELS, Constant(labelBits(label)...)) }

func setConntrack(key expr.CtKey, value Field) Rule {
	return value.then(&expr.Ct{Key: key, Register: firstRegister, SourceRegister: true})
}

// SetTCPFlags replaces the flags of a TCP segment.
func SetTCPFlags(flags byte) Rule {
	const wordOffset, checksumOffset = 12, 16
	word := TransportHeader(wordOffset, 2).Bitwise([]byte{0xff, 0}, []byte{0, flags})
	return word.then(writeWord(expr.PayloadBaseTransportHeader, wordOffset, checksumOffset))
}

// writeWord writes two bytes, because the kernel updates a header's checksum in 16-bit words.
func writeWord(base expr.PayloadBase, offset, checksumOffset uint32) expr.Any {
	return &expr.Payload{
		OperationType:  expr.PayloadWrite,
		SourceRegister: firstRegister,
		Base:           base,
		Offset:         offset,
		Len:            2,
		CsumType:       expr.CsumTypeInet,
		CsumOffset:     checksumOffset,
	}
}

// SetDestinationPort rewrites one packet. It does not update an SCTP checksum, so NAT must follow.
func SetDestinationPort(port Field) Rule {
	return port.then(writeEndpoint(unix.NFT_PAYLOAD_TRANSPORT_HEADER, 2, 2))
}

// writeEndpoint writes an address or port, and updates the TCP or UDP checksum. A UDP checksum of
// zero stays zero.
func writeEndpoint(base, offset, length uint32) rawExpr {
	var a nl.Attrs
	a.U32(unix.NFTA_PAYLOAD_SREG, firstRegister)
	a.U32(unix.NFTA_PAYLOAD_BASE, base)
	a.U32(unix.NFTA_PAYLOAD_OFFSET, offset)
	a.U32(unix.NFTA_PAYLOAD_LEN, length)
	a.U32(unix.NFTA_PAYLOAD_CSUM_FLAGS, unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR)
	return rawExpr{name: "payload", attrs: a}
}

// Duplicate sends a copy of the packet to a neighbor, and decrements the copy's TTL.
func Duplicate(device, address Field) Rule {
	dup := &expr.Dup{RegAddr: firstRegister, RegDev: secondRegister, IsRegDevSet: true}
	return Join(address.load(firstRegister), device.load(secondRegister), Rule{dup})
}

// Dispatch applies the verdict that a map has for a key, if any.
func (s *Set) Dispatch(key Field) Rule {
	return key.then(&expr.Lookup{SourceRegister: firstRegister, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true, SetName: s.Name})
}

// Record adds a key to the set, or renews its timeout. The rule ends if the set is full. In a map, a new
// key gets the packet mark as its value.
func (s *Set) Record(key Field) Rule { return s.RecordFor(key, 0) }

// RecordFor is like Record, but overrides the set's timeout.
func (s *Set) RecordFor(key Field, timeout time.Duration) Rule {
	return s.change(unix.NFT_DYNSET_OP_UPDATE, key, timeout)
}

// RecordOnce is like RecordFor, but does not renew the timeout.
func (s *Set) RecordOnce(key Field, timeout time.Duration) Rule {
	return s.change(unix.NFT_DYNSET_OP_ADD, key, timeout)
}

// Forget deletes a key from the set.
func (s *Set) Forget(key Field) Rule {
	const operationDelete = 2 // NFT_DYNSET_OP_DELETE
	return s.change(operationDelete, key, 0)
}

func (s *Set) change(operation uint32, key Field, timeout time.Duration) Rule {
	dynset := &expr.Dynset{SrcRegKey: firstRegister, SetName: s.Name, Operation: operation, Timeout: timeout}
	if s.DataType == 0 {
		return key.then(dynset)
	}
	dynset.SrcRegData = valueRegister
	return Join(key.load(firstRegister), PacketMark().load(valueRegister), Rule{dynset})
}
