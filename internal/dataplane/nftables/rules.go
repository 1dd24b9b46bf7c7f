package nftables

import (
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// commentPrefix starts the comment that identifies an nftables table as Fairlead's. A hash of the
// table's rules and set definitions follows it.
const commentPrefix = "fairlead data plane, layout "

// Names of the counters for rejected packets. They are also used as metric label values.
const (
	counterNoTarget          = "no_target"
	counterDenied            = "denied"
	counterUnknownConnection = "unknown_connection"
)

// addTo adds messages to b that create the nftables table, its rules and its empty sets.
func (l *layout) addTo(b *nl.Batch, version string) {
	l.table.Add(b, commentPrefix+version)
	for _, name := range []string{counterNoTarget, counterDenied, counterUnknownConnection} {
		l.table.AddObject(b, name, nft.ObjectCounter, nil)
	}
	for _, s := range l.sets {
		l.table.AddSet(b, s)
	}

	w := &ruleWriter{b: b, table: l.table, nextID: uint32(len(l.sets) + 1)}
	l.table.AddChains(b, slices.Concat(l.countChains(), l.regularChains(w), l.baseChains(w), l.pathChains())...)
}

// ruleWriter adds the anonymous sets that rules need to a batch.
type ruleWriter struct {
	b      *nl.Batch
	table  nft.Table
	nextID uint32
}

// isSupportedProtocol matches TCP, UDP and SCTP packets.
func (w *ruleWriter) isSupportedProtocol() []expr.Any { return []expr.Any{l4proto(1), w.protocols()} }

// protocols creates an anonymous set of the supported protocols and returns a lookup in it. Each
// rule needs its own anonymous set.
func (w *ruleWriter) protocols() *expr.Lookup {
	var elements []nft.Element
	for _, p := range ipProtocols {
		elements = append(elements, nft.Element{Key: []byte{p}})
	}
	s := &nft.Set{Name: nft.AnonymousSet, ID: w.nextID, KeyType: nft.TypeProtocol, KeyLen: 1, Size: uint32(len(elements))}
	w.nextID++

	w.table.AddSet(w.b, s)
	w.table.AddElements(w.b, s, elements)
	return &expr.Lookup{SourceRegister: 1, SetName: s.Name, SetID: s.ID}
}

// The helpers below build the same expressions as the nft command, so that `nft list` can print the
// rules.

func join(parts ...[]expr.Any) (out []expr.Any) {
	for _, p := range parts {
		out = append(out, p...)
	}
	return out
}

func network(reg, offset uint32, length int) *expr.Payload {
	return &expr.Payload{OperationType: expr.PayloadLoad, DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: uint32(length)}
}

func transport(reg, offset, length uint32) *expr.Payload {
	return &expr.Payload{OperationType: expr.PayloadLoad, DestRegister: reg, Base: expr.PayloadBaseTransportHeader, Offset: offset, Len: length}
}

func l4proto(reg uint32) *expr.Meta { return &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg} }

func equal(b ...byte) *expr.Cmp { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: b} }

func unequal(b ...byte) *expr.Cmp { return &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: b} }

func goTo(chain string) *expr.Verdict { return &expr.Verdict{Kind: expr.VerdictGoto, Chain: chain} }

func jump(chain string) *expr.Verdict { return &expr.Verdict{Kind: expr.VerdictJump, Chain: chain} }

func count(name string) *expr.Objref { return &expr.Objref{Type: nft.ObjectCounter, Name: name} }

func masked(mask, xor []byte) *expr.Bitwise {
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(mask)), Mask: mask, Xor: xor}
}

func (f *family) match() []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, equal(f.nfproto)}
}

func isProtocol(p byte) []expr.Any { return []expr.Any{l4proto(1), equal(p)} }

func isTCP() []expr.Any { return isProtocol(unix.IPPROTO_TCP) }

// destinationIsLocal matches packets addressed to this host if op is CmpOpEq, and all other packets
// if op is CmpOpNeq.
func destinationIsLocal(op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: op, Register: 1, Data: u32le(unix.RTN_LOCAL)},
	}
}

// setMarkBits writes value to the conntrack mark, changing only the bits in mask.
func setMarkBits(mask, value mark) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		masked(markKey(^mask), markKey(value)),
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true},
	}
}

// recordMark adds the conntrack mark to s, or renews its timeout.
func recordMark(s *nft.Set) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Dynset{SrcRegKey: 1, SetName: s.Name, Operation: unix.NFT_DYNSET_OP_UPDATE},
	}
}

func verdict(kind expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Verdict{Kind: kind}} }

// markBits matches packets by comparing the masked conntrack mark with value, using the operator
// op.
func markBits(mask, value mark, op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		masked(markKey(mask), markKey(0)),
		&expr.Cmp{Op: op, Register: 1, Data: markKey(value)},
	}
}

// hasState matches packets whose conntrack state is one of the given bits.
func hasState(bits uint32) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1}, masked(u32le(bits), u32le(0)), unequal(0, 0, 0, 0)}
}

func isReply() []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equal(1)}
}

func hasPacketMark(value uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, equal(u32le(value)...)}
}

// tcpFlags compares the TCP flags selected by mask with value.
func tcpFlags(mask, value byte, op expr.CmpOp) []expr.Any {
	return join(isTCP(), []expr.Any{transport(1, 13, 1), masked([]byte{mask}, []byte{0}), &expr.Cmp{Op: op, Register: 1, Data: []byte{value}}})
}

func lookup(s *nft.Set) *expr.Lookup { return &expr.Lookup{SourceRegister: 1, SetName: s.Name} }

// loadFrontendKey loads the destination address, protocol and port, starting at register 1.
func (f *family) loadFrontendKey() []expr.Any {
	return []expr.Any{network(1, f.daddr, f.addrLen), l4proto(f.registers.proto), transport(f.registers.port, 2, 2)}
}

func (f *family) destinationIn(s *nft.Set, then expr.Any) []expr.Any {
	return join(f.match(), []expr.Any{network(1, f.daddr, f.addrLen), lookup(s), then})
}

func (f *family) sourceIn(s *nft.Set, then expr.Any) []expr.Any {
	out := join(f.match(), []expr.Any{network(1, f.saddr, f.addrLen), lookup(s)})
	if then != nil {
		out = append(out, then)
	}
	return out
}

// selectTarget returns a rule that hashes the client's address to a slot in a lookup table of
// targets, and sends the packet to the target in that slot. If byFlow is true, the hash includes
// the client's port. The rule does not match if the slot is empty.
func (f *family) selectTarget(protocols []expr.Any, byFlow bool) []expr.Any {
	r, length := f.registers, uint32(f.addrLen)
	load := []expr.Any{network(r.hashSource, f.saddr, f.addrLen)}
	if byFlow {
		load, length = append(load, transport(r.hashPort, 0, 2)), length+4
	}
	return join(
		protocols, f.match(),
		[]expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}}, load,
		[]expr.Any{
			&expr.Hash{SourceRegister: r.hashSource, DestRegister: 9, Length: length, Modulus: slots, Seed: hashSeed, Type: expr.HashTypeJenkins},
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: f.slots.Name},
			f.setDestinationAddress(), goTo(f.translate),
		})
}

func (l *layout) families() []*family { return []*family{l.v4, l.v6} }
