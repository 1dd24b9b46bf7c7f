package direct

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/internal/dataplane/netfilter/nft"
	"fairlead.dev/fairlead/internal/dataplane/netfilter/portcount"
	"fairlead.dev/fairlead/internal/lb"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

const (
	// forwardedTTL is the TTL with which a packet arrives at its node. Clients start from 64, 128 or 255, so
	// their packets do not have it. A client that forges it gets what a client on the host gets.
	forwardedTTL = 199
	// lowestReturnedTTL allows for some routers between a node and the proxy.
	lowestReturnedTTL = 190

	// sampledSYNsPerSecond bounds the work of finding retransmitted SYNs, for each cache.
	sampledSYNsPerSecond = 100

	counterDenied = "denied"
)

// hookChain returns the base chain for an interface.
func (l *layout) hookChain(d device) nft.Chain {
	// A switch floods some frames for other hosts to this one.
	isForOtherHost := metadata(expr.MetaKeyPKTTYPE, 1).compare(expr.CmpOpNeq, unix.PACKET_HOST)
	return nft.Chain{
		Name:   fmt.Sprint("interface_", d.index),
		Kind:   "filter",
		Hook:   unix.NF_NETDEV_INGRESS,
		Device: d.name,
		Rules: []rule{
			join(isForOtherHost, accept()),
			join(l.v4.isReceived(), goTo(l.v4.chain("receive"))),
			join(l.v6.isReceived(), goTo(l.v6.chain("receive"))),
		},
	}
}

func (f *family) chain(name string) string { return name + f.suffix }

// newChain returns a regular chain that sees only the packets of this family.
func (f *family) newChain(name string, rules ...rule) nft.Chain {
	c := nft.Chain{Name: name}
	for _, r := range rules {
		if slices.ContainsFunc(r, readsIPHeader) {
			r = join(f.implied(), r)
		}
		c.Rules = append(c.Rules, r)
	}
	return c
}

func readsIPHeader(e expr.Any) bool {
	payload, ok := e.(*expr.Payload)
	return ok && payload.Base == expr.PayloadBaseNetworkHeader
}

// sharedChains returns the chains that all flow caches of a family use.
func (l *layout) sharedChains(f *family) []nft.Chain {
	own := f.ownFlow()
	return []nft.Chain{
		l.receiveChain(f),
		l.admitChain(f),
		l.forwardedChain(f),
		l.errorChain(f),
		l.fragmentChain(f),
		l.sendChain(f),
		l.countFlowChain(f),
		l.denyChain(f),
		f.newChain(f.chain("select"), l.selectRules(own)...),
		f.newChain(f.chain("sample"),
			join(own.key(), isIn(f.syns), load(packetMark()), record(l.unanswered, 0)),
			join(own.key(), record(f.syns, 0)),
		),
	}
}

// receiveChain sees every packet that the host receives, and finds those for a frontend.
func (l *layout) receiveChain(f *family) nft.Chain {
	own := f.ownFlow()
	answersProbe := join(
		own.client.is(lb.DirectProbeAddress(!f.isIPv4()).AsSlice()...),
		isTCP(),
		own.clientPort.is(bigEndian(lb.DirectProbePort)...),
	)
	return f.newChain(f.chain("receive"),
		join(own.socket(), markFrom(f.frontends), goTo(f.chain("admit"))),
		join(f.isLaterFragment(), f.datagram(), markFrom(f.fragments), goTo(f.chain("fragment"))),
		join(f.isICMPError(), f.quotedFlow().socket(), markFrom(f.frontends), goTo(f.chain("error"))),
		join(answersProbe, load(own.port), record(l.answered, 0), drop()),
	)
}

// admitChain enforces the source ranges, and passes the packet to the chains of its flow cache.
func (l *layout) admitChain(f *family) nft.Chain {
	markAndClient := rule{
		packetMark().load(1),
		&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
		f.ownFlow().client.load(register(4)),
	}
	return f.newChain(f.chain("admit"),
		join(hasMarkBit(markRestricted), markAndClient, isNotIn(f.sources), count(counterDenied), goTo(f.chain("deny"))),
		join(network(f.ttl, 1).inRange(lowestReturnedTTL, forwardedTTL), goTo(f.chain("forwarded"))),
		f.countAs(portcount.Received),
		dispatch(f.caches),
		drop(),
	)
}

// forwardedChain handles the packets that a proxy has already sent to a node.
func (l *layout) forwardedChain(f *family) nft.Chain {
	return f.newChain(f.chain("forwarded"),
		join(network(f.ttl, 1).is(forwardedTTL), acceptUnmarked()),
		// The hash does not identify the node of an older connection.
		join(hasTCPFlag(flagACK|flagRST), drop()),
		jump(f.chain("select")),
		join(load(packetMark()), record(l.returned, 0)),
		drop(),
	)
}

// errorChain passes an ICMP error to the chains of its flow cache.
func (l *layout) errorChain(f *family) nft.Chain {
	return f.newChain(f.chain("error"),
		join(network(f.ttl, 1).inRange(lowestReturnedTTL, forwardedTTL), goTo(f.chain("forwarded"))),
		dispatch(f.errorCaches),
		drop(),
	)
}

// fragmentChain passes a later fragment to the node that got the first one. Sending resets the TTL, so a
// fragment that a node sends back would otherwise loop forever.
func (l *layout) fragmentChain(f *family) nft.Chain {
	return f.newChain(f.chain("fragment"),
		join(network(f.ttl, 1).is(forwardedTTL), acceptUnmarked()),
		join(network(f.ttl, 1).inRange(lowestReturnedTTL, forwardedTTL), drop()),
		goTo(f.chain("send")),
	)
}

// selectRules replace a profile's mark with the node of the client's slot. The slot is empty only while a
// transaction replaces it.
func (l *layout) selectRules(fields flowFields) []rule {
	isClosed := packetMark().hasBits(markProfile.bytes(), mark(closedProfileID).bytes())
	return append(fields.markFromSlot(l.slots, leaveChain()),
		join(isClosed, load(constant(markRefuse)), setMark(), leaveChain()),
		drop(),
	)
}

// sendChain delivers a packet to the node in its mark.
func (l *layout) sendChain(f *family) nft.Chain {
	return f.newChain(f.chain("send"),
		join(f.hasMoreFragments(), f.datagram(), record(f.fragments, 0)),
		join(hasMarkBit(markLocal), acceptUnmarked()),
		join(f.setTTL(forwardedTTL+1), f.forward(l.devices)),
		drop(),
	)
}

// cacheChains returns the chains that choose the node for the packets of one flow cache.
func (l *layout) cacheChains(c *cache) []nft.Chain {
	f := c.family
	return []nft.Chain{
		l.packetChain(c),
		l.synChain(c),
		l.pendingSYNChain(c),
		l.datagramChain(c),
		f.newChain(c.name("first_datagram"), jump(f.chain("count_flow")), goTo(c.name("remember"))),
		l.rememberChain(c),
		l.renewChain(c),
		l.closeChain(c),
		f.newChain(c.name("find"), l.findRules(c, f.ownFlow())...),
		f.newChain(c.name("find_quoted"), l.findRules(c, f.quotedFlow())...),
		f.newChain(c.name("error"), jump(c.name("find_quoted")), goTo(f.chain("send"))),
	}
}

// packetChain is the first chain of a cache. Most packets belong to an open flow and leave it early.
func (l *layout) packetChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := goTo(f.chain("send"))
	return f.newChain(c.name("packet"),
		join(isUDP(), goTo(c.name("datagram"))),
		join(isSYN(), goTo(c.name("syn"))),
		join(hasTCPFlag(flagFIN|flagRST), goTo(c.name("close"))),
		join(key, markFrom(c.flows), goTo(c.name("renew"))),
		join(key, markFrom(c.closing), key, record(c.closing, 0), send),
		join(key, markFrom(c.learned), goTo(c.name("remember"))),
		jump(f.chain("select")),
		// The client has acknowledged something, so the node's replies reach it.
		join(load(packetMark()), forget(l.unanswered)),
		goTo(c.name("remember")),
	)
}

// admitFlowRules enforce the tenant's connection rate.
func (c *cache) admitFlowRules() (rules []rule) {
	if rate := c.limits.NewConnectionsPerSecond; rate > 0 {
		overLimit := &expr.Limit{Type: expr.LimitTypePkts, Rate: uint64(rate), Unit: expr.LimitTimeSecond, Burst: uint32(rate), Over: true}
		rules = append(rules, join(rule{overLimit}, count(c.name(counterLimited)), goTo(c.family.chain("deny"))))
	}
	return rules
}

// synChain starts a TCP connection. It deletes the entries of an earlier one from the same port.
func (l *layout) synChain(c *cache) nft.Chain {
	f, own := c.family, c.family.ownFlow()
	isSampled := &expr.Limit{Type: expr.LimitTypePkts, Rate: sampledSYNsPerSecond, Unit: expr.LimitTimeSecond, Burst: sampledSYNsPerSecond}

	rules := c.admitFlowRules()
	for _, s := range c.sets() {
		rules = append(rules, join(own.key(), forget(s)))
	}
	rules = append(rules, own.markFromSlot(l.pending, goTo(c.name("pending_syn")))...)
	rules = append(rules,
		jump(f.chain("select")),
		jump(f.chain("count_flow")),
		join(rule{isSampled}, jump(f.chain("sample"))),
		goTo(f.chain("send")),
	)
	return f.newChain(c.name("syn"), rules...)
}

// pendingSYNChain caches a connection at once, because its later packets would go to the slot's previous node.
func (l *layout) pendingSYNChain(c *cache) nft.Chain {
	f := c.family
	return f.newChain(c.name("pending_syn"),
		jump(f.chain("count_flow")),
		join(packetMark().compare(expr.CmpOpNeq, markRefuse.bytes()...), f.ownFlow().key(), record(c.flows, handshakeTimeout)),
		goTo(f.chain("send")),
	)
}

// datagramChain handles UDP.
func (l *layout) datagramChain(c *cache) nft.Chain {
	f, own := c.family, c.family.ownFlow()
	remember := goTo(c.name("remember"))
	startFlow := goTo(c.name("first_datagram"))
	return f.newChain(c.name("datagram"), slices.Concat(
		[]rule{
			join(own.key(), markFrom(c.flows), goTo(c.name("renew"))),
			join(own.key(), markFrom(c.learned), own.key(), forget(c.learned), remember),
		},
		c.admitFlowRules(),
		own.markFromSlot(l.pending, startFlow),
		[]rule{jump(f.chain("select")), startFlow},
	)...)
}

// rememberChain caches a flow that has no entry yet.
func (l *layout) rememberChain(c *cache) nft.Chain {
	f := c.family
	send := goTo(f.chain("send"))
	return f.newChain(c.name("remember"),
		join(packetMark().is(markRefuse.bytes()...), send),
		// The packet may be the last one of a connection whose FIN was not recorded.
		join(isTCP(), load(f.ownFlow().address), isIn(f.saturated), count(c.name(counterUncached)), send),
		goTo(c.name("renew")),
	)
}

// renewChain creates or renews the entry of an open flow.
func (l *layout) renewChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := goTo(f.chain("send"))
	return f.newChain(c.name("renew"),
		join(isTCP(), key, record(c.flows, tcpTimeout), send),
		join(isUDP(), key, record(c.flows, udpTimeout), send),
		join(count(c.name(counterUncached)), send),
	)
}

// closeChain moves a connection to the set of closing flows, where the client's last packets find it without
// renewing it for hours.
func (l *layout) closeChain(c *cache) nft.Chain {
	f, key := c.family, c.family.ownFlow().key()
	send := goTo(f.chain("send"))
	return f.newChain(c.name("close"),
		jump(c.name("find")),
		join(key, forget(c.flows)),
		// A client also resets a handshake that it did not expect, which shows that replies reach it.
		join(hasTCPFlag(flagRST), load(packetMark()), forget(l.unanswered), key, record(c.closing, resetTimeout), send),
		join(key, record(c.closing, 0), send),
		join(load(f.ownFlow().address), record(f.saturated, 0)),
		join(count(c.name(counterUncached)), send),
	)
}

// findRules replace a profile's mark with the node of a flow, and change no entry.
func (l *layout) findRules(c *cache, fields flowFields) (rules []rule) {
	for _, s := range c.sets() {
		rules = append(rules, join(fields.key(), markFrom(s), leaveChain()))
	}
	return append(rules, l.selectRules(fields)...)
}
