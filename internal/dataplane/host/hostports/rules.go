package hostports

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// The package comment shows how these priorities relate to those of other tables.
const (
	redirectPriority = -103
	closePriority    = -101
	inputPriority    = -10
)

// KubeProxyMark is the conntrack mark of a connection to a load balancer that kube-proxy on this host serves. Such
// a connection reaches kube-proxy's rules even if its address is closed. It is refused unless they translate it.
const KubeProxyMark = 0x1c000000

const (
	chainRefuse   = "refuse"
	chainRedirect = "to_private_port"
	chainClose    = "close"
	chainDeliver  = "deliver"
)

const (
	flagSYN, flagRST = 0x02, 0x04
	// statusDNAT is IPS_DST_NAT, and directionReply is IP_CT_DIR_REPLY.
	statusDNAT     = 1 << 5
	directionReply = 1
)

// family holds the sets and header offsets for IPv4 or IPv6.
type family struct {
	number                           byte
	destinationOffset, addressLength uint32
	// secondField and thirdField are the registers of a concatenation that starts with an address in
	// register 1. nft can print a rule only if it has these numbers.
	secondField, thirdField uint32

	// redirects maps public sockets to private ones. public and private hold its keys and values, because
	// a rule cannot test whether a map has a key before Linux 6.5. public also has the held sockets.
	redirects, public, private *nftables.Set
	// addresses holds the closed addresses.
	addresses *nftables.Set
}

func newIPv4(table *nftables.Table) *family {
	f := &family{number: unix.NFPROTO_IPV4, destinationOffset: 16, addressLength: 4, secondField: 9, thirdField: 10}
	f.defineSets(table, "4", nftables.TypeIPAddr)
	return f
}

func newIPv6(table *nftables.Table) *family {
	f := &family{number: unix.NFPROTO_IPV6, destinationOffset: 24, addressLength: 16, secondField: 2, thirdField: 13}
	f.defineSets(table, "6", nftables.TypeIP6Addr)
	return f
}

func (f *family) defineSets(table *nftables.Table, suffix string, address nftables.SetDatatype) {
	socket := nftables.MustConcatSetType(address, nftables.TypeInetProto, nftables.TypeInetService)
	f.redirects = &nftables.Set{
		Table:    table,
		Name:     "redirects" + suffix,
		IsMap:    true,
		KeyType:  socket,
		DataType: nftables.MustConcatSetType(address, nftables.TypeInetService),
	}
	f.public = &nftables.Set{Table: table, Name: "public" + suffix, KeyType: socket}
	f.private = &nftables.Set{Table: table, Name: "private" + suffix, KeyType: socket}
	f.addresses = &nftables.Set{Table: table, Name: "addresses" + suffix, KeyType: address}
}

func (f *family) sets() []*nftables.Set {
	return []*nftables.Set{f.redirects, f.public, f.private, f.addresses}
}

type rule = []expr.Any

type chain struct {
	nftables.Chain
	rules []rule
}

// chains returns all chains. Each refers only to earlier ones.
func (k *kernel) chains() []chain {
	return []chain{
		regular(chainRefuse, []rule{
			slices.Concat(protocol(unix.IPPROTO_TCP), rule{&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}),
			{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}},
		}),
		regular(chainRedirect, k.redirectRules()),
		regular(chainClose, k.closeRules()),
		regular(chainDeliver, deliverRules()),

		nat("prerouting_redirect", nftables.ChainHookPrerouting, redirectPriority, chainRedirect),
		nat("output_redirect", nftables.ChainHookOutput, redirectPriority, chainRedirect),
		nat("prerouting_close", nftables.ChainHookPrerouting, closePriority, chainClose),
		nat("output_close", nftables.ChainHookOutput, closePriority, chainClose),
		{
			Chain: nftables.Chain{
				Name:     "input",
				Type:     nftables.ChainTypeFilter,
				Hooknum:  nftables.ChainHookInput,
				Priority: nftables.ChainPriorityRef(inputPriority),
			},
			rules: k.inputRules(),
		},
	}
}

func regular(name string, rules []rule) chain {
	return chain{Chain: nftables.Chain{Name: name}, rules: rules}
}

func nat(name string, hook *nftables.ChainHook, priority nftables.ChainPriority, target string) chain {
	return chain{
		Chain: nftables.Chain{Name: name, Type: nftables.ChainTypeNAT, Hooknum: hook, Priority: &priority},
		rules: []rule{
			// The resets that reject a client on this host must reach it unchanged.
			slices.Concat(tcpFlag(flagRST, expr.CmpOpNeq), accept()),
			goTo(target),
		},
	}
}

// redirectRules skip an address that has left the host, because other hosts have other private ports.
// They drop the packets for a held socket, which has no redirect.
func (k *kernel) redirectRules() (rules []rule) {
	for _, f := range k.families() {
		translate := rule{
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: f.redirects.Name},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.number), RegAddrMin: 1, RegProtoMin: f.secondField},
		}
		isPublic := slices.Concat(f.socketIn(f.public), destinationIsLocal())
		rules = append(rules,
			slices.Concat(isPublic, f.loadSocket(), translate),
			slices.Concat(isPublic, rule{&expr.Verdict{Kind: expr.VerdictDrop}}),
		)
	}
	return rules
}

func (k *kernel) closeRules() []rule {
	// The nftables data plane may have chosen a listener on this host as the target.
	rules := []rule{{&expr.Verdict{Kind: expr.VerdictJump, Chain: chainRedirect}}}
	rules = append(rules, acceptICMP()...)
	isForKubeProxy := rule{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		compare(expr.CmpOpEq, binaryutil.NativeEndian.PutUint32(KubeProxyMark)...),
	}
	rules = append(rules, slices.Concat(isForKubeProxy, accept()))
	for _, f := range k.families() {
		rules = append(rules, slices.Concat(f.addressIn(f.addresses), destinationIsLocal(), goTo(chainRefuse)))
	}
	return rules
}

func (k *kernel) inputRules() []rule {
	established := conntrackBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED, expr.CmpOpNeq)
	rules := []rule{slices.Concat(tcpFlag(flagSYN, expr.CmpOpEq), established, accept())}
	for _, f := range k.families() {
		rules = append(rules,
			slices.Concat(f.addressIn(f.addresses), goTo(chainDeliver)),
			slices.Concat(f.socketIn(f.private), goTo(chainDeliver)),
			slices.Concat(f.socketIn(f.public), goTo(chainDeliver)),
		)
	}
	return rules
}

// deliverRules decide on a packet for a closed address, or for a public or private port.
func deliverRules() []rule {
	isInvalid := conntrackBits(expr.CtKeySTATE, expr.CtStateBitINVALID, expr.CmpOpNeq)
	isReply := rule{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, compare(expr.CmpOpEq, directionReply)}
	isRedirected := conntrackBits(expr.CtKeySTATUS, statusDNAT, expr.CmpOpNeq)
	reachesWildcard := rule{&expr.Socket{Key: expr.SocketKeyWildcard, Register: 1}, compare(expr.CmpOpEq, 1)}

	return append(acceptICMP(),
		// NAT skips an invalid packet, so the host would answer it with a reset of the whole connection.
		slices.Concat(isInvalid, rule{&expr.Verdict{Kind: expr.VerdictDrop}}),
		slices.Concat(isReply, accept()),
		slices.Concat(reachesWildcard, goTo(chainRefuse)),
		slices.Concat(isRedirected, accept()),
		goTo(chainRefuse),
	)
}

func acceptICMP() []rule {
	return []rule{
		slices.Concat(protocol(unix.IPPROTO_ICMP), accept()),
		slices.Concat(protocol(unix.IPPROTO_ICMPV6), accept()),
	}
}

func (f *family) match() rule {
	return rule{&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, compare(expr.CmpOpEq, f.number)}
}

func (f *family) loadAddress() rule {
	return rule{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.destinationOffset, Len: f.addressLength}}
}

// loadSocket loads the destination's address, protocol and port.
func (f *family) loadSocket() rule {
	return append(f.loadAddress(),
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: f.secondField},
		&expr.Payload{DestRegister: f.thirdField, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	)
}

func (f *family) addressIn(set *nftables.Set) rule {
	return slices.Concat(f.match(), f.loadAddress(), rule{&expr.Lookup{SourceRegister: 1, SetName: set.Name}})
}

func (f *family) socketIn(set *nftables.Set) rule {
	return slices.Concat(f.match(), f.loadSocket(), rule{&expr.Lookup{SourceRegister: 1, SetName: set.Name}})
}

func destinationIsLocal() rule {
	return rule{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		compare(expr.CmpOpEq, binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)...),
	}
}

func protocol(number byte) rule {
	return rule{&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, compare(expr.CmpOpEq, number)}
}

// tcpFlag compares a flag of a TCP segment with zero.
func tcpFlag(flag byte, op expr.CmpOp) rule {
	const flagsOffset = 13
	return append(protocol(unix.IPPROTO_TCP),
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: flagsOffset, Len: 1},
		mask(flag),
		compare(op, 0),
	)
}

// conntrackBits compares some bits of a conntrack field with zero.
func conntrackBits(key expr.CtKey, bits uint32, op expr.CmpOp) rule {
	return rule{&expr.Ct{Key: key, Register: 1}, mask(binaryutil.NativeEndian.PutUint32(bits)...), compare(op, 0, 0, 0, 0)}
}

func mask(bits ...byte) expr.Any {
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(bits)), Mask: bits, Xor: make([]byte, len(bits))}
}

func compare(op expr.CmpOp, data ...byte) expr.Any { return &expr.Cmp{Op: op, Register: 1, Data: data} }

func accept() rule { return rule{&expr.Verdict{Kind: expr.VerdictAccept}} }

func goTo(chain string) rule { return rule{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }
