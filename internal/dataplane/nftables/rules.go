package nftables

import (
	"encoding/binary"

	"fairlead.dev/fairlead/internal/dataplane/nl"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Attributes and constants of nf_tables that x/sys does not have.
const (
	nftaTableHandle     = 4
	nftaTableUserdata   = 6
	nftaSetUserdata     = 13
	nftaSetExpr         = 17
	nftaSetDescConcat   = 2
	nftaElemUserdata    = 6
	nftaElemKeyEnd      = 10
	nftaElemExpressions = 11
	nftaCounterBytes    = 1
	nftaCounterPackets  = 2
	setFlagConcat       = 0x80
	objectCounter       = 1
)

// commentPrefix starts the comment that identifies an nftables table as Fairlead's. A hash of the
// table's rules and set definitions follows it.
const commentPrefix = "fairlead data plane, layout "

// encodeComment encodes s as user data that nft displays as a comment on a table or element.
func encodeComment(s string) []byte {
	return append(append([]byte{0, byte(len(s) + 1)}, s...), 0)
}

func decodeComment(userdata []byte) string {
	for len(userdata) >= 2 {
		n := int(userdata[1])
		if len(userdata) < 2+n {
			break
		}
		if userdata[0] == 0 && n > 0 {
			return string(userdata[2 : 2+n-1])
		}
		userdata = userdata[2+n:]
	}
	return ""
}

// Names of the counters for rejected packets. They are also used as metric label values.
const (
	counterNoTarget          = "no_target"
	counterDenied            = "denied"
	counterUnknownConnection = "unknown_connection"
)

// addTo adds messages to b that create the nftables table, its rules and its empty sets.
func (l *layout) addTo(b *nl.Batch, version string) {
	var a nl.Attrs
	a.String(unix.NFTA_TABLE_NAME, l.table)
	a.U32(unix.NFTA_TABLE_FLAGS, 0)
	a.Bytes(nftaTableUserdata, encodeComment(commentPrefix+version))
	b.Add(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
	for _, name := range []string{counterNoTarget, counterDenied, counterUnknownConnection} {
		addObject(b, l.table, name, objectCounter, nil)
	}
	for _, s := range l.sets {
		l.addSet(b, s)
	}
	w := &ruleWriter{b: b, table: l.table, nextID: uint32(len(l.sets) + 1)}
	chains := append(l.regularChains(w), l.baseChains(w)...)
	chains = append(chains, l.pathChains()...)
	for _, c := range chains {
		w.addChain(c)
	}
	for _, c := range chains {
		for _, r := range c.rules {
			w.addRule(c.name, r)
		}
	}
}

func addObject(b *nl.Batch, table, name string, kind uint32, data nl.Attrs) {
	var a nl.Attrs
	a.String(unix.NFTA_OBJ_TABLE, table)
	a.String(unix.NFTA_OBJ_NAME, name)
	a.U32(unix.NFTA_OBJ_TYPE, kind)
	a.Bytes(unix.NFTA_OBJ_DATA|unix.NLA_F_NESTED, data)
	b.Add(unix.NFT_MSG_NEWOBJ, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
}

func (l *layout) addSet(b *nl.Batch, s *set) {
	var a nl.Attrs
	a.String(unix.NFTA_SET_TABLE, l.table)
	a.String(unix.NFTA_SET_NAME, s.name)
	flags := uint32(0)
	if s.isMap() {
		flags |= unix.NFT_SET_MAP
	}
	if s.interval != nil {
		flags |= unix.NFT_SET_INTERVAL | setFlagConcat
	}
	if s.timeout > 0 {
		flags |= unix.NFT_SET_TIMEOUT | unix.NFT_SET_EVAL
		a.Bytes(unix.NFTA_SET_TIMEOUT, binary.BigEndian.AppendUint64(nil, uint64(s.timeout.Milliseconds())))
	}
	a.U32(unix.NFTA_SET_FLAGS, flags)
	a.U32(unix.NFTA_SET_KEY_TYPE, s.keyType)
	a.U32(unix.NFTA_SET_KEY_LEN, s.keyLen)
	if s.isMap() {
		a.U32(unix.NFTA_SET_DATA_TYPE, s.dataType)
		a.U32(unix.NFTA_SET_DATA_LEN, s.dataLen)
	}
	a.U32(unix.NFTA_SET_ID, s.id)
	if s.interval != nil {
		desc := a.Begin(unix.NFTA_SET_DESC)
		fields := a.Begin(nftaSetDescConcat)
		for _, n := range s.interval {
			f := a.Begin(unix.NFTA_LIST_ELEM)
			a.U32(1, n)
			a.End(f)
		}
		a.End(fields)
		a.End(desc)
	}
	if s.userdata != nil {
		a.Bytes(nftaSetUserdata, s.userdata)
	}
	if s.counter {
		e := a.Begin(nftaSetExpr)
		a.String(unix.NFTA_EXPR_NAME, "counter")
		a.End(a.Begin(unix.NFTA_EXPR_DATA))
		a.End(e)
	}
	b.Add(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
}

// chain describes an nftables chain. It is a base chain if kind is set.
type chain struct {
	name     string
	kind     string
	hook     uint32
	priority int32
	rules    [][]expr.Any
}

type ruleWriter struct {
	b      *nl.Batch
	table  string
	nextID uint32
}

func (w *ruleWriter) addChain(c chain) {
	var a nl.Attrs
	a.String(unix.NFTA_CHAIN_TABLE, w.table)
	a.String(unix.NFTA_CHAIN_NAME, c.name)
	if c.kind != "" {
		h := a.Begin(unix.NFTA_CHAIN_HOOK)
		a.U32(unix.NFTA_HOOK_HOOKNUM, c.hook)
		a.U32(unix.NFTA_HOOK_PRIORITY, uint32(c.priority))
		a.End(h)
		a.U32(unix.NFTA_CHAIN_POLICY, 1)
		a.String(unix.NFTA_CHAIN_TYPE, c.kind)
	}
	w.b.Add(unix.NFT_MSG_NEWCHAIN, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
}

func (w *ruleWriter) addRule(chain string, exprs []expr.Any) {
	var a nl.Attrs
	a.String(unix.NFTA_RULE_TABLE, w.table)
	a.String(unix.NFTA_RULE_CHAIN, chain)
	list := a.Begin(unix.NFTA_RULE_EXPRESSIONS)
	for _, e := range exprs {
		b, err := marshal(e)
		if err != nil { // The rules are static, so this is a programming error.
			panic(err)
		}
		a.Bytes(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, b)
	}
	a.End(list)
	w.b.Add(unix.NFT_MSG_NEWRULE, unix.NLM_F_CREATE|unix.NLM_F_APPEND, unix.NFPROTO_INET, a)
}

// rawExpr is an expression with attributes that package expr cannot encode.
type rawExpr struct {
	expr.Any // always nil; embedded only to satisfy expr.Any, which has unexported methods
	name     string
	attrs    nl.Attrs
}

func marshal(e expr.Any) ([]byte, error) {
	raw, ok := e.(rawExpr)
	if !ok {
		return expr.Marshal(unix.NFPROTO_INET, e)
	}
	var a nl.Attrs
	a.String(unix.NFTA_EXPR_NAME, raw.name)
	a.Bytes(unix.NFTA_EXPR_DATA|unix.NLA_F_NESTED, raw.attrs)
	return a, nil
}

// isSupportedProtocol matches TCP, UDP and SCTP packets.
func (w *ruleWriter) isSupportedProtocol() []expr.Any { return []expr.Any{l4proto(1), w.protocols()} }

// protocols creates an anonymous set of the supported protocols and returns a lookup in it. Each
// rule needs its own anonymous set.
func (w *ruleWriter) protocols() *expr.Lookup {
	const name = "__set%d"
	id := w.nextID
	w.nextID++
	var a nl.Attrs
	a.String(unix.NFTA_SET_TABLE, w.table)
	a.String(unix.NFTA_SET_NAME, name)
	a.U32(unix.NFTA_SET_FLAGS, unix.NFT_SET_ANONYMOUS|unix.NFT_SET_CONSTANT)
	a.U32(unix.NFTA_SET_KEY_TYPE, typeProto)
	a.U32(unix.NFTA_SET_KEY_LEN, 1)
	a.U32(unix.NFTA_SET_ID, id)
	desc := a.Begin(unix.NFTA_SET_DESC)
	a.U32(unix.NFTA_SET_DESC_SIZE, 3)
	a.End(desc)
	w.b.Add(unix.NFT_MSG_NEWSET, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
	a = nil
	a.String(unix.NFTA_SET_ELEM_LIST_TABLE, w.table)
	a.String(unix.NFTA_SET_ELEM_LIST_SET, name)
	a.U32(unix.NFTA_SET_ELEM_LIST_SET_ID, id)
	list := a.Begin(unix.NFTA_SET_ELEM_LIST_ELEMENTS)
	for _, p := range ipProtocols {
		e := a.Begin(unix.NFTA_LIST_ELEM)
		k := a.Begin(unix.NFTA_SET_ELEM_KEY)
		a.Bytes(unix.NFTA_DATA_VALUE, []byte{p})
		a.End(k)
		a.End(e)
	}
	a.End(list)
	w.b.Add(unix.NFT_MSG_NEWSETELEM, unix.NLM_F_CREATE, unix.NFPROTO_INET, a)
	return &expr.Lookup{SourceRegister: 1, SetName: name, SetID: id}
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

func count(name string) *expr.Objref { return &expr.Objref{Type: objectCounter, Name: name} }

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
func recordMark(s *set) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Dynset{SrcRegKey: 1, SetName: s.name, Operation: unix.NFT_DYNSET_OP_UPDATE},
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

func hasPacketMark(value uint32) []expr.Any {
	return []expr.Any{&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}, equal(u32le(value)...)}
}

// tcpFlags compares the TCP flags selected by mask with value.
func tcpFlags(mask, value byte, op expr.CmpOp) []expr.Any {
	return join(isTCP(), []expr.Any{transport(1, 13, 1), masked([]byte{mask}, []byte{0}), &expr.Cmp{Op: op, Register: 1, Data: []byte{value}}})
}

func lookup(s *set) *expr.Lookup { return &expr.Lookup{SourceRegister: 1, SetName: s.name} }

// loadFrontendKey loads the destination address, protocol and port, starting at register 1.
func (f *family) loadFrontendKey() []expr.Any {
	return []expr.Any{network(1, f.daddr, f.addrLen), l4proto(f.registers.proto), transport(f.registers.port, 2, 2)}
}

func (f *family) destinationIn(s *set, then expr.Any) []expr.Any {
	return join(f.match(), []expr.Any{network(1, f.daddr, f.addrLen), lookup(s), then})
}

func (f *family) sourceIn(s *set, then expr.Any) []expr.Any {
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
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: f.slots.name},
			f.setDestinationAddress(), goTo(f.translate),
		})
}

func (l *layout) families() []*family { return []*family{l.v4, l.v6} }
