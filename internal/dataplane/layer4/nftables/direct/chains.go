package direct

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/portcount"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"golang.org/x/sys/unix"
)

const counterDenied = "denied"

// hookChain returns the chain at an interface's ingress hook, where packets enter the table. It passes IPv4
// and IPv6 packets to their receiveChain.
func (l *layout) hookChain(d device) nft.Chain {
	// A switch floods some frames for other hosts to this one.
	isForOtherHost := nft.PacketType().IsNot(unix.PACKET_HOST)
	return nft.Chain{
		Name:     fmt.Sprint("interface_", d.index),
		Kind:     "filter",
		Hook:     unix.NF_NETDEV_INGRESS,
		Priority: netfilter.PriorityDirect,
		Device:   d.name,
		Rules: []nft.Rule{
			nft.Join(isForOtherHost, nft.Accept()),
			nft.Join(l.v4.isReceived(), nft.Goto(l.v4.chain("receive"))),
			nft.Join(l.v6.isReceived(), nft.Goto(l.v6.chain("receive"))),
		},
	}
}

func (f *family) chain(name string) string { return name + f.Suffix }

// newChain returns a regular chain that sees only the packets of this family. nft can print the names of IP
// header fields only in a rule that names the family, so such rules get that match.
func (f *family) newChain(name string, rules ...nft.Rule) nft.Chain {
	c := nft.Chain{Name: name}
	for _, r := range rules {
		if r.ReadsNetworkHeader() {
			r = nft.Join(f.implied(), r)
		}
		c.Rules = append(c.Rules, r)
	}
	return c
}

// sharedChains returns the chains that all flow caches of a family use.
func (l *layout) sharedChains(f *family) []nft.Chain {
	own := f.ownFlow()
	chains := []nft.Chain{
		l.receiveChain(f),
		l.admitChain(f),
		l.forwardedChain(f),
		l.errorChain(f),
		l.fragmentChain(f),
		l.sendChain(f),
		l.countFlowChain(f),
		l.denyChain(f),
		f.newChain(f.chain("select"), l.selectRules(own)...),
	}
	return append(chains, l.handshakes.For(f.IP).Chains()...)
}

// receiveChain sees every packet that the host receives. It passes on the packets for a frontend, including
// later fragments and ICMP errors, and records the nodes' answers to probes. Other packets continue to the IP
// stack.
func (l *layout) receiveChain(f *family) nft.Chain {
	own := f.ownFlow()
	answersProbe := nft.Join(
		own.client.Is(lb.DirectProbeAddress(!f.Is4()).AsSlice()...),
		nft.IsTCP(),
		own.clientPort.Is(nft.Network16(lb.DirectProbePort)...),
	)
	return f.newChain(f.chain("receive"),
		// This rule comes first, because older kernels read the payload of a later fragment as its ports.
		nft.Join(f.isLaterFragment(), markFrom(f.fragments, f.datagram()), nft.Goto(f.chain("fragment"))),
		nft.Join(markFrom(f.frontends, own.socket()), nft.Goto(f.chain("admit"))),
		nft.Join(f.isICMPError(), markFrom(f.frontends, f.quotedFlow().socket()), nft.Goto(f.chain("error"))),
		nft.Join(answersProbe, l.answered.Record(own.port), nft.Drop()),
	)
}

// admitChain enforces the source ranges, and passes the packet to the chains of its flow cache.
func (l *layout) admitChain(f *family) nft.Chain {
	markAndClient := nft.Key(nft.PacketMark().InNetworkOrder(), f.Source())
	return f.newChain(f.chain("admit"),
		nft.Join(hasMarkBit(markRestricted), markAndClient.NotIn(f.sources), nft.Count(counterDenied), nft.Goto(f.chain("deny"))),
		nft.Join(f.wasForwarded(), nft.Goto(f.chain("forwarded"))),
		f.countAs(portcount.Received),
		dispatch(f.caches),
		nft.Drop(),
	)
}

// forwardedChain handles the packets that a proxy has already sent to a node. If the TTL is unchanged, this
// host is that node, and the packet continues to the IP stack. Otherwise a node has sent it back, and it is
// dropped. Without this check, a proxy on the node would choose a node again, and a returned packet would
// loop.
func (l *layout) forwardedChain(f *family) nft.Chain {
	return f.newChain(f.chain("forwarded"),
		nft.Join(f.TTL().Is(netfilter.TTLForwarded), acceptUnmarked()),
		nft.Drop(),
	)
}

// errorChain passes an ICMP error to the chains of its flow cache.
func (l *layout) errorChain(f *family) nft.Chain {
	return f.newChain(f.chain("error"),
		nft.Join(f.wasForwarded(), nft.Goto(f.chain("forwarded"))),
		dispatch(f.errorCaches),
		nft.Drop(),
	)
}

// fragmentChain passes a later fragment to the node that got the first one. Sending resets the TTL, so a
// fragment that a node sends back would otherwise loop forever. Later fragments do not renew the entry, because
// no tenant's limit applies to them.
func (l *layout) fragmentChain(f *family) nft.Chain {
	rules := []nft.Rule{
		nft.Join(f.TTL().Is(netfilter.TTLForwarded), acceptUnmarked()),
		nft.Join(f.wasForwarded(), nft.Drop()),
	}
	return f.newChain(f.chain("fragment"), append(rules, l.deliverRules(f)...)...)
}

// selectRules replace a profile's mark with the node of the client's slot. The slot is empty only while a
// transaction replaces it.
func (l *layout) selectRules(fields flowFields) []nft.Rule {
	isClosed := nft.PacketMark().Masked(markProfile.bytes()...).Is(mark(closedProfileID).bytes()...)
	return append(fields.markFromSlot(l.slots, nft.Return()),
		nft.Join(isClosed, setMark(markRefuse), nft.Return()),
		nft.Drop(),
	)
}

// sendChain delivers a packet, and records its node for the later fragments.
func (l *layout) sendChain(f *family) nft.Chain {
	rules := []nft.Rule{nft.Join(f.hasMoreFragments(), f.fragments.Record(f.datagram()))}
	return f.newChain(f.chain("send"), append(rules, l.deliverRules(f)...)...)
}

// deliverRules pass a packet to the node in its mark.
func (l *layout) deliverRules(f *family) []nft.Rule {
	return []nft.Rule{
		nft.Join(hasMarkBit(markLocal), acceptUnmarked()),
		nft.Join(f.SetTTL(netfilter.TTLForwarded+1), f.forward(l.devices)),
		nft.Drop(),
	}
}

// cacheChains returns the chains that choose the node for the packets of one flow cache.
func (l *layout) cacheChains(c *cache) []nft.Chain {
	f := c.family
	return []nft.Chain{
		l.packetChain(c),
		l.synChain(c),
		l.pendingSYNChain(c),
		l.datagramChain(c),
		f.newChain(c.name("first_datagram"), nft.Jump(f.chain("count_flow")), nft.Goto(c.name("remember"))),
		l.rememberChain(c),
		l.renewChain(c),
		l.closeChain(c),
		f.newChain(c.name("find"), l.findRules(c, f.ownFlow())...),
		f.newChain(c.name("find_quoted"), l.findRules(c, f.quotedFlow())...),
		f.newChain(c.name("error"), c.admitFragmentRule(), nft.Jump(c.name("find_quoted")), nft.Goto(f.chain("send"))),
		l.firstFragmentChain(c),
	}
}

func (c *cache) admitFragmentRule() nft.Rule {
	return nft.Join(c.family.hasMoreFragments(), nft.Jump(c.name("first_fragment")))
}

// firstFragmentChain keeps one tenant from filling family.fragments, which all tenants share. Once the
// tenant's own set of datagrams is full, it drops the first fragments that exceed lightFragmentRate or
// reserveFragmentRate.
func (l *layout) firstFragmentChain(c *cache) nft.Chain {
	f := c.family
	return f.newChain(c.name("first_fragment"),
		nft.Join(c.datagrams.Record(f.datagram()), nft.Return()),
		nft.Join(f.fragmentRates.WithinRate(f.client(), lightFragmentRate), nft.WithinRate(reserveFragmentRate), nft.Return()),
		nft.Drop(),
	)
}

// packetChain is the first chain of a cache. It passes UDP, SYNs, FINs and resets to their own chains. Any
// other TCP packet goes to the node that is cached for its flow, or else to the node of its slot. Most
// connections are cached at that point, with the ACK that completes the handshake.
func (l *layout) packetChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := nft.Goto(f.chain("send"))
	return f.newChain(c.name("packet"),
		c.admitFragmentRule(),
		nft.Join(nft.IsUDP(), nft.Goto(c.name("datagram"))),
		nft.Join(isSYN(), nft.Goto(c.name("syn"))),
		nft.Join(nft.HasTCPFlag(nft.FIN|nft.RST), nft.Goto(c.name("close"))),
		nft.Join(markFrom(c.flows, key), nft.Goto(c.name("renew"))),
		nft.Join(markFrom(c.closing, key), c.closing.Record(key), send),
		nft.Join(markFrom(c.learned, key), nft.Goto(c.name("remember"))),
		nft.Jump(f.chain("select")),
		// The client has acknowledged something, so the node's replies reach it.
		l.handshakes.For(f.IP).Complete(),
		nft.Goto(c.name("remember")),
	)
}

// admitFlowRules enforce the tenant's connection rate.
func (c *cache) admitFlowRules() (rules []nft.Rule) {
	if rate := c.limits.NewConnectionsPerSecond; rate > 0 {
		rules = append(rules, nft.Join(nft.OverRate(uint64(rate)), nft.Count(c.name(counterLimited)), nft.Goto(c.family.chain("deny"))))
	}
	return rules
}

// synChain chooses the node for a new TCP connection, and deletes the entries of an earlier connection from
// the same client port. It caches the connection only if the slot has a pending node, so a SYN flood normally
// costs no memory.
func (l *layout) synChain(c *cache) nft.Chain {
	f, own := c.family, c.family.ownFlow()

	rules := c.admitFlowRules()
	for _, s := range c.sets() {
		rules = append(rules, s.Forget(own.key()))
	}
	rules = append(rules, own.markFromSlot(l.pending, nft.Goto(c.name("pending_syn")))...)
	rules = append(rules,
		nft.Jump(f.chain("select")),
		nft.Jump(f.chain("count_flow")),
		nft.Join(nft.PacketMark().IsNot(markRefuse.bytes()...), l.handshakes.For(f.IP).Sample()),
		nft.Goto(f.chain("send")),
	)
	return f.newChain(c.name("syn"), rules...)
}

// pendingSYNChain handles a SYN that goes to the pending node of its slot. It caches the connection at once,
// because the later packets would otherwise go to the slot's previous node.
func (l *layout) pendingSYNChain(c *cache) nft.Chain {
	f := c.family
	return f.newChain(c.name("pending_syn"),
		nft.Jump(f.chain("count_flow")),
		nft.Join(nft.PacketMark().IsNot(markRefuse.bytes()...), c.flows.RecordFor(f.ownFlow().key(), handshakeTimeout)),
		nft.Goto(f.chain("send")),
	)
}

// datagramChain sends a UDP packet to the node that is cached for its flow, or that another proxy has
// reported. Any other packet starts a flow: it counts toward the tenant's connection rate, and goes to the
// slot's pending node if there is one, or else to the slot's node.
func (l *layout) datagramChain(c *cache) nft.Chain {
	f, own := c.family, c.family.ownFlow()
	remember := nft.Goto(c.name("remember"))
	startFlow := nft.Goto(c.name("first_datagram"))
	return f.newChain(c.name("datagram"), slices.Concat(
		[]nft.Rule{
			nft.Join(markFrom(c.flows, own.key()), nft.Goto(c.name("renew"))),
			nft.Join(markFrom(c.learned, own.key()), c.learned.Forget(own.key()), remember),
		},
		c.admitFlowRules(),
		own.markFromSlot(l.pending, startFlow),
		[]nft.Rule{nft.Jump(f.chain("select")), startFlow},
	)...)
}

// rememberChain caches a flow that has no entry yet, and sends the packet. It does not cache refused flows,
// the flows of heavy clients, or TCP connections to an address in family.saturated.
func (l *layout) rememberChain(c *cache) nft.Chain {
	f := c.family
	send := nft.Goto(f.chain("send"))
	return f.newChain(c.name("remember"),
		nft.Join(nft.PacketMark().Is(markRefuse.bytes()...), send),
		// The packet may be the last one of a connection whose FIN was not recorded.
		nft.Join(nft.IsTCP(), f.ownFlow().address.In(f.saturated), nft.Count(c.name(counterUncached)), send),
		c.skipHeavyClientRule(),
		nft.Goto(c.name("renew")),
	)
}

// skipHeavyClientRule sends a packet without caching its flow if the client is heavy, which means that it has
// used up its share of the cache. See shareCache.
func (c *cache) skipHeavyClientRule() nft.Rule {
	return nft.Join(c.family.client().In(c.heavy), nft.Count(c.name(counterUncached)), nft.Goto(c.family.chain("send")))
}

// renewChain creates or renews the entry of an open flow, and sends the packet. If the set is full, the rules
// that record the flow do not match, and the last rule counts the packet as uncached. The entry keeps the
// flow on its node if the targets change and its slot gets another one.
func (l *layout) renewChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := nft.Goto(f.chain("send"))
	return f.newChain(c.name("renew"),
		nft.Join(nft.IsTCP(), c.flows.RecordFor(key, tcpTimeout), send),
		nft.Join(nft.IsUDP(), c.flows.RecordFor(key, udpTimeout), send),
		nft.Join(nft.Count(c.name(counterUncached)), send),
	)
}

// closeChain handles a client's FIN or reset. The proxy never sees the node's side of a connection, so it
// cannot delete the entry yet. It moves the entry to the set of closing flows, where the client's last
// packets still find their node, but which expires in seconds instead of hours.
func (l *layout) closeChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := nft.Goto(f.chain("send"))
	return f.newChain(c.name("close"),
		nft.Jump(c.name("find")),
		c.flows.Forget(key),
		// A client also resets a handshake that it did not expect, which shows that replies reach it.
		l.handshakes.For(f.IP).Abort(),
		c.skipHeavyClientRule(),
		nft.Join(nft.HasTCPFlag(nft.RST), c.closing.RecordFor(key, resetTimeout), send),
		nft.Join(c.closing.Record(key), send),
		f.saturated.Record(f.ownFlow().address),
		nft.Join(nft.Count(c.name(counterUncached)), send),
	)
}

// findRules replace a profile's mark with the node of a flow, and change no entry.
func (l *layout) findRules(c *cache, fields flowFields) (rules []nft.Rule) {
	for _, s := range c.sets() {
		rules = append(rules, nft.Join(markFrom(s, fields.key()), nft.Return()))
	}
	return append(rules, l.selectRules(fields)...)
}
