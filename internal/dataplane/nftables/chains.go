package nftables

import (
	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	flagFin, flagSyn, flagRst, flagAck = 0x01, 0x02, 0x04, 0x10

	chainNoTarget          = "no_target"
	chainOverLimit         = "over_limit"
	chainDenied            = "denied"
	chainUnknownConnection = "unknown_connection"
	chainTerminate         = "terminate"
	chainInvalid           = "invalid"
	chainStraySYNACK       = "stray_syn_ack"
	chainSourceNAT         = "source_nat"
)

func reset() *expr.Reject {
	return &expr.Reject{Type: unix.NFT_REJECT_TCP_RST}
}

// regularChains returns the chains that have no hook and are only reached from other chains.
func (l *layout) regularChains(w *ruleWriter) []nft.Chain {
	out := []nft.Chain{
		// Reject connections to a port that no load balancer uses or that has no targets.
		{Name: chainNoTarget, Rules: [][]expr.Any{
			{jump(chainCountRejected)},
			join([]expr.Any{count(counterNoTarget)}, isTCP(), []expr.Any{reset()}),
			{&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}},
		}},
		{Name: chainOverLimit, Rules: [][]expr.Any{
			{jump(chainCountRejected)},
			join(isTCP(), []expr.Any{reset()}),
			verdict(expr.VerdictDrop),
		}},
		{Name: chainDenied, Rules: [][]expr.Any{
			{jump(chainCountRejected)},
			{count(counterDenied), &expr.Verdict{Kind: expr.VerdictDrop}},
		}},
		// Reset TCP connections whose conntrack entry was deleted or has expired.
		{Name: chainUnknownConnection, Rules: [][]expr.Any{
			{jump(chainCountRejected)},
			join([]expr.Any{count(counterUnknownConnection)}, isTCP(), []expr.Any{reset()}),
		}},
		{Name: chainTerminate, Rules: terminateRules()},
		l.reusedPortChain(),
		// Masquerade Fairlead's connections, so that targets see this host's address as the source.
		{Name: chainSourceNAT, Rules: [][]expr.Any{
			join(markBits(markMask|markPreserveSource, markBase, expr.CmpOpEq), []expr.Any{&expr.Masq{}}),
		}},
	}
	invalid := nft.Chain{Name: chainInvalid, Rules: [][]expr.Any{
		join(hasPacketMark(synProxyMark), verdict(expr.VerdictAccept)),
		// Let this host reset a target's half-open connection after floodProtection has deleted its entry.
		// The target would otherwise ignore the next connection from the same source port.
		join(tcpFlags(flagSyn|flagAck, flagSyn|flagAck, expr.CmpOpEq), destinationIsLocal(expr.CmpOpEq), []expr.Any{goTo(chainStraySYNACK)}),
	}}
	straySYNACK := nft.Chain{Name: chainStraySYNACK}
	for _, f := range l.families() {
		straySYNACK.Rules = append(straySYNACK.Rules, f.destinationIn(f.assigned, &expr.Verdict{Kind: expr.VerdictDrop}))
	}
	for _, f := range l.families() {
		invalid.Rules = append(invalid.Rules,
			f.destinationIn(f.assigned, &expr.Verdict{Kind: expr.VerdictDrop}),
			join(destinationIsLocal(expr.CmpOpNeq), f.destinationIn(f.vips, &expr.Verdict{Kind: expr.VerdictDrop})),
			// If the destination is one of the host's own addresses, drop invalid packets only on load
			// balancer ports. Before Linux 6.5, a rule cannot test whether a map has a key. As a
			// workaround, this rule sets the destination port from the map of load balancer ports, which
			// stops the rule if the packet's port is not in the map.
			join(isTCP(), f.match(), f.loadFrontendKey(), f.setDestinationPort(), verdict(expr.VerdictDrop)),
			join(isTCP(), f.match(), f.loadFrontendKey(), f.lookUpBucket(f.splitPorts, false), []expr.Any{writeDestinationPort()}, verdict(expr.VerdictDrop)),
			f.sourceIn(f.targetAddrs, &expr.Verdict{Kind: expr.VerdictDrop}))
	}
	out = append(out, invalid, straySYNACK)
	for _, f := range l.families() {
		out = append(out, l.vipChain(w, f), l.selectTargetChain(w, f), l.translateChain(f), f.dnatChain(w))
	}
	return out
}

// isMidStream matches any TCP segment other than an initial SYN.
func isMidStream() []expr.Any {
	return tcpFlags(flagFin|flagSyn|flagRst|flagAck, flagSyn, expr.CmpOpNeq)
}

// unrestrictedRule returns the rule that matches connections to load balancer ports without source
// ranges. The rule comes first in its chain because it matches most new connections.
func (f *family) unrestrictedRule() []expr.Any { return f.markBy(f.frontends) }

// markBy returns a rule that looks up the packet's destination in map s and stores the result as
// the conntrack mark. The next chain uses that mark to select a target.
func (f *family) markBy(s *nft.Set) []expr.Any {
	return join(f.match(), f.loadFrontendKey(), []expr.Any{
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: s.Name},
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}, goTo(f.selectChain),
	})
}

// vipChain handles connections to a load balancer address whose port is not open to all clients. It
// enforces the port's source ranges, or rejects the connection if no load balancer uses the port.
func (l *layout) vipChain(w *ruleWriter, f *family) nft.Chain {
	others := w.protocols()
	others.Invert = true
	c := nft.Chain{Name: f.vip, Rules: [][]expr.Any{{l4proto(1), others, &expr.Verdict{Kind: expr.VerdictReturn}}}}
	c.Rules = append(c.Rules,
		// nft cannot express a lookup whose key is the result of another, so the ID of the source list
		// passes through the conntrack mark. The next rule overwrites it.
		join(f.match(), f.loadFrontendKey(), []expr.Any{
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: f.restricted.Name},
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true},
			&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
			&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
			network(9, f.saddr, f.addrLen),
			&expr.Lookup{SourceRegister: 1, SetName: f.sources.Name, Invert: true}, goTo(chainDenied),
		}),
		f.markBy(f.restrictedFrontends),
		// No load balancer uses this port. If Fairlead added the address to the host, reject the
		// connection so that it cannot reach host services such as SSH.
		f.destinationIn(f.assigned, goTo(chainNoTarget)),
		// Also reject incoming packets if the address is only routed to this host, because forwarding
		// would send them back to the router in a loop. Traffic to the host's own addresses, and
		// traffic that the host sends, is left alone.
		join([]expr.Any{&expr.Meta{Key: expr.MetaKeyIIF, Register: 1}, unequal(u32le(0)...)},
			destinationIsLocal(expr.CmpOpNeq), []expr.Any{goTo(chainNoTarget)}))
	return c
}

// isInitialSYN matches the first segment of a TCP connection.
func isInitialSYN() []expr.Any {
	return tcpFlags(flagFin|flagSyn|flagRst|flagAck, flagSyn, expr.CmpOpEq)
}

// selectTargetChain checks the tenant's limit, sets the connection's idle timeout and chooses its
// target, with a fast path for new TCP connections.
//
// A connection that fails over from another proxy can continue if the source IP is preserved,
// because it hashes to the same target. A masqueraded connection would change its source address,
// so it is reset.
func (l *layout) selectTargetChain(w *ruleWriter, f *family) nft.Chain {
	rules := [][]expr.Any{{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, equal(markKey(markForKubeProxy)...), &expr.Verdict{Kind: expr.VerdictAccept}}}
	rules = append(rules, f.splitRules()...)
	if !l.disableLimits {
		rules = append(rules, []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1}, lookup(l.limited), goTo(chainOverLimit)})
	}
	return nft.Chain{Name: f.selectChain, Rules: append(rules, [][]expr.Any{
		join(f.match(), f.loadFrontendKey(), []expr.Any{&expr.Lookup{SourceRegister: 1, DestRegister: unix.NFT_REG_VERDICT, IsDestRegSet: true, SetName: f.idleTimeouts.Name}}),
		join(markBits(markHashClientIP, 0, expr.CmpOpEq), f.selectTarget(isInitialSYN(), true)),
		join(markBits(markPreserveSource, 0, expr.CmpOpEq), isMidStream(), []expr.Any{goTo(chainUnknownConnection)}),
		join(markBits(markHashClientIP, 0, expr.CmpOpEq), f.selectTarget(w.isSupportedProtocol(), true)),
		f.selectTarget(w.isSupportedProtocol(), false),
		{goTo(chainNoTarget)},
	}...)}
}

// terminateRules returns the rules that end a connection whose drain timeout has expired. A packet
// from the client is answered with a TCP reset. A packet from the target is rewritten into a reset
// for the client or, if the client already got one, answered with a reset.
func terminateRules() [][]expr.Any {
	setClientReset := setMarkBits(markClientReset, markClientReset)
	return [][]expr.Any{
		{l4proto(1), unequal(unix.IPPROTO_TCP), &expr.Verdict{Kind: expr.VerdictDrop}},
		join([]expr.Any{&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, equal(0)}, setClientReset),
		join(isTCP(), markBits(markClientReset, markClientReset, expr.CmpOpEq), []expr.Any{reset()}),
		setClientReset,
		join(isTCP(), []expr.Any{
			transport(1, 12, 2),
			masked([]byte{0xff, 0}, []byte{0, flagRst}),
			&expr.Payload{
				OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader,
				Offset: 12, Len: 2, CsumType: expr.CsumTypeInet, CsumOffset: 16,
			},
		}),
	}
}

// baseChains returns the chains that attach to netfilter hooks. Chains of type nat see only the
// first packet of a connection.
func (l *layout) baseChains(w *ruleWriter) []nft.Chain {
	filter := nft.Chain{Name: "prerouting_filter", Kind: "filter", Hook: unix.NF_INET_PRE_ROUTING, Priority: -110, Rules: [][]expr.Any{
		// Accept packets of tracked connections early, unless a scan has marked the connection.
		join(markBits(markTerminated|markTargetFailed, 0, expr.CmpOpEq), []expr.Any{&expr.Verdict{Kind: expr.VerdictAccept}}),
		join(hasState(expr.CtStateBitINVALID), []expr.Any{goTo(chainInvalid)}),
		join(markBits(markMask|markTerminated, markBase|markTerminated, expr.CmpOpEq), []expr.Any{goTo(chainTerminate)}),
		reusedPortRule(),
	}}
	outputFilter := nft.Chain{Name: "output_filter", Kind: "filter", Hook: unix.NF_INET_LOCAL_OUT, Priority: -110, Rules: [][]expr.Any{
		reusedPortRule(),
	}}

	ours := markBits(markMask, markBase, expr.CmpOpEq)
	filter = l.withCounting(filter,
		// Most packets need none of the other rules.
		join(markBits(markMask|markTerminated|markTargetFailed, markBase, expr.CmpOpEq), []expr.Any{goTo(chainCount)}),
		join(ours, []expr.Any{jump(chainCount)}),
	)
	outputFilter = l.withCounting(outputFilter, join(ours, []expr.Any{jump(chainCountLocal)}))

	prerouting := nft.Chain{Name: "prerouting", Kind: "nat", Hook: unix.NF_INET_PRE_ROUTING, Priority: beforeKubeProxy}
	output := nft.Chain{Name: "output", Kind: "nat", Hook: unix.NF_INET_LOCAL_OUT, Priority: beforeKubeProxy, Rules: [][]expr.Any{
		// Let TCP resets pass unchanged. Fairlead's reject rules generate them for clients on this
		// host.
		join(tcpFlags(flagRst, flagRst, expr.CmpOpEq), []expr.Any{&expr.Verdict{Kind: expr.VerdictReturn}}),
	}}
	for _, find := range []func(*family) []expr.Any{
		(*family).unrestrictedRule,
		func(f *family) []expr.Any { return f.destinationIn(f.vips, goTo(f.vip)) },
	} {
		for _, f := range l.families() {
			prerouting.Rules = append(prerouting.Rules, find(f))
			output.Rules = append(output.Rules, find(f))
		}
	}
	for _, f := range l.families() {
		// When a connection fails over from another proxy, this host has no conntrack entry for it.
		// Drop the target's packets until a packet from the client has created the entry.
		prerouting.Rules = append(prerouting.Rules, join(f.sourceIn(f.targetAddrs, nil), isMidStream(),
			[]expr.Any{l4proto(1), transport(9, 0, 2), lookup(l.targetPorts), &expr.Verdict{Kind: expr.VerdictDrop}}))
	}
	// Priority 101 runs after kube-proxy's postrouting chain, so that kube-proxy can still clear its
	// own packet mark.
	postrouting := nft.Chain{Name: "postrouting", Kind: "nat", Hook: unix.NF_INET_POST_ROUTING, Priority: 101, Rules: [][]expr.Any{
		join(markBits(markMask|markPreserveSource, markBase|markPreserveSource, expr.CmpOpNeq), []expr.Any{goTo(chainSourceNAT)}),
	}}
	for _, f := range l.families() { // Masquerade hairpin traffic, where the client is itself a target.
		postrouting.Rules = append(postrouting.Rules, f.sourceIn(f.targetAddrs, &expr.Masq{}))
	}
	// Masquerade locally generated packets (no input interface) whose source is a load balancer
	// address, because replies to that address may reach another proxy.
	postrouting.Rules = append(postrouting.Rules, []expr.Any{&expr.Meta{Key: expr.MetaKeyIIF, Register: 1}, unequal(u32le(0)...), &expr.Verdict{Kind: expr.VerdictAccept}})
	for _, f := range l.families() {
		postrouting.Rules = append(postrouting.Rules, f.sourceIn(f.vips, &expr.Masq{}))
	}
	// Disable connection tracking for the packets that this process sends to provoke a reply on an
	// idle connection that must be reset (see prober).
	probe := nft.Chain{Name: "probe", Kind: "filter", Hook: unix.NF_INET_LOCAL_OUT, Priority: beforeConntrack, Rules: [][]expr.Any{
		join(hasPacketMark(probeMark), []expr.Any{&expr.Notrack{}}),
	}}
	return []nft.Chain{filter, outputFilter, prerouting, output, postrouting, probe,
		l.localChain(w, "prerouting_local", unix.NF_INET_PRE_ROUTING), l.localChain(w, "output_local", unix.NF_INET_LOCAL_OUT)}
}
