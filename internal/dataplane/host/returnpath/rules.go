package returnpath

import (
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	// labelPriority is after the relay, and before the chains that reject or translate a connection.
	labelPriority = -145
	// markPriority is after DNAT, and before the reverse path filter of firewalld.
	markPriority = -90
	// unmarkPriority is before all other chains.
	unmarkPriority = -400

	chainUnmarkInput = "unmark_input"
	// pathChain is the name of a path's chain. It records the ID and the entrance for the next process.
	pathChain = "path_%d_%d_%x"

	directionOriginal, directionReply = 0, 1
)

type rule = []expr.Any

type chain struct {
	nftables.Chain
	rules []rule
}

func (c *chain) add(parts ...rule) { c.rules = append(c.rules, slices.Concat(parts...)) }

func regular(name string) *chain { return &chain{Chain: nftables.Chain{Name: name}} }

func hooked(name string, hook *nftables.ChainHook, priority nftables.ChainPriority) *chain {
	return &chain{Chain: nftables.Chain{Name: name, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: &priority}}
}

// chains returns all chains. Each refers only to earlier ones. The first path that matches a packet applies.
func (f family) chains(paths []path) []*chain {
	label := hooked("label_connections", nftables.ChainHookPrerouting, labelPriority)
	label.add(hasState(expr.CtStateBitRELATED), accept()) // ICMP errors can come from the target's side.
	label.add(hasDirection(directionReply), accept())
	mark := hooked("mark_incoming", nftables.ChainHookPrerouting, markPriority)

	var chains []*chain
	for _, p := range paths {
		own := p.markChain()
		chains = append(chains, own)

		arrives := slices.Concat(p.matchEntrance(), f.isLoadBalancer(f.destinationOffset))
		if p.isLearned() {
			arrives = append(arrives, recordRouter()...)
		}
		label.add(arrives, p.setLabel(), accept())
		mark.add(p.hasLabel(), goTo(own.Name))
		// The SYN proxy's handshakes have no conntrack entry.
		hasNoEntry := hasState(expr.CtStateBitINVALID | expr.CtStateBitUNTRACKED)
		if p.hasRival {
			mark.add(hasNoEntry, arrives, f.recordClient(p))
		}
		mark.add(hasNoEntry, arrives, goTo(own.Name))
	}
	return slices.Concat(chains, []*chain{label, mark}, f.outputChains(paths), unmarkChains(paths))
}

// markChain marks the incoming packets of a path's connections, unless the host's own routes suffice.
func (p path) markChain() *chain {
	c := regular(fmt.Sprintf(pathChain, p.id, p.index, p.router))
	isNIC := rule{equal(u32(uint32(p.index))...)}
	isOtherNIC := rule{unequal(u32(uint32(p.index))...)}
	toSource := rule{&expr.Fib{Register: 1, FlagSADDR: true, ResultOIF: true}}
	toDestination := rule{&expr.Fib{Register: 1, FlagDADDR: true, ResultOIF: true}}
	isReply := hasDirection(directionReply)

	c.add(isReply, toDestination, isNIC, accept())
	c.add(isReply, meta(expr.MetaKeyIIF), isNIC, setMark(p.mark()|oneNIC), accept())
	c.add(isReply, setMark(p.mark()), accept())

	c.add(meta(expr.MetaKeyIIF), isOtherNIC, accept())
	c.add(toSource, isNIC, accept())
	c.add(setMark(p.mark()))
	c.add(toDestination, isNIC, setMark(p.mark()|oneNIC))
	if !p.isLearned() && !p.nic.hasDefault {
		toSourceWithMark := rule{&expr.Fib{Register: 1, FlagSADDR: true, FlagMARK: true, ResultOIF: true}}
		c.add(hasState(expr.CtStateBitNEW|expr.CtStateBitUNTRACKED), toSourceWithMark, isOtherNIC, recordRouter())
	}
	return c
}

// outputChains mark the replies that the host itself sends.
func (f family) outputChains(paths []path) []*chain {
	output := hooked("mark_outgoing", nftables.ChainHookOutput, markPriority)
	output.Type = nftables.ChainTypeRoute
	output.add(hasDirection(directionOriginal), accept())
	// The replies of the SYN proxy have no label, so they leave through the NIC in whose subnet their source is.
	// Any neighbor can pose as a router, so among several, each gets only the replies to its own clients.
	bySubnet := regular("mark_by_subnet")

	leavesThrough := func(p path) rule { return append(meta(expr.MetaKeyOIF), equal(u32(uint32(p.index))...)) }
	markIf := func(c *chain, match rule, p path) {
		c.add(match, leavesThrough(p), accept())
		c.add(match, setMark(p.mark()), accept())
	}
	for _, p := range paths {
		markIf(output, p.hasLabel(), p)
		if p.hasRival {
			markIf(bySubnet, f.isForClientOf(p), p)
			continue
		}
		for _, subnet := range p.nic.subnets {
			n := ipNet(subnet)
			markIf(bySubnet, rule{f.loadAddress(f.sourceOffset), mask(n.Mask), equal(n.IP...)}, p)
		}
	}
	for _, p := range paths {
		if !p.isLearned() {
			output.add(leavesThrough(p), f.isLoadBalancer(f.sourceOffset), goTo(bySubnet.Name))
		}
	}
	return []*chain{bySubnet, output}
}

// unmarkChains hide the marks from other rules, and from the outer packets of tunnels.
func unmarkChains(paths []path) []*chain {
	chains := []*chain{
		hooked(chainUnmarkInput, nftables.ChainHookInput, unmarkPriority),
		hooked("unmark_forward", nftables.ChainHookForward, unmarkPriority),
		hooked("unmark_postrouting", nftables.ChainHookPostrouting, unmarkPriority),
	}
	for _, c := range chains {
		for _, p := range paths {
			c.add(meta(expr.MetaKeyMARK), rule{mask(u32(markMask &^ oneNIC)), equal(u32(p.mark())...)}, setMark(0))
		}
	}
	return chains
}

func (p path) matchEntrance() rule {
	match := append(meta(expr.MetaKeyIIF), equal(u32(uint32(p.index))...))
	if p.isLearned() {
		match = slices.Concat(match, isEthernet(), rule{loadSender(1), equal(p.router[:]...)})
	}
	return match
}

func (p path) label() []byte {
	bits, n := make([]byte, nftables.TypeCTLabel.Bytes), firstLabel+p.id
	bits[n/8] = 1 << (n % 8)
	return bits
}

func (p path) setLabel() rule {
	return rule{&expr.Immediate{Register: 1, Data: p.label()}, &expr.Ct{Key: expr.CtKeyLABELS, Register: 1, SourceRegister: true}}
}

func (p path) hasLabel() rule { return hasBits(expr.CtKeyLABELS, p.label()) }

func recordRouter() rule {
	const secondField = unix.NFT_REG32_01
	update := &expr.Dynset{SrcRegKey: 1, SetName: setRouters, Operation: unix.NFT_DYNSET_OP_UPDATE}
	return slices.Concat(isEthernet(), meta(expr.MetaKeyIIF), rule{loadSender(secondField), update})
}

func (p path) clientSetName() string { return fmt.Sprint("clients_", p.id) }

func (f family) recordClient(p path) rule {
	update := &expr.Dynset{SrcRegKey: 1, SetName: p.clientSetName(), Operation: unix.NFT_DYNSET_OP_UPDATE}
	return rule{f.loadAddress(f.sourceOffset), update}
}

func (f family) isForClientOf(p path) rule {
	return rule{f.loadAddress(f.destinationOffset), &expr.Lookup{SourceRegister: 1, SetName: p.clientSetName()}}
}

// isEthernet is always true on a NIC, but nft needs it to print an Ethernet address.
func isEthernet() rule {
	return append(meta(expr.MetaKeyIIFTYPE), equal(u32(unix.ARPHRD_ETHER)[:2]...))
}

func loadSender(register uint32) expr.Any {
	return &expr.Payload{DestRegister: register, Base: expr.PayloadBaseLLHeader, Offset: macLength, Len: macLength}
}

func (f family) loadAddress(offset uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: uint32(f.addressBits() / 8)}
}

func (f family) isLoadBalancer(offset uint32) rule {
	return rule{f.loadAddress(offset), &expr.Lookup{SourceRegister: 1, SetName: setAddresses}}
}

func setMark(value uint32) rule {
	return append(meta(expr.MetaKeyMARK),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: u32(^uint32(markBits)), Xor: u32(value)},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true},
	)
}

func hasDirection(d byte) rule {
	return rule{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equal(d)}
}

func hasState(bits uint32) rule { return hasBits(expr.CtKeySTATE, u32(bits)) }

func hasBits(key expr.CtKey, bits []byte) rule {
	return rule{&expr.Ct{Key: key, Register: 1}, mask(bits), unequal(make([]byte, len(bits))...)}
}

func meta(key expr.MetaKey) rule { return rule{&expr.Meta{Key: key, Register: 1}} }

func mask(bits []byte) expr.Any {
	return &expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(len(bits)), Mask: bits, Xor: make([]byte, len(bits))}
}

func equal(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: data} }

func unequal(data ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: data} }

func accept() rule { return rule{&expr.Verdict{Kind: expr.VerdictAccept}} }

func goTo(chain string) rule { return rule{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}} }
