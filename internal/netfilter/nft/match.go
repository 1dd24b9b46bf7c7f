package nft

import (
	"encoding/binary"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Flags of a TCP segment.
const FIN, SYN, RST, ACK = 0x01, 0x02, 0x04, 0x10

// Bits for HasState.
const (
	StateInvalid     = expr.CtStateBitINVALID
	StateEstablished = expr.CtStateBitESTABLISHED
	StateRelated     = expr.CtStateBitRELATED
	StateNew         = expr.CtStateBitNEW
	StateUntracked   = expr.CtStateBitUNTRACKED
)

// Bits for HasStatus.
const (
	StatusAssured = 1 << 2
	StatusSNAT    = 1 << 4
	StatusDNAT    = 1 << 5
)

const (
	directionOriginal, directionReply = 0, 1
	labelsLen                         = 16
)

func compare(op expr.CmpOp, value ...byte) expr.Any {
	return &expr.Cmp{Op: op, Register: firstRegister, Data: value}
}

// Is matches if the field equals value.
func (f Field) Is(value ...byte) Rule { return f.then(compare(expr.CmpOpEq, value...)) }

// IsNot matches if the field differs from value.
func (f Field) IsNot(value ...byte) Rule { return f.then(compare(expr.CmpOpNeq, value...)) }

// IsAbove matches if a field of one byte exceeds value.
func (f Field) IsAbove(value byte) Rule { return f.then(compare(expr.CmpOpGt, value)) }

// IsBelow matches if a field in network byte order is less than value.
func (f Field) IsBelow(value ...byte) Rule { return f.then(compare(expr.CmpOpLt, value...)) }

// InRange matches if a field of one byte is in an inclusive range.
func (f Field) InRange(first, last byte) Rule {
	return f.then(compare(expr.CmpOpGte, first), compare(expr.CmpOpLte, last))
}

// HasAny matches if one of the bits in mask is set.
func (f Field) HasAny(mask ...byte) Rule { return f.Masked(mask...).IsNot(make([]byte, f.length)...) }

// HasNone matches if none of the bits in mask is set.
func (f Field) HasNone(mask ...byte) Rule { return f.Masked(mask...).Is(make([]byte, f.length)...) }

// In matches if a set has the field, and updates that element's counter. Before Linux 6.5, s cannot be a map.
func (f Field) In(s *Set) Rule { return f.then(s.membership()) }

// NotIn matches if a set lacks the field.
func (f Field) NotIn(s *Set) Rule {
	lookup := s.membership()
	lookup.Invert = true
	return f.then(lookup)
}

func (s *Set) membership() *expr.Lookup {
	lookup := &expr.Lookup{SourceRegister: firstRegister, SetName: s.Name}
	if s.Name == AnonymousSet {
		lookup.SetID = s.ID
	}
	return lookup
}

// IsEthernet matches the packets from an Ethernet interface.
func IsEthernet() Rule {
	return metadata(expr.MetaKeyIIFTYPE, 2).Is(binary.NativeEndian.AppendUint16(nil, unix.ARPHRD_ETHER)...)
}

// IsProtocol matches a transport protocol, such as unix.IPPROTO_SCTP.
func IsProtocol(number byte) Rule { return TransportProtocol().Is(number) }

// IsTCP matches TCP segments.
func IsTCP() Rule { return IsProtocol(unix.IPPROTO_TCP) }

// IsUDP matches UDP datagrams.
func IsUDP() Rule { return IsProtocol(unix.IPPROTO_UDP) }

func tcpFlags() Field { return TransportHeader(13, 1) }

// TCPFlagsAre matches the TCP segments that have exactly the wanted flags among those in mask.
func TCPFlagsAre(mask, want byte) Rule { return Join(IsTCP(), tcpFlags().Masked(mask).Is(want)) }

// TCPFlagsAreNot matches the TCP segments that TCPFlagsAre does not.
func TCPFlagsAreNot(mask, want byte) Rule { return Join(IsTCP(), tcpFlags().Masked(mask).IsNot(want)) }

// HasTCPFlag matches the TCP segments that have one of the flags.
func HasTCPFlag(flags byte) Rule { return TCPFlagsAreNot(flags, 0) }

// LacksTCPFlag matches the TCP segments that have none of the flags.
func LacksTCPFlag(flags byte) Rule { return TCPFlagsAre(flags, 0) }

// HasState matches if the conntrack state is one of the given ones.
func HasState(bits uint32) Rule { return conntrack(expr.CtKeySTATE, 4).HasAny(Host32(bits)...) }

// LacksState matches if the conntrack state is none of the given ones.
func LacksState(bits uint32) Rule { return conntrack(expr.CtKeySTATE, 4).HasNone(Host32(bits)...) }

// HasStatus matches if the conntrack status has one of the bits.
func HasStatus(bits uint32) Rule { return conntrack(expr.CtKeySTATUS, 4).HasAny(Host32(bits)...) }

// LacksStatus matches if the conntrack status has none of the bits.
func LacksStatus(bits uint32) Rule { return conntrack(expr.CtKeySTATUS, 4).HasNone(Host32(bits)...) }

// HasLabel matches the connections that have a conntrack label, from 0 to 127.
func HasLabel(label int) Rule {
	return conntrack(expr.CtKeyLABELS, labelsLen).HasAny(labelBits(label)...)
}

func labelBits(label int) []byte {
	bits := make([]byte, labelsLen)
	bits[label/8] = 1 << (label % 8)
	return bits
}

// IsOriginal matches the packets from the side that opened the connection.
func IsOriginal() Rule { return conntrack(expr.CtKeyDIRECTION, 1).Is(directionOriginal) }

// IsReply matches the packets to the side that opened the connection.
func IsReply() Rule { return conntrack(expr.CtKeyDIRECTION, 1).Is(directionReply) }

func destinationType() Field { return route(expr.Fib{FlagDADDR: true, ResultADDRTYPE: true}) }

// DestinationIsLocal matches the packets for an address of this host.
func DestinationIsLocal() Rule { return destinationType().Is(Host32(unix.RTN_LOCAL)...) }

// DestinationIsNotLocal matches all other packets.
func DestinationIsNotLocal() Rule { return destinationType().IsNot(Host32(unix.RTN_LOCAL)...) }

// ReachesWildcardSocket matches the packets for a socket that is bound to all addresses.
func ReachesWildcardSocket() Rule {
	return Rule{&expr.Socket{Key: expr.SocketKeyWildcard, Register: firstRegister}, compare(expr.CmpOpEq, 1)}
}

// WithinRate matches packets up to a rate, with a burst of one second.
func WithinRate(perSecond uint64) Rule { return Rule{rateLimit(perSecond)} }

// WithinRate is like the function WithinRate, with a separate limit for each key. The set stores the limits.
func (s *Set) WithinRate(key Field, perSecond uint64) Rule {
	limit := []expr.Any{rateLimit(perSecond)}
	return key.then(&expr.Dynset{SrcRegKey: firstRegister, SetName: s.Name, Operation: unix.NFT_DYNSET_OP_ADD, Exprs: limit})
}

// OverRate matches the packets that WithinRate does not.
func OverRate(perSecond uint64) Rule {
	limit := rateLimit(perSecond)
	limit.Over = true
	return Rule{limit}
}

func rateLimit(perSecond uint64) *expr.Limit {
	return &expr.Limit{Type: expr.LimitTypePkts, Rate: perSecond, Unit: expr.LimitTimeSecond, Burst: uint32(perSecond)}
}
