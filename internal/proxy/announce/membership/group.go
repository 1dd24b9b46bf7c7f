// Package membership decides which proxies on a subnet announce addresses and relay packets.
//
// Every proxy sends a heartbeat to every other one in each interval, and probes the host of a
// silent peer with ARP or NDP. This tells a dead host from a restarting process. There is no
// election and no quorum: each proxy computes the owners from its own view, and two owners both
// serve correctly.
//
// A Group does no I/O and has no clock. It counts calls to Tick, so a proxy that was stalled does
// not mistake its peers for dead.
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

	"fairlead.dev/fairlead/internal/lb"
)

// Status is a proxy's fitness to announce. From Ready to Draining, a lower value is preferred, and
// only the proxies with the lowest value announce.
type Status uint8

const (
	// Starting means that the proxy is still contacting its peers.
	Starting Status = iota
	Ready
	// Degraded means that the proxy cannot apply its configuration or reach any target.
	Degraded
	// Stale means that a peer has a newer configuration with other addresses.
	Stale
	Draining
	// Stopped means that the proxy accepts no connections.
	Stopped
)

func (s Status) String() string {
	return [...]string{"Starting", "Ready", "Degraded", "Stale", "Draining", "Stopped"}[s]
}

const (
	// deadTicks is the number of intervals after which a silent host is dead.
	deadTicks = 3
	// slowTicks is the number of intervals between packets to a dead host.
	slowTicks = 5
	// settleTicks limits the wait for peers to install the same ring.
	settleTicks = 10
	// restartHold is how long a proxy that forwards in the kernel keeps its addresses without a process.
	restartHold = 3 * time.Second
	// staleAfter is how long a proxy may lag behind a peer's configuration.
	staleAfter = 2 * time.Second
	// joinWait is how long a starting proxy waits for the hub to list its peers on the subnet.
	joinWait = time.Second
	// missingAfter is how long heartbeats from a live host must be missing before that is reported.
	missingAfter = 10 * time.Second
)

// Version orders configurations by the hub's restore counter and resource version.
type Version struct{ Epoch, ResourceVersion uint64 }

func (v Version) before(o Version) bool {
	return v.Epoch < o.Epoch || v.Epoch == o.Epoch && v.ResourceVersion < o.ResourceVersion
}

// Local is the state of this proxy.
type Local struct {
	// Status is Ready, Degraded, Draining or Stopped.
	Status Status
	// ForwardsInKernel is true if the host keeps forwarding without the process.
	ForwardsInKernel bool
	// Digest identifies the set of addresses in the configuration.
	Digest  uint64
	Version Version
	// Failed lists the addresses that the data plane could not apply.
	Failed []netip.Addr
}

// Peer is another proxy on the subnet.
type Peer struct {
	Name      string
	PublicKey []byte
	Address   netip.Addr
	// Fenced peers announce and relay nothing. They get heartbeats so that they learn of the fence.
	Fenced bool
}

type peer struct {
	Peer
	send, receive key
	// last is the last accepted heartbeat. since is this proxy's Seq when it accepted that session.
	last  heartbeat
	since uint64
	// status is the status that counts for ownership. It outlasts a restart of the peer.
	status Status
	relays bool
	// These count the ticks since the last heartbeat, since the last sign of the host, and since the
	// last heartbeat with a status other than Starting.
	silent, hostSilent, starting int
}

func (p *peer) dead() bool  { return p.hostSilent > deadTicks }
func (p *peer) heard() bool { return p.last.Session != 0 && p.silent <= deadTicks && !p.Fenced }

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
	// Relay installs a ring of this proxy and the given peers, and reports whether this host now
	// relays packets. The first peer is the next hop. It is called on every Tick once the peers are
	// known.
	Relay func(others []Peer) bool
}

// member is a proxy that can announce.
type member struct {
	name   string
	status Status
	failed []netip.Addr
}

// Group is this proxy's view of one subnet. It is not safe for concurrent use.
type Group struct {
	o        Options
	interval time.Duration
	// peers is in ring order, starting after this proxy.
	peers []*peer
	// incomplete is true if the pool has proxies that are not known to be on this subnet.
	incomplete bool
	self       heartbeat
	age        int
	discovered bool
	ring       []string
	// settling counts down while peers install a ring that has grown. The owners do not change
	// meanwhile, because a proxy resets the connections that it cannot relay.
	settling int
	// lag counts the ticks for which this proxy has not reached the version lagsBehind.
	lag        int
	lagsBehind Version
	// difference is the XOR of this proxy's digest and the peer's when the lag began. If it outlasts
	// the lag, the proxies disagree for another reason, and it is recorded as harmless.
	difference, harmless uint64
	// fencedAt is the version of the peer that said that this proxy is fenced.
	fencedAt   *Version
	members    []member
	announcers []string
	repeat     bool
}

// NewGroup returns a Group in status Starting.
func NewGroup(o Options) *Group {
	return &Group{o: o, self: heartbeat{header: header{Session: rand.Uint64() | 1}}}
}

// Configure sets the heartbeat interval and the peers. It ignores peers with invalid keys.
// incomplete tells a starting Group that more peers may be about to appear.
func (g *Group) Configure(interval time.Duration, peers []Peer, incomplete bool) {
	old := g.peers
	g.interval, g.peers, g.incomplete = interval, nil, incomplete
	for _, next := range peers {
		i := slices.IndexFunc(old, func(p *peer) bool { return p.Name == next.Name && bytes.Equal(p.PublicKey, next.PublicKey) })
		if i >= 0 {
			old[i].Peer = next
			g.peers = append(g.peers, old[i])
		} else if p, err := g.newPeer(next); err == nil {
			g.peers = append(g.peers, p)
		}
	}
	slices.SortFunc(g.peers, func(a, b *peer) int {
		if wraps := a.Name < g.o.Name; wraps != (b.Name < g.o.Name) {
			return strings.Compare(b.Name, a.Name)
		}
		return strings.Compare(a.Name, b.Name)
	})
}

func (g *Group) newPeer(config Peer) (*peer, error) {
	public, err := ecdh.X25519().NewPublicKey(config.PublicKey)
	if err != nil {
		return nil, err
	}
	shared, err := g.o.Key.ECDH(public)
	if err != nil {
		return nil, err
	}
	// At startup, assume that a live host relays even if its process is stopped.
	p := &peer{Peer: config, relays: !g.discovered || slices.Contains(g.ring, config.Name)}
	if p.send, err = deriveKey(shared, g.o.Key.PublicKey(), public, g.o.Subnet); err != nil {
		return nil, err
	}
	p.receive, err = deriveKey(shared, public, g.o.Key.PublicKey(), g.o.Subnet)
	return p, err
}

// Receive processes a heartbeat. It returns one of this package's errors if it drops the packet.
// The caller must send the reply, if any, even then.
func (g *Group) Receive(packet []byte) (reply *Packet, err error) {
	h, err := parse(packet)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(g.peers, func(p *peer) bool { return p.receive.id == h.KeyID })
	if i < 0 {
		return nil, ErrUnknownSender
	}
	p := g.peers[i]
	restarted := h.Session != p.last.Session
	switch {
	case !p.receive.verify(packet):
		return nil, ErrBadSignature
	case !restarted && h.Seq <= p.last.Seq:
		return nil, ErrReplayed
	case restarted && (h.Ack != g.self.Session || h.AckSeq <= p.since):
		return g.packetFor(p, h.header), ErrUnconfirmed
	case restarted:
		p.since = g.self.Seq
	}
	if restarted || p.dead() {
		reply = g.packetFor(p, h.header)
	}
	// The peer may have announced this proxy's addresses in the meantime.
	g.repeat = g.repeat || h.View != p.last.View || p.silent > deadTicks
	p.last, p.silent, p.hostSilent = h, 0, 0
	if h.Status != Starting {
		p.status, p.starting = h.Status, 0
	}
	p.relays = h.Ring != 0 || p.relays && h.Status == Starting
	if h.Fenced && !p.Fenced && !h.Version.before(g.self.Version) {
		g.fencedAt = &h.Version
	} else if !h.Fenced && !p.Fenced && g.fencedAt != nil && !h.Version.before(*g.fencedAt) {
		g.fencedAt = nil
	}
	return reply, nil
}

func (g *Group) packetFor(p *peer, ack header) *Packet {
	g.self.Seq++
	h := g.self
	h.Ack, h.AckSeq, h.Fenced = ack.Session, ack.Seq, p.Fenced
	return &Packet{p.Address, p.send.seal(h)}
}

// HostAnswered records an ARP or NDP packet from the host with address a.
func (g *Group) HostAnswered(a netip.Addr) {
	for _, p := range g.peers {
		if p.Address == a {
			p.hostSilent = 0
		}
	}
}

// Result lists what the caller must do after a Tick.
type Result struct {
	Send []Packet
	// Probe lists the hosts to ask for their hardware address.
	Probe []netip.Addr
	// OwnersChanged is true if Owner may return other results than before.
	OwnersChanged bool
	// Repeat is true if this proxy must announce its addresses again.
	Repeat bool
}

// ticks converts a duration to a number of intervals that is longer than it takes to detect a dead
// host.
func (g *Group) ticks(d time.Duration) int { return max(int(d/g.interval), 2*deadTicks) }

// Tick advances the Group by one heartbeat interval.
func (g *Group) Tick(local Local) (r Result) {
	g.age++
	for _, p := range g.peers {
		p.silent++
		p.hostSilent++
		p.starting++
		if p.dead() || p.starting > g.ticks(restartHold) || !p.last.ForwardsInKernel && p.silent > deadTicks {
			p.status = Starting
		}
		p.relays = p.relays && !p.dead()
	}
	g.self.ForwardsInKernel, g.self.Digest, g.self.Version = local.ForwardsInKernel, local.Digest, local.Version
	g.self.failed = local.Failed[:min(len(local.Failed), maxFailed)]
	if g.discovered = g.discovered || g.hasDiscoveredPeers(); g.discovered {
		g.updateRing()
	}
	if status := g.fitness(local); status == Stopped || g.self.Status != Starting || g.discovered && g.settling == 0 {
		g.self.Status = status
	}
	if g.settling == 0 || g.self.Status == Stopped {
		r.OwnersChanged = g.updateMembers()
		r.Repeat, g.repeat = g.repeat, false
	}
	for _, p := range g.peers {
		if p.dead() && p.hostSilent%slowTicks != 0 {
			continue
		}
		r.Send = append(r.Send, *g.packetFor(p, p.last.header))
		if p.silent > 1 && !p.Fenced {
			r.Probe = append(r.Probe, p.Address)
		}
	}
	return r
}

func (g *Group) hasDiscoveredPeers() bool {
	if g.incomplete && g.age <= g.ticks(joinWait) {
		return false
	}
	// A peer answers only after the hub has told it about this proxy.
	return g.age > g.ticks(restartHold) || !slices.ContainsFunc(g.peers, func(p *peer) bool { return !p.heard() && !p.dead() && !p.Fenced })
}

func (g *Group) updateRing() {
	var others []Peer
	ring := []string{g.o.Name}
	for _, p := range g.peers {
		if p.relays && !p.Fenced {
			others, ring = append(others, p.Peer), append(ring, p.Name)
		}
	}
	if !g.o.Relay(others) {
		g.ring, g.self.Ring, g.settling = nil, 0, 0
		return
	}
	slices.Sort(ring)
	g.settling = max(g.settling-1, 0)
	if slices.ContainsFunc(ring, func(name string) bool { return !slices.Contains(g.ring, name) }) {
		g.settling = settleTicks
	}
	g.ring, g.self.Ring = ring, digest(ring)
	if !slices.ContainsFunc(g.peers, func(p *peer) bool { return p.heard() && p.relays && p.last.Ring != g.self.Ring }) {
		g.settling = 0
	}
}

// fitness combines the local status with what the peers know.
func (g *Group) fitness(local Local) Status {
	differs := func(p *peer) uint64 { return p.last.Digest ^ local.Digest }
	if g.lag > 0 && !local.Version.before(g.lagsBehind) {
		if slices.ContainsFunc(g.peers, func(p *peer) bool { return p.heard() && differs(p) == g.difference }) {
			g.harmless = g.difference
		}
		g.lag = 0
	}
	switch i := slices.IndexFunc(g.peers, func(p *peer) bool {
		return p.heard() && p.last.Status != Stopped && differs(p) != 0 && differs(p) != g.harmless && local.Version.before(p.last.Version)
	}); {
	case i < 0:
		g.lag = 0
	case g.lag > 0:
		g.lag++
	default:
		g.lag, g.lagsBehind, g.difference = 1, g.peers[i].last.Version, differs(g.peers[i])
		if g.self.Status == Starting {
			g.lag += g.ticks(staleAfter)
		}
	}
	if g.fencedAt != nil && g.fencedAt.before(local.Version) {
		g.fencedAt = nil
	}
	switch {
	case g.fencedAt != nil:
		return Stopped
	case g.lag > g.ticks(staleAfter):
		return max(local.Status, Stale)
	case len(local.Failed) > maxFailed:
		return max(local.Status, Degraded)
	}
	return local.Status
}

func (g *Group) updateMembers() (changed bool) {
	members := []member{{g.o.Name, g.self.Status, g.self.failed}}
	for _, p := range g.peers {
		if !p.Fenced {
			members = append(members, member{p.Name, p.status, p.last.failed})
		}
	}
	members = slices.DeleteFunc(members, func(m member) bool { return m.status == Starting || m.status == Stopped })
	if slices.EqualFunc(members, g.members, func(a, b member) bool {
		return a.name == b.name && a.status == b.status && slices.Equal(a.failed, b.failed)
	}) {
		return false
	}
	g.members = members
	g.announcers = g.Candidates(netip.Addr{})
	slices.Sort(g.announcers)
	g.self.View = digest(g.announcers)
	return true
}

// Candidates returns the proxies that are best fit to announce an address.
func (g *Group) Candidates(a netip.Addr) []string {
	var names []string
	best := Stopped
	for _, m := range g.members {
		switch {
		case m.status > best || slices.Contains(m.failed, a):
		case m.status < best:
			names, best = []string{m.name}, m.status
		default:
			names = append(names, m.name)
		}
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

// HasPeer reports whether the named proxy is on the subnet.
func (g *Group) HasPeer(name string) bool {
	return slices.ContainsFunc(g.peers, func(p *peer) bool { return p.Name == name })
}

// Status returns the status that this proxy sends to its peers.
func (g *Group) Status() Status { return g.self.Status }

// Missing returns the peers whose hosts are up but whose heartbeats have long been missing.
func (g *Group) Missing() (out []Peer) {
	for _, p := range g.peers {
		if !p.Fenced && !p.dead() && p.silent > g.ticks(missingAfter) {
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
