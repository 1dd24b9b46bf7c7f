package nftables

import (
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const (
	chainNoTarget          = "no_target"
	chainOverLimit         = "over_limit"
	chainDenied            = "denied"
	chainUnknownConnection = "unknown_connection"
	chainTerminate         = "terminate"
	chainInvalid           = "invalid"
	chainUnserved          = "unserved"
	chainSourceNAT         = "source_nat"
	chainSourcePort        = "source_port"
)

// regularChains returns the chains that have no hook and are only reached from other chains.
func (l *layout) regularChains(w *ruleWriter) []nft.Chain {
	// Masquerade Fairlead's connections, so that targets see this host's address as the source.
	sourceNAT := nft.Chain{Name: chainSourceNAT}
	sourceNAT.Add(markBitsAre(markMask|markPreserveSource, markBase), nft.Goto(chainSourcePort))

	chains := append(rejectChains(), terminateChain(), l.reusedPortChain(), sourceNAT, l.sourcePortChain(w))
	chains = append(chains, l.invalidChain(), l.unservedChain())
	for _, f := range l.families() {
		chains = append(chains, l.vipChain(w, f), l.selectTargetChain(w, f), l.translateChain(f), l.dnatChain(w, f), f.kubeProxyChain())
		chains = append(chains, l.handshakes.For(f.IP).Chains()...)
	}
	return chains
}

// rejectChains returns a chain for each reason to refuse a connection.
func rejectChains() []nft.Chain {
	// No load balancer uses the port, or it has no targets.
	noTarget := nft.Chain{Name: chainNoTarget}
	noTarget.Add(nft.Jump(chainCountRejected))
	noTarget.Add(nft.Count(counterNoTarget), nft.IsTCP(), nft.RejectWithReset())
	noTarget.Add(nft.RejectAsUnreachable())

	overLimit := nft.Chain{Name: chainOverLimit}
	overLimit.Add(nft.Jump(chainCountRejected))
	overLimit.Add(nft.IsTCP(), nft.RejectWithReset())
	overLimit.Add(nft.Drop())

	denied := nft.Chain{Name: chainDenied}
	denied.Add(nft.Jump(chainCountRejected))
	denied.Add(nft.Count(counterDenied), nft.Drop())

	// The conntrack entry was deleted or has expired.
	unknown := nft.Chain{Name: chainUnknownConnection}
	unknown.Add(nft.Jump(chainCountRejected))
	unknown.Add(nft.Count(counterUnknownConnection), nft.IsTCP(), nft.RejectWithReset())

	return []nft.Chain{noTarget, overLimit, denied, unknown}
}

// invalidChain drops the packets of load balancers and targets that conntrack considers invalid.
func (l *layout) invalidChain() nft.Chain {
	invalid := nft.Chain{Name: chainInvalid}
	invalid.Add(hasPacketMark(netfilter.PacketMarkSYNProxy), nft.Accept())
	// Let this host reset a target's half-open connection after floodProtection has deleted its entry.
	// The target would otherwise ignore the next connection from the same source port.
	invalid.Add(nft.TCPFlagsAre(nft.SYN|nft.ACK, nft.SYN|nft.ACK), nft.DestinationIsLocal(), nft.Accept())

	for _, f := range l.families() {
		invalid.Add(nft.DestinationIsNotLocal(), f.DestinationIn(f.vips), nft.Drop())
		// If the destination is one of the host's own addresses, drop invalid packets only on load
		// balancer ports. Before Linux 6.5, a rule cannot test whether a map has a key. As a
		// workaround, these rules set the destination port from the maps of load balancer ports, which
		// stops the rule if the packet's port is not in the map.
		splitPort := f.splitPorts.Lookup(f.bucketKey(f.Socket(), markHashClientIP))
		invalid.Add(nft.IsTCP(), f.Match(), nft.SetDestinationPort(f.ports.Lookup(f.Socket())), nft.Drop())
		invalid.Add(nft.IsTCP(), f.Match(), nft.SetDestinationPort(splitPort), nft.Drop())
		invalid.Add(f.SourceIn(f.targetAddrs), nft.Drop())
	}
	return invalid
}

// unservedChain drops a packet that the host is about to forward to a load balancer address, because the
// router would send it back. This covers what the NAT chains let pass or never see: other IP protocols,
// untracked packets, and direct connections that kube-proxy has not taken.
func (l *layout) unservedChain() nft.Chain {
	c := nft.Chain{Name: chainUnserved}
	c.Add(nft.HasStatus(nft.StatusDNAT), nft.Return())
	for _, f := range l.families() {
		c.Add(f.DestinationIn(f.vips), nft.Drop())
	}
	return c
}

// markFrom sets the conntrack mark to the value that a map has for the packet's socket.
func (f *family) markFrom(s *nft.Set) nft.Rule {
	return nft.Join(f.Match(), nft.SetConntrackMark(s.Lookup(f.Socket())))
}

// vipChain handles connections to a load balancer address whose port is not open to all clients. It
// enforces the port's source ranges, or rejects the connection if no load balancer uses the port.
func (l *layout) vipChain(w *ruleWriter, f *family) nft.Chain {
	c := nft.Chain{Name: f.vip}
	c.Add(nft.TransportProtocol().NotIn(w.protocols()), nft.Return())

	// nft cannot express a lookup whose key is the result of another, so the ID of the source list
	// passes through the conntrack mark. The next rule overwrites it.
	listAndClient := nft.Key(nft.ConntrackMark().InNetworkOrder(), f.Source())
	c.Add(f.markFrom(f.restricted), listAndClient.NotIn(f.sources), nft.Goto(chainDenied))
	c.Add(f.markFrom(f.restrictedFrontends), nft.Goto(f.selectChain))

	// No load balancer uses this port. Reject incoming packets if the address is only routed to this
	// host. Package hostports closes the addresses that Fairlead added, and the host's own stay open.
	c.Add(isIncoming(), nft.DestinationIsNotLocal(), nft.Goto(chainNoTarget))
	return c
}

// selectTargetChain checks the limits, sets the connection's idle timeout and chooses its
// target, with a fast path for new TCP connections.
//
// A connection that fails over from another proxy can continue if the source IP is preserved,
// because it hashes to the same target. A masqueraded connection would change its source address,
// so it is reset.
func (l *layout) selectTargetChain(w *ruleWriter, f *family) nft.Chain {
	c := nft.Chain{Name: f.selectChain}
	c.Add(isForKubeProxy(), nft.Goto(chainKubeProxy+f.Suffix))
	c.Add(f.selectBackend(markHashFlow))
	c.Add(f.selectBackend(markHashClientIP))
	if !l.disableLimits {
		c.Add(nft.ConntrackMark().In(l.limited), nft.Goto(chainOverLimit))
		c.Add(f.SocketIn(f.limitedPorts), nft.Goto(chainOverLimit))
		c.Add(f.Match(), nft.Key(f.Socket(), f.client()).In(f.limitedClients), nft.Goto(chainOverLimit))
	}
	c.Add(f.Match(), f.idleTimeouts.Dispatch(f.Socket()))

	hashesFlow := markBitsAre(markHashClientIP, markHashFlow)
	c.Add(hashesFlow, isInitialSYN(), f.selectTarget(markHashFlow))
	c.Add(markBitsAre(markPreserveSource, 0), isMidStream(), nft.Goto(chainUnknownConnection))
	c.Add(hashesFlow, w.isSupportedProtocol(), f.selectTarget(markHashFlow))
	c.Add(w.isSupportedProtocol(), f.selectTarget(markHashClientIP))
	c.Add(nft.Goto(chainNoTarget))
	return c
}

// terminateChain returns the chain that ends a connection whose drain timeout has expired. A packet
// from the client is answered with a TCP reset. A packet from the target is rewritten into a reset
// for the client or, if the client already got one, answered with a reset.
func terminateChain() nft.Chain {
	setClientReset := setMarkBits(markClientReset, markClientReset)

	c := nft.Chain{Name: chainTerminate}
	c.Add(nft.TransportProtocol().IsNot(unix.IPPROTO_TCP), nft.Drop())
	c.Add(nft.IsOriginal(), setClientReset)
	c.Add(nft.IsTCP(), markBitsAre(markClientReset, markClientReset), nft.RejectWithReset())
	c.Add(setClientReset)
	c.Add(nft.IsTCP(), nft.SetTCPFlags(nft.RST))
	return c
}

// baseChains returns the chains that attach to netfilter hooks.
func (l *layout) baseChains(w *ruleWriter) []nft.Chain {
	// Disable connection tracking for the packets that this process sends to provoke a reply on an
	// idle connection that must be reset (see prober).
	probe := nft.FilterChain("probe", unix.NF_INET_LOCAL_OUT, netfilter.PriorityProbe)
	probe.Add(hasPacketMark(netfilter.PacketMarkProbe), nft.NoTrack(), nft.SetPacketMark(nft.Constant(nft.Host32(0)...)))

	return []nft.Chain{
		l.preroutingFilterChain(),
		l.outputFilterChain(),
		l.preroutingChain(),
		l.outputChain(),
		l.postroutingChain(),
		probe,
		l.localChain(w, "prerouting_local", unix.NF_INET_PRE_ROUTING),
		l.localChain(w, "output_local", unix.NF_INET_LOCAL_OUT),
	}
}

// preroutingFilterChain sees every incoming packet before DNAT. It counts traffic, drops invalid packets, resets the
// connections that a scan has terminated, and keeps a reused client port from leading to a failed target.
func (l *layout) preroutingFilterChain() nft.Chain {
	c := nft.FilterChain("prerouting_filter", unix.NF_INET_PRE_ROUTING, netfilter.PriorityMainFilter)
	if !l.disableCounters {
		// Most packets need none of the other rules.
		c.Add(markBitsAre(markMask|markTerminated|markTargetFailed, markBase), nft.Goto(chainCount))
		c.Add(markBitsAre(markMask, markBase), nft.Jump(chainCount))
	}

	// Accept packets of tracked connections early, unless a scan has marked the connection.
	c.Add(markBitsAre(markTerminated|markTargetFailed, 0), nft.Accept())
	c.Add(nft.HasState(nft.StateInvalid), nft.Goto(chainInvalid))
	c.Add(markBitsAre(markMask|markTerminated, markBase|markTerminated), nft.Goto(chainTerminate))
	c.Add(reusedPortRule())
	return c
}

func (l *layout) outputFilterChain() nft.Chain {
	c := nft.FilterChain("output_filter", unix.NF_INET_LOCAL_OUT, netfilter.PriorityMainFilter)
	if !l.disableCounters {
		c.Add(markBitsAre(markMask, markBase), nft.Jump(chainCountLocal))
	}
	c.Add(reusedPortRule())
	return c
}

// preroutingChain returns the NAT chain that sends new connections from the network to their load balancer's targets.
func (l *layout) preroutingChain() nft.Chain {
	c := nft.NATChain("prerouting", unix.NF_INET_PRE_ROUTING, netfilter.PriorityMainDNAT)
	l.addFrontendRules(&c)

	// When a connection fails over from another proxy, this host has no conntrack entry for it.
	// Drop the target's packets until a packet from the client has created the entry.
	isFromTargetPort := nft.Key(nft.TransportProtocol(), nft.SourcePort()).In(l.targetPorts)
	for _, f := range l.families() {
		c.Add(f.SourceIn(f.targetAddrs), isMidStream(), isFromTargetPort, nft.Drop())
	}
	return c
}

func (l *layout) outputChain() nft.Chain {
	c := nft.NATChain("output", unix.NF_INET_LOCAL_OUT, netfilter.PriorityMainDNAT)
	// Let TCP resets pass unchanged. Fairlead's reject rules generate them for clients on this host.
	c.Add(nft.TCPFlagsAre(nft.RST, nft.RST), nft.Return())
	l.addFrontendRules(&c)
	return c
}

// addFrontendRules adds the rules that find a connection's load balancer. Ports without source ranges
// come first, because they get most new connections.
func (l *layout) addFrontendRules(c *nft.Chain) {
	for _, f := range l.families() {
		c.Add(f.markFrom(f.frontends), nft.Goto(f.selectChain))
	}
	for _, f := range l.families() {
		c.Add(f.DestinationIn(f.vips), nft.Goto(f.vip))
	}
	// The addresses of external sockets are not in vips, because their other ports belong to others.
	for _, f := range l.families() {
		c.Add(f.markFrom(f.restricted), nft.Goto(f.vip))
	}
}

// postroutingChain returns the NAT chain that decides which connections to masquerade. A connection that preserves
// the client's address is masqueraded only if its replies could otherwise bypass this host.
func (l *layout) postroutingChain() nft.Chain {
	c := nft.NATChain("postrouting", unix.NF_INET_POST_ROUTING, netfilter.PriorityMainSNAT)
	c.Add(markBitsAreNot(markMask|markPreserveSource, markBase|markPreserveSource), nft.Goto(chainSourceNAT))

	// Masquerade hairpin traffic, where the client is itself a target.
	for _, f := range l.families() {
		c.Add(f.SourceIn(f.targetAddrs), nft.Goto(chainSourcePort))
	}

	// Masquerade locally generated packets whose source is a load balancer address, because replies to
	// that address may reach another proxy.
	c.Add(isIncoming(), nft.Accept())
	for _, f := range l.families() {
		c.Add(f.SourceIn(f.vips), nft.Goto(chainSourcePort))
	}
	return c
}
