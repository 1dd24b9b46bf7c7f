// Package membership decides which proxies on a subnet announce addresses and relay packets.
//
// Every proxy sends a heartbeat to every other one in each interval, and probes the host of a
// silent peer with ARP or NDP. This tells a dead host from a restarting process. There is no
// election and no quorum: each proxy computes the owners from its own view, and two owners both
// serve correctly.
//
// A Group does no I/O and has no clock. It counts calls to Tick, so a proxy that was stalled does
// not mistake its peers for dead.
//
// Start reading at Group.Tick and Group.Owner. A proxy changes the owners only through what it says about
// itself: status.go gives up all of its addresses, and yield.go single ones. claims.go and router.go find out
// that it has lost the hub or its router.
//
// Proxies of different versions must compute the same owners from the same heartbeats, so never change
// Group.Candidates.
package membership

import (
	"bytes"
	"crypto/ecdh"
	"hash/fnv"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

// Status is a proxy's fitness to announce. From Ready to Draining, a lower value is preferred, and
// only the proxies with the lowest value announce.
type Status uint8

const (
	// Starting means that the proxy is still contacting its peers.
	Starting Status = iota
	Ready
	// Degraded means that the proxy cannot apply its configuration, or cannot reach a router that a peer can.
	Degraded
	// Stale means that the proxy cannot reach the hub, and that a peer can or has other, newer addresses.
	Stale
	Draining
	// Stopped means that the proxy accepts no connections.
	Stopped
)

func (s Status) announces() bool { return s != Starting && s != Stopped }

func (s Status) String() string {
	return [...]string{"Starting", "Ready", "Degraded", "Stale", "Draining", "Stopped"}[s]
}

const (
	// deadTicks is the number of intervals after which a silent host is dead.
	deadTicks = 3
	// slowTicks is the number of intervals between probes of a host that has long been dead.
	slowTicks = 5
	// slowHeartbeatTicks is the number of intervals between heartbeats to such a host. It is below deadTicks,
	// because the host may still receive them, and would otherwise find this proxy dead between any two.
	slowHeartbeatTicks = deadTicks - 1
	// RejoinTicks is the number of intervals within which a host rejoins the ring once it is reachable.
	RejoinTicks = 2 * slowTicks
	// settleTicks limits the wait for peers to install the same ring.
	settleTicks = 10
	// maxSettleTicks limits consecutive waits, which a peer could cause by leaving and joining the ring.
	maxSettleTicks = 3 * settleTicks
	// restartHold is how long a proxy that forwards in the kernel keeps its addresses without a process.
	restartHold = 3 * time.Second
	// slowRestartHold replaces restartHold for the addresses that its peers cannot serve at all.
	slowRestartHold = 30 * time.Second
	// staleAfter is how long a peer's claim must last before it counts. Meanwhile, the hub can refute it.
	staleAfter = 2 * time.Second
	// joinWait is how long a starting proxy waits for the hub to list its peers on the subnet.
	joinWait = time.Second
	// missingAfter is how long heartbeats from a live host must be missing before that is reported.
	missingAfter = 10 * time.Second
)

// Version orders configurations by the hub's restore counter and resource version.
type Version struct{ Epoch, ResourceVersion uint64 }

func (v Version) before(other Version) bool {
	if v.Epoch != other.Epoch {
		return v.Epoch < other.Epoch
	}
	return v.ResourceVersion < other.ResourceVersion
}

// Local is the state of this proxy.
type Local struct {
	// Status is Ready, Degraded, Draining or Stopped.
	Status Status
	// HasDefaultRoute refers to the IP family of the subnet.
	HasDefaultRoute bool
	// Router is the next hop of the default route, or invalid if that need not answer probes on this subnet.
	Router netip.Addr
	// HasBGPSession is true if an established session carries the IP family of the subnet.
	HasBGPSession bool
	// Digest identifies the set of addresses in the configuration.
	Digest  uint64
	Version Version
	// Assessment must not be nil. Replace it when it changes.
	Assessment *Assessment
	// Contact is that of the proxy's verdict.
	Contact verdict.Contact
	// HubReachable is true if the hub has recently confirmed that this proxy is in service.
	HubReachable bool
	// AwaitsFlows keeps a starting proxy from announcing while it fetches the displaced flows of its peers.
	AwaitsFlows bool
	// AwaitsConfirmation keeps the proxy in status Starting after a reboot. See Group.HasConfirmingPeer.
	AwaitsConfirmation bool
}

// Peer is another proxy on the subnet.
type Peer struct {
	Name      string
	PublicKey []byte
	Address   netip.Addr
	// Fenced peers announce and relay nothing. They get heartbeats so that they learn of the fence.
	Fenced bool
	// Contested is true if another proxy reports the same IP or hardware address. The host's answers
	// then prove nothing, so the peer relays only while its heartbeats arrive.
	Contested bool
}

type peer struct {
	Peer
	sendKey, receiveKey key
	// last is the last accepted heartbeat.
	last heartbeat
	// sessionAcceptedAt is this proxy's Seq when it accepted the peer's current session.
	sessionAcceptedAt uint64
	// status is the status that counts for ownership. It outlasts a restart of the peer. Starting
	// means that the peer owns nothing.
	status Status
	// hasBGPSession outlasts a restart of the peer, like its status.
	hasBGPSession bool
	// forwards is true if the peer's kernel forwards with a current configuration. It outlasts a restart of
	// the peer for up to slowRestartHold. A starting proxy presumes it of every host that is up.
	forwards bool
	// relays is true if the peer's host belongs in the ring.
	relays bool
	// fencedUsAt is the peer's version if it says that this proxy is fenced, and nil otherwise.
	fencedUsAt *Version
	// hubLead counts the ticks in which only the peer has had the hub, minus those in which neither has.
	// sharedOutage is true if it has been negative since this proxy lost the hub.
	hubLead      int
	sharedOutage bool
	// reports outlast a restart of the peer, like its status.
	reports reportList
	// cursor is the key after which the next page of this proxy's reports starts.
	cursor addressKey
	// inbox and outbox hold the PathMessages from and to the peer.
	inbox, outbox []PathMessage

	// silentTicks counts the ticks since the last heartbeat.
	silentTicks int
	// hostSilentTicks counts the ticks since the last heartbeat, ARP packet or NDP packet.
	hostSilentTicks int
	// statusAge counts the ticks since the last heartbeat with a status other than Starting.
	statusAge int
}

func (p *peer) hostIsDead() bool { return p.hostSilentTicks > deadTicks }

func (p *peer) isSilent() bool { return p.silentTicks > deadTicks }

// isHeard reports whether the peer's last heartbeat is recent, and whether its content counts.
func (p *peer) isHeard() bool { return p.last.Session != 0 && !p.isSilent() && !p.Fenced }

// isMember reports whether the peer can announce.
func (p *peer) isMember() bool { return !p.Fenced && p.status.announces() }

// restartsSlowly reports whether the peer has exceeded restartHold while its kernel keeps forwarding.
func (p *peer) restartsSlowly() bool { return !p.Fenced && p.status == Starting && p.forwards }

// record updates this proxy's view of a peer from an accepted heartbeat: the peer is alive, and has reported
// its status and verdicts. That view decides which proxy announces each address.
func (p *peer) record(h heartbeat) {
	p.last = h
	p.silentTicks = 0
	p.hostSilentTicks = 0
	p.recordFence(h)
	p.inbox = enqueue(p.inbox, h.pathMessages()...)
	p.reports = p.reports.withPage(h.Page, h.reports)

	if h.Status == Starting {
		// A restarting peer keeps its status, and its relay table is still in the kernel.
		p.relays = p.relays || h.Ring != 0
		return
	}
	p.status = h.Status
	p.hasBGPSession = h.hasBGPSession()
	p.forwards = h.ForwardsInKernel && (h.Status == Ready || h.Status == Draining)
	p.statusAge = 0
	p.relays = h.Ring != 0
}

// tick ages the peer by one heartbeat interval, and takes away its addresses once it has been silent for too
// long. That happens quickly if its host is dead or its data plane ends with the process. A peer that
// forwards in the kernel keeps them for restartTicks, so that a restart moves no traffic. The arguments are
// restartHold and slowRestartHold in ticks.
func (p *peer) tick(restartTicks, slowRestartTicks int) {
	p.silentTicks++
	p.hostSilentTicks++
	p.statusAge++

	stoppedForwarding := p.isSilent() && !p.last.ForwardsInKernel
	restartTimedOut := p.statusAge > restartTicks
	if p.hostIsDead() || stoppedForwarding || restartTimedOut {
		p.status = Starting
	}
	if p.hostIsDead() {
		p.relays = false
	}
	if p.hostIsDead() || p.statusAge > slowRestartTicks {
		p.forwards = false
	}
}

// Packet is a heartbeat and its destination.
type Packet struct {
	To   netip.Addr
	Data []byte
}

// Options configures a Group.
type Options struct {
	Name   string
	Key    *ecdh.PrivateKey
	Subnet netip.Prefix
	// ForwardsInKernel is true if the host keeps forwarding without the process.
	ForwardsInKernel bool
	// Recovery must be the same for all successive Groups of the subnet.
	Recovery *Recovery
	// Relay installs a ring of this proxy and the given peers, and reports whether this host now
	// relays packets. The first peer is the next hop. It is called on every Tick once the peers are
	// known.
	Relay func(others []Peer) bool
	// Confirm tests how well this proxy serves an address, and reports whether the current Assessment
	// includes the result. It is called on every Tick until then.
	Confirm func(netip.Addr) bool
	// TestAll starts tests of all addresses. From the next Tick on, the Assessment counts their parts as
	// unchecked until the results are known.
	TestAll func()
	// Addresses returns the addresses that this proxy serves on the subnet.
	Addresses func() []netip.Addr
	// ServedSince returns the Version from which this proxy has served an address without interruption.
	ServedSince func(netip.Addr) Version
}

// member is a proxy that can announce.
type member struct {
	name    string
	status  Status
	reports reportList
	// hasBGPSession is set only for peers.
	hasBGPSession bool
}

func (m member) equal(other member) bool {
	return m.name == other.name && m.status == other.status &&
		m.reports.ownership == other.reports.ownership && m.hasBGPSession == other.hasBGPSession
}

// Group is this proxy's view of one subnet. It is not safe for concurrent use.
type Group struct {
	options  Options
	interval time.Duration
	// peers is in ring order, starting after this proxy.
	peers []*peer
	// incomplete is true if the pool has proxies that are not known to be on this subnet.
	incomplete bool
	// self is the template of this proxy's heartbeats.
	self heartbeat
	// age counts the calls to Tick.
	age int
	// discovered is true once this proxy no longer waits for the first answers of its peers.
	discovered bool

	// ring holds the sorted names of the hosts in the installed ring.
	ring []string
	// settling counts down while peers install a ring that has grown. The owners do not change
	// meanwhile, because a proxy resets the connections that it cannot relay.
	settling int
	// settlingTicks counts the consecutive ticks in which settling was not 0.
	settlingTicks int

	lag lag
	// harmlessDifference is a difference of digests that outlasted a lag, and so has another cause.
	harmlessDifference uint64
	// fenceTicks counts the ticks for which a peer has said that this proxy is fenced.
	fenceTicks int
	claim      Claim
	// hasConfirmingPeer is the result of HasConfirmingPeer.
	hasConfirmingPeer bool
	// successor is the peer that has kept the hub while this proxy has lost it, or nil.
	successor *peer
	router    router
	// setback is the result of currentSetback in the last tick.
	setback Status
	// wasCurrent is true if the peers have kept this proxy's addresses for it while it restarted.
	wasCurrent bool
	// standsInUntil is the age until which a draining proxy counts as standing in for its peers, because it has
	// just been the only one left. It must not hand an address back before a peer serves it as well.
	standsInUntil int

	// assessed is true once this proxy has compared itself with its peers, which it did at age assessedAt.
	assessed   bool
	assessedAt int
	// assessBy is the age at which a starting proxy stops waiting for its checks. It is 0 until discovered.
	assessBy int
	// reports derive from assessment, histories and the peers' reports. reviewDue is true if they may be outdated.
	reports    reportList
	assessment *Assessment
	histories  map[netip.Addr]*history
	reviewDue  bool

	members    []member
	announcers []string
	// mustRepeat is true if a peer may have announced this proxy's addresses.
	mustRepeat bool
}

// NewGroup returns a Group in status Starting.
func NewGroup(o Options) *Group {
	g := &Group{options: o, histories: map[netip.Addr]*history{}}
	g.self.Session = rand.Uint64() | 1 // 0 stands for no session.
	g.self.ForwardsInKernel = o.ForwardsInKernel
	return g
}

// Configure sets the heartbeat interval and the peers. It ignores peers with invalid keys.
// incomplete tells a starting Group that more peers may be about to appear.
func (g *Group) Configure(interval time.Duration, peers []Peer, incomplete bool) {
	g.interval = interval
	g.incomplete = incomplete

	var next []*peer
	for _, config := range peers {
		if known := g.findPeer(config); known != nil {
			known.Peer = config
			next = append(next, known)
			continue
		}
		added, err := g.newPeer(config)
		if err == nil {
			next = append(next, added)
		}
	}
	slices.SortFunc(next, g.compareRingOrder)
	g.peers = next
}

// findPeer returns the peer with the same name and key, or nil.
func (g *Group) findPeer(config Peer) *peer {
	for _, p := range g.peers {
		if p.Name == config.Name && bytes.Equal(p.PublicKey, config.PublicKey) {
			return p
		}
	}
	return nil
}

// compareRingOrder orders peers by name, starting after this proxy and wrapping around.
func (g *Group) compareRingOrder(a, b *peer) int {
	aWraps := a.Name < g.options.Name
	bWraps := b.Name < g.options.Name
	switch {
	case aWraps == bWraps:
		return strings.Compare(a.Name, b.Name)
	case aWraps:
		return 1
	default:
		return -1
	}
}

// newPeer derives the keys for the heartbeats to and from a peer. It fails if the peer's public key is
// invalid.
func (g *Group) newPeer(config Peer) (*peer, error) {
	theirs, err := ecdh.X25519().NewPublicKey(config.PublicKey)
	if err != nil {
		return nil, err
	}
	shared, err := g.options.Key.ECDH(theirs)
	if err != nil {
		return nil, err
	}

	local := identity{name: g.options.Name, key: g.options.Key.PublicKey()}
	remote := identity{name: config.Name, key: theirs}
	sendKey, err := deriveKey(shared, local, remote, g.options.Subnet)
	if err != nil {
		return nil, err
	}
	receiveKey, err := deriveKey(shared, remote, local, g.options.Subnet)
	if err != nil {
		return nil, err
	}

	return &peer{
		Peer:       config,
		sendKey:    sendKey,
		receiveKey: receiveKey,
		// At startup, assume that a live host relays and forwards even if its process is stopped.
		relays:   !g.discovered || slices.Contains(g.ring, config.Name),
		forwards: !g.discovered && g.options.ForwardsInKernel,
	}, nil
}

// Receive processes a heartbeat. It returns one of this package's errors if it drops the packet. The caller
// must send the reply, if any, even then. To rule out replays, it accepts a peer's new session only from a
// heartbeat that acknowledges a recent one of this proxy, which the reply provides.
func (g *Group) Receive(packet []byte) (reply *Packet, err error) {
	p, h, err := g.authenticate(packet)
	if err != nil {
		return nil, err
	}

	newSession := h.Session != p.last.Session
	if newSession {
		confirmed := h.Ack == g.self.Session && h.AckSeq > p.sessionAcceptedAt
		if !confirmed {
			return g.packetFor(p, h.header), ErrUnconfirmed
		}
		p.sessionAcceptedAt = g.self.Seq
	} else if h.Seq <= p.last.Seq {
		return nil, ErrReplayed
	}

	if newSession || p.hostIsDead() {
		reply = g.packetFor(p, h.header)
	}
	if h.View != p.last.View || p.isSilent() {
		g.mustRepeat = true
	}
	known := p.reports.digest
	p.record(h)
	g.reviewDue = g.reviewDue || p.reports.digest != known
	return reply, nil
}

// authenticate returns the sender and the content of a packet with a valid signature.
func (g *Group) authenticate(packet []byte) (*peer, heartbeat, error) {
	h, err := parse(packet)
	if err != nil {
		return nil, heartbeat{}, err
	}

	i := slices.IndexFunc(g.peers, func(p *peer) bool { return p.receiveKey.id == h.KeyID })
	if i < 0 {
		return nil, heartbeat{}, ErrUnknownSender
	}
	sender := g.peers[i]
	if !sender.receiveKey.verify(packet) {
		return nil, heartbeat{}, ErrBadSignature
	}
	return sender, h, nil
}

// packetFor returns the next heartbeat for a peer, signed and encoded. ack is the header of the peer's
// heartbeat to acknowledge.
func (g *Group) packetFor(p *peer, ack header) *Packet {
	return &Packet{To: p.Address, Data: p.sendKey.seal(g.heartbeatFor(p, ack))}
}

// heartbeatFor returns the next heartbeat for a peer, without a page of reports. It takes the path messages
// that fit from the peer's outbox.
func (g *Group) heartbeatFor(p *peer, ack header) heartbeat {
	g.self.Seq++
	h := g.self
	h.Ack = ack.Session
	h.AckSeq = ack.Seq
	h.Fenced = p.Fenced
	h.RecipientIsMember = p.isMember()
	h.ReportsAck = p.reports.digest
	h.extension = slices.Concat(h.extension, p.takeOutbox())
	if p.status == Stale && len(g.self.extension) > 0 {
		h.extension[0] |= flagRecipientIsStale
	}
	return h
}

// HostAnswered records an ARP or NDP packet from the host with address a.
func (g *Group) HostAnswered(a netip.Addr) {
	for _, p := range g.peers {
		if p.Address == a {
			p.hostSilentTicks = 0
		}
	}
}

// Result lists what the caller must do after a Tick.
type Result struct {
	Send []Packet
	// Probe lists the hosts to ask for their hardware address.
	Probe []netip.Addr
	// OwnersChanged is true if Owner or ShouldAdvertise may return other results than before.
	OwnersChanged bool
	// Repeat is true if this proxy must announce its addresses again.
	Repeat bool
}

// ticks converts a duration to a number of intervals that is longer than it takes to detect a dead
// host.
func (g *Group) ticks(d time.Duration) int { return max(int(d/g.interval), 2*deadTicks) }

// Tick advances the Group, which tracks the proxies on one subnet, by one heartbeat interval. It ages the
// silent peers, and updates which proxies can own addresses. It performs no I/O: the caller sends the
// heartbeats and probes in the Result, and announces or withdraws addresses if their owners have changed.
func (g *Group) Tick(local Local) Result {
	g.age++
	for _, p := range g.peers {
		wasSlow := p.restartsSlowly()
		wasUnheard := p.isSilent() && !p.hostIsDead()
		p.tick(g.ticks(restartHold), g.ticks(slowRestartHold))
		if p.restartsSlowly() != wasSlow {
			g.reviewDue = true
		}
		// A peer whose heartbeats were blocked has announced all addresses, so clients may still use its host.
		if wasUnheard && p.hostIsDead() {
			g.mustRepeat = true
		}
	}

	if !g.discovered {
		g.discovered = g.hasDiscoveredPeers()
	}
	if g.discovered {
		g.updateRing()
	}
	routerProbeIsDue := g.watchRouter(local.Router)
	g.updateReports(local.Assessment)
	g.updateSelf(local)

	var result Result
	if g.settling == 0 || g.self.Status == Stopped {
		result.OwnersChanged = g.updateMembers()
		result.Repeat = g.mustRepeat
		g.mustRepeat = false
	}
	if g.self.Status == Draining && slices.Contains(g.announcers, g.options.Name) {
		g.standsInUntil = g.age + g.ticks(offerDelay)
	}
	result.Send, result.Probe = g.contactPeers()
	if routerProbeIsDue {
		result.Probe = append(result.Probe, local.Router)
	}
	return result
}

// contactPeers returns the heartbeats to send in this interval, and the hosts to probe with ARP or NDP
// because their heartbeat is late. An answer to the probe tells a restarting process from a dead host. Hosts
// that have long been dead are contacted less often.
func (g *Group) contactPeers() (send []Packet, probe []netip.Addr) {
	for _, p := range g.peers {
		longDead := p.hostSilentTicks > g.ticks(missingAfter)
		isDue := func(interval int) bool { return !longDead || p.hostSilentTicks%interval == 0 }

		if isDue(slowHeartbeatTicks) {
			send = append(send, g.packetsFor(p)...)
		}
		if isDue(slowTicks) && p.silentTicks > 1 && !p.Fenced {
			probe = append(probe, p.Address)
		}
	}
	return send, probe
}

// hasDiscoveredPeers reports whether a starting proxy can stop waiting for its peers: each has answered, is
// fenced or has a dead host, or restartHold has passed. It first waits for joinWait if the hub may list more
// peers.
func (g *Group) hasDiscoveredPeers() bool {
	if g.incomplete && g.age <= g.ticks(joinWait) {
		return false
	}
	if g.age > g.ticks(restartHold) {
		return true
	}

	// A peer answers only after the hub has told it about this proxy.
	mayStillAnswer := func(p *peer) bool { return !p.isHeard() && !p.hostIsDead() && !p.Fenced }
	return !slices.ContainsFunc(g.peers, mayStillAnswer)
}

// updateRing installs the relay ring: the circle of hosts that pass on the packets of connections that they
// do not know, so that those survive when an address moves. If the ring has grown, it starts g.settling,
// which keeps addresses from moving until the peers have installed the same ring or the wait times out.
func (g *Group) updateRing() {
	var others []Peer
	ring := []string{g.options.Name}
	for _, p := range g.peers {
		unproven := p.Contested && !p.isHeard()
		if p.relays && !p.Fenced && !unproven {
			others = append(others, p.Peer)
			ring = append(ring, p.Name)
		}
	}
	slices.Sort(ring)

	relaying := g.options.Relay(others)
	if !relaying {
		g.ring = nil
		g.self.Ring = 0
		g.settling = 0
		return
	}

	grew := slices.ContainsFunc(ring, func(name string) bool { return !slices.Contains(g.ring, name) })
	g.ring = ring
	g.self.Ring = digest(ring)
	switch {
	case g.peersHaveSameRing() || g.settlingTicks >= maxSettleTicks:
		g.settling = 0
	case grew:
		g.settling = settleTicks
	case g.settling > 0:
		g.settling--
	}

	if g.settling == 0 {
		g.settlingTicks = 0
	} else {
		g.settlingTicks++
	}
}

func (g *Group) peersHaveSameRing() bool {
	for _, p := range g.peers {
		if p.isHeard() && p.relays && p.last.Ring != g.self.Ring {
			return false
		}
	}
	return true
}

// updateMembers recomputes the proxies that can announce, from which the owners follow. It reports whether
// they or the addresses that they yield have changed.
func (g *Group) updateMembers() (changed bool) {
	members := []member{{name: g.options.Name, status: g.self.Status, reports: g.reports}}
	for _, p := range g.peers {
		if !p.Fenced {
			members = append(members, member{name: p.Name, status: p.status, reports: p.reports, hasBGPSession: p.hasBGPSession})
		}
	}
	members = slices.DeleteFunc(members, func(m member) bool { return !m.status.announces() })
	if slices.EqualFunc(members, g.members, member.equal) {
		return false
	}

	g.members = members
	g.reviewDue = true
	g.announcers = g.Candidates(netip.Addr{}) // No member reports the zero address.
	slices.Sort(g.announcers)
	g.self.View = digest(g.announcers)
	return true
}

// Candidates returns the proxies that are best fit to announce an address.
func (g *Group) Candidates(a netip.Addr) []string { return candidates(g.members, a) }

// ShouldAdvertise reports whether this proxy is a candidate for an address if only the peers with a BGP
// session count. Its own sessions do not matter, so that its routes are in place when one opens.
func (g *Group) ShouldAdvertise(a netip.Addr) bool {
	attractsNoTraffic := func(m member) bool { return m.name != g.options.Name && !m.hasBGPSession }
	members := slices.DeleteFunc(slices.Clone(g.members), attractsNoTraffic)
	return slices.Contains(candidates(members, a), g.options.Name)
}

// candidates returns the members that may own an address. Those that yield it count only if no other member
// is left, and those that reject it never do.
func candidates(members []member, a netip.Addr) []string {
	if names := fittest(members, a, offering); len(names) > 0 {
		return names
	}
	return fittest(members, a, yielding)
}

// fittest returns the proxies with the best status among those that are willing enough to announce an
// address. A stance expresses that willingness: with limit offering, proxies that yield the address are left
// out, and with limit yielding, only those that cannot serve it at all.
func fittest(members []member, a netip.Addr, limit stance) []string {
	var names []string
	best := Stopped
	for _, m := range members {
		if m.status > best || m.reports.of(a).Stance > limit {
			continue
		}
		if m.status < best {
			best = m.status
			names = nil
		}
		names = append(names, m.name)
	}
	return names
}

// Owner returns the proxy that answers for an address, or "" if there is none.
func (g *Group) Owner(a netip.Addr) string { return lb.Owner(a, g.Candidates(a)) }

// Announcers returns the sorted names of the proxies that share the addresses, or nil while this
// proxy is starting. The caller must not modify the result.
func (g *Group) Announcers() []string {
	if g.self.Status == Starting {
		return nil
	}
	return g.announcers
}

// RingIsIncomplete reports whether a peer that is in service is missing from the ring.
func (g *Group) RingIsIncomplete() bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return !p.Fenced && !p.relays })
}

// LacksDefaultRoute reports whether a peer has a default route, while this proxy has none or has lost its router.
func (g *Group) LacksDefaultRoute() bool {
	hasRoute := func(p *peer) bool { return p.isMember() && p.last.HasDefaultRoute }
	return g.age > 0 && !g.self.HasDefaultRoute && slices.ContainsFunc(g.peers, hasRoute)
}

// HasPeer reports whether the named proxy is on the subnet.
func (g *Group) HasPeer(name string) bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return p.Name == name })
}

// HostIsDead reports whether the named proxy is on the subnet, and its host is silent.
func (g *Group) HostIsDead(name string) bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return p.Name == name && p.hostIsDead() })
}

// MemberPeers returns the names of the peers that can announce.
func (g *Group) MemberPeers() []string {
	var names []string
	for _, p := range g.peers {
		if p.isMember() {
			names = append(names, p.Name)
		}
	}
	return names
}

// Status returns the status that this proxy sends to its peers.
func (g *Group) Status() Status { return g.self.Status }

// Missing returns the peers whose hosts are up but whose heartbeats have long been missing.
func (g *Group) Missing() (out []Peer) {
	for _, p := range g.peers {
		if !p.Fenced && !p.hostIsDead() && p.silentTicks > g.ticks(missingAfter) {
			out = append(out, p.Peer)
		}
	}
	return out
}

// Unreachable returns the peers whose hosts have long been silent.
func (g *Group) Unreachable() (out []Peer) {
	for _, p := range g.peers {
		if !p.Fenced && p.hostSilentTicks > g.ticks(missingAfter) {
			out = append(out, p.Peer)
		}
	}
	return out
}

func digest(names []string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(strings.Join(names, "/")))
	return h.Sum64() | 1
}
