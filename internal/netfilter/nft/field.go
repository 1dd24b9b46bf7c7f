package nft

import (
	"encoding/binary"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Field is a value that a rule can load, such as a part of a header or the result of a lookup.
type Field struct {
	// length is in bytes.
	length uint32
	load   func(register uint32) Rule
}

// A rule has 64 bytes of registers. Every 4 bytes have a number, and every 16 also have an older one.
const (
	firstRegister  = unix.NFT_REG_1
	secondRegister = unix.NFT_REG_2
	// valueRegister follows the longest key.
	valueRegister = unix.NFT_REG_4
)

// registerAt returns the register at a byte offset. Like nft, it prefers the older number.
func registerAt(offset uint32) uint32 {
	if offset%16 == 0 {
		return unix.NFT_REG_1 + offset/16
	}
	return smallRegisterAt(offset)
}

func smallRegisterAt(offset uint32) uint32 { return unix.NFT_REG32_00 + offset/4 }

// offsetOf is the inverse of registerAt and smallRegisterAt.
func offsetOf(register uint32) uint32 {
	if register < unix.NFT_REG32_00 {
		return (register - unix.NFT_REG_1) * 16
	}
	return (register - unix.NFT_REG32_00) * 4
}

func (f Field) paddedLength() uint32 { return (f.length + 3) &^ 3 }

// then loads the field into the first register, for the expressions that follow.
func (f Field) then(next ...expr.Any) Rule { return Join(f.load(firstRegister), next) }

// Host32 encodes a value in host byte order, which marks, interface indexes and hashes have.
func Host32(value uint32) []byte { return binary.NativeEndian.AppendUint32(nil, value) }

// Network16 encodes a value in network byte order, which ports have.
func Network16(value uint16) []byte { return binary.BigEndian.AppendUint16(nil, value) }

// Constant is a fixed value.
func Constant(value ...byte) Field {
	return Field{uint32(len(value)), func(register uint32) Rule {
		return Rule{&expr.Immediate{Register: register, Data: value}}
	}}
}

func header(base expr.PayloadBase, offset, length uint32) Field {
	return Field{length, func(register uint32) Rule {
		return Rule{&expr.Payload{DestRegister: register, Base: base, Offset: offset, Len: length}}
	}}
}

// NetworkHeader is a range of bytes in the IP header.
func NetworkHeader(offset, length uint32) Field {
	return header(expr.PayloadBaseNetworkHeader, offset, length)
}

// TransportHeader is a range of bytes after the IP header.
func TransportHeader(offset, length uint32) Field {
	return header(expr.PayloadBaseTransportHeader, offset, length)
}

// FragmentHeader is a range of bytes in the fragment header of IPv6.
func FragmentHeader(offset, length uint32) Field {
	return Field{length, func(register uint32) Rule {
		return Rule{&expr.Exthdr{DestRegister: register, Type: unix.IPPROTO_FRAGMENT, Offset: offset, Len: length}}
	}}
}

// EtherSource is `ether saddr`.
func EtherSource() Field { return header(expr.PayloadBaseLLHeader, 6, 6) }

// EtherType is `ether type`.
func EtherType() Field { return header(expr.PayloadBaseLLHeader, 12, 2) }

// SourcePort is `th sport`.
func SourcePort() Field { return TransportHeader(0, 2) }

// DestinationPort is `th dport`.
func DestinationPort() Field { return TransportHeader(2, 2) }

func metadata(key expr.MetaKey, length uint32) Field {
	return Field{length, func(register uint32) Rule { return Rule{&expr.Meta{Key: key, Register: register}} }}
}

// PacketMark is `meta mark`.
func PacketMark() Field { return metadata(expr.MetaKeyMARK, 4) }

// PacketType is `meta pkttype`.
func PacketType() Field { return metadata(expr.MetaKeyPKTTYPE, 1) }

// NetworkProtocol is `meta protocol`.
func NetworkProtocol() Field { return metadata(expr.MetaKeyPROTOCOL, 2) }

// TransportProtocol is `meta l4proto`.
func TransportProtocol() Field { return metadata(expr.MetaKeyL4PROTO, 1) }

// InputInterface is `iif`. It is 0 for the packets that this host sends.
func InputInterface() Field { return metadata(expr.MetaKeyIIF, 4) }

// SocketGroup is `meta skgid`, the GID of the process that created the packet's socket. A rule with it never
// matches a forwarded packet.
func SocketGroup() Field { return metadata(expr.MetaKeySKGID, 4) }

// InputName is `iifname`, padded with zeros.
func InputName() Field { return metadata(expr.MetaKeyIIFNAME, unix.IFNAMSIZ) }

// OutputName is `oifname`, padded with zeros.
func OutputName() Field { return metadata(expr.MetaKeyOIFNAME, unix.IFNAMSIZ) }

// OutputInterface is `oif`.
func OutputInterface() Field { return metadata(expr.MetaKeyOIF, 4) }

func conntrack(key expr.CtKey, length uint32) Field {
	return Field{length, func(register uint32) Rule { return Rule{&expr.Ct{Key: key, Register: register}} }}
}

// ConntrackMark is `ct mark`.
func ConntrackMark() Field { return conntrack(expr.CtKeyMARK, 4) }

// original is a field of the connection's original direction.
func original(key, length uint32) Field { return tupleField(directionOriginal, key, length) }

func tupleField(direction uint8, key, length uint32) Field {
	return Field{length, func(register uint32) Rule {
		var a nl.Attrs
		a.U32(unix.NFTA_CT_KEY, key)
		a.U32(unix.NFTA_CT_DREG, register)
		a.U8(unix.NFTA_CT_DIRECTION, direction)
		return Rule{rawExpr{name: "ct", attrs: a}}
	}}
}

// OriginalPort is the port that the client connected to.
func OriginalPort() Field { return original(unix.NFT_CT_PROTO_DST, 2) }

// OriginalSourcePort is the port of the client.
func OriginalSourcePort() Field { return original(unix.NFT_CT_PROTO_SRC, 2) }

func route(query expr.Fib) Field {
	return Field{4, func(register uint32) Rule {
		fib := query
		fib.Register = register
		return Rule{&fib}
	}}
}

// InterfaceToDestination is `fib daddr oif`.
func InterfaceToDestination() Field { return route(expr.Fib{FlagDADDR: true, ResultOIF: true}) }

// InterfaceToSource is `fib saddr oif`.
func InterfaceToSource() Field { return route(expr.Fib{FlagSADDR: true, ResultOIF: true}) }

// InterfaceToSourceWithMark is `fib saddr . mark oif`.
func InterfaceToSourceWithMark() Field {
	return route(expr.Fib{FlagSADDR: true, FlagMARK: true, ResultOIF: true})
}

// Key concatenates fields, each padded to a multiple of 4 bytes.
func Key(fields ...Field) Field { return concatenate(fields, registerAt) }

// concatenate loads fields into consecutive registers, so that they form one key. numbering converts a byte offset to
// the number of a register.
func concatenate(fields []Field, numbering func(offset uint32) uint32) Field {
	var length uint32
	for _, f := range fields {
		length += f.paddedLength()
	}

	return Field{length, func(register uint32) (loads Rule) {
		offset := offsetOf(register)
		for _, f := range fields {
			loads = append(loads, f.load(numbering(offset))...)
			offset += f.paddedLength()
		}
		return loads
	}}
}

// Hash describes a Jenkins hash.
type Hash struct {
	Modulus, Seed uint32
	// Scratch is the byte offset of the registers for the input. It must lie beyond the Key that the hash is part of.
	Scratch uint32
}

// Of is the hash of some fields.
func (h Hash) Of(fields ...Field) Field {
	input := concatenate(fields, smallRegisterAt)
	scratch := smallRegisterAt(h.Scratch)
	return Field{4, func(register uint32) Rule {
		return append(input.load(scratch), &expr.Hash{
			SourceRegister: scratch,
			DestRegister:   register,
			Length:         input.length,
			Modulus:        h.Modulus,
			Seed:           h.Seed,
			Type:           expr.HashTypeJenkins,
		})
	}}
}

// Masked keeps only the bits in mask.
func (f Field) Masked(mask ...byte) Field { return f.Bitwise(mask, make([]byte, len(mask))) }

// Bitwise is f & mask ^ xor.
func (f Field) Bitwise(mask, xor []byte) Field {
	return Field{f.length, func(register uint32) Rule {
		bitwise := &expr.Bitwise{SourceRegister: register, DestRegister: register, Len: f.length, Mask: mask, Xor: xor}
		return append(f.load(register), bitwise)
	}}
}

// InNetworkOrder converts an integer from host byte order, as the keys of sets with ranges require.
func (f Field) InNetworkOrder() Field {
	return Field{f.length, func(register uint32) Rule {
		convert := &expr.Byteorder{SourceRegister: register, DestRegister: register, Op: expr.ByteorderHton, Len: f.length, Size: f.length}
		return append(f.load(register), convert)
	}}
}

// Lookup is the value of a key in a map. The rule ends if the map lacks the key.
func (s *Set) Lookup(key Field) Field {
	return Field{s.DataLen, func(register uint32) Rule {
		lookup := &expr.Lookup{SourceRegister: register, DestRegister: register, IsDestRegSet: true, SetName: s.Name}
		return append(key.load(register), lookup)
	}}
}
