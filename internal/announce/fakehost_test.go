package announce

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/announce/bgp"
	"fairlead.dev/fairlead/internal/announce/layer2"
	"fairlead.dev/fairlead/internal/announce/relay"
)

// operation is something that a test can make fail on a node.
type operation string

const (
	listLinks     operation = "list links"
	watchLinks    operation = "watch links"
	restrictARP   operation = "restrict ARP"
	openResponder operation = "open responder"
	openSocket    operation = "open socket"
	startSpeaker  operation = "start speaker"
	addBGPPeers   operation = "add BGP peers"
	answerARP     operation = "answer ARP"
	installRing   operation = "install ring"
	forward       operation = "forward"
	testPath      operation = "test path"
)

// process is one run of a proxy on a node. It implements host. lan.mu guards all of the fakes.
type process struct {
	node *node
	// killed cuts the process off from its host, so that it cannot clean up or notify its peers.
	killed bool
	// inbox holds the callbacks for the packets that have arrived, in order.
	inbox        chan func()
	linksChanged *atomic.Bool
	responders   []*fakeResponder
	socket       *fakeSocket
	// stoppedWatching is true once the process has ended its WatchLinks.
	stoppedWatching bool

	coordinator *Coordinator
	metrics     *Metrics
	cancel      context.CancelCauseFunc
}

func (p *process) lock() (unlock func()) { return p.node.lan.lock() }

func (p *process) Links() ([]link, error) {
	defer p.lock()()
	return slices.Clone(p.node.links), p.node.faults[listLinks]
}

func (p *process) Interfaces() ([]link, error) {
	return []link{{index: 2, name: "eth0"}, {index: 3, name: "eth1"}}, nil
}

func (p *process) Handshakes(_ link, mac string, _ netip.AddrPort) (int, error) {
	defer p.lock()()
	for _, n := range p.node.lan.nodes {
		if n.links[0].mac == mac && n.faults[forward] == nil {
			return 1, p.node.faults[testPath]
		}
	}
	return 0, p.node.faults[testPath]
}

func (p *process) WatchLinks(changed *atomic.Bool) (stop func(), err error) {
	defer p.lock()()
	p.linksChanged = changed
	stop = func() {
		defer p.lock()()
		p.stoppedWatching = true
	}
	return stop, p.node.faults[watchLinks]
}

func (p *process) HasDefaultRoute(family) bool {
	defer p.lock()()
	return p.node.hasDefaultRoute
}

func (p *process) Router(l link) netip.Addr {
	defer p.lock()()
	if !p.node.hasDefaultRoute || !l.address.Contains(p.node.lan.router) {
		return netip.Addr{}
	}
	return p.node.lan.router
}

func (p *process) SendDatagram(_ link, mac string, _ netip.AddrPort) error {
	defer p.lock()()
	for _, n := range p.node.lan.nodes {
		if n.links[0].mac == mac {
			n.datagrams++
		}
	}
	return nil
}

func (p *process) RestrictARP(l link) error {
	defer p.lock()()
	if err := p.node.faults[restrictARP]; err != nil {
		return err
	}
	p.node.restricted = append(p.node.restricted, l.name)
	return nil
}

func (p *process) OpenResponder(l link, claimed func(layer2.Claim)) (responder, error) {
	defer p.lock()()
	if err := p.node.faults[openResponder]; err != nil {
		return nil, err
	}

	r := &fakeResponder{
		process: p,
		link:    l,
		claimed: claimed,
		owned:   map[netip.Addr]bool{},
		fresh:   map[netip.Addr]bool{},
	}
	p.responders = append(p.responders, r)
	return r, nil
}

// responderOn returns the open responder of a subnet, or nil. p may be nil.
func (p *process) responderOn(subnet netip.Prefix) *fakeResponder {
	if p == nil {
		return nil
	}
	for _, r := range p.responders {
		if r.link.address.Masked() == subnet {
			return r
		}
	}
	return nil
}

type fakeResponder struct {
	process *process
	link    link
	claimed func(layer2.Claim)
	// fresh holds the owned addresses that the next Tick announces to the neighbors.
	owned, fresh map[netip.Addr]bool
}

func (r *fakeResponder) Announce(a netip.Addr) error {
	defer r.process.lock()()
	if err := r.process.node.faults[answerARP]; err != nil {
		return err
	}
	if r.owned[a] {
		r.process.node.lan.t.Errorf("%s announced %s twice", r.process.node.name, a)
	}
	r.owned[a] = true
	r.fresh[a] = true
	return nil
}

func (r *fakeResponder) Withdraw(a netip.Addr) error {
	defer r.process.lock()()
	if !r.owned[a] {
		r.process.node.lan.t.Errorf("%s withdrew %s without announcing it", r.process.node.name, a)
	}
	delete(r.owned, a)
	delete(r.fresh, a)
	return nil
}

func (r *fakeResponder) Repeat() {
	defer r.process.lock()()
	maps.Copy(r.fresh, r.owned)
}

func (r *fakeResponder) Tick() {
	defer r.process.lock()()
	defer clear(r.fresh)
	n := r.process.node
	subnet := r.link.address.Masked()
	if r.process.killed || !n.isConnected(subnet) {
		return
	}

	for a := range r.fresh {
		n.lan.clientCache[a] = n.name
		for _, neighbor := range n.neighbors(subnet) {
			if other := neighbor.process.responderOn(subnet); other != nil {
				other.hear(layer2.Claim{Address: a}, r.link.mac)
			}
		}
	}
}

func (r *fakeResponder) Probe(a netip.Addr) bool {
	defer r.process.lock()()
	n := r.process.node
	subnet := r.link.address.Masked()
	if r.process.killed || !n.isConnected(subnet) {
		return true
	}

	answer := layer2.Claim{Address: a, IsAnswer: true}
	if n.lan.foreign[a] || a == n.lan.router && !n.lostRouter && !n.lan.routerIsSilent {
		r.hear(answer, foreignMAC)
	}
	for _, neighbor := range n.neighbors(subnet) {
		l := neighbor.linkOn(subnet)
		other := neighbor.process.responderOn(subnet)
		kernelAnswers := slices.ContainsFunc(neighbor.links, func(own link) bool { return own.index == l.index && own.address.Addr() == a })
		proxyAnswers := other != nil && other.owned[a]
		if kernelAnswers || proxyAnswers {
			r.hear(answer, l.mac)
		}
	}
	return true
}

// hear delivers a packet from the host at mac.
func (r *fakeResponder) hear(claim layer2.Claim, mac string) {
	claim.MAC, _ = net.ParseMAC(mac)
	r.process.inbox <- func() { r.claimed(claim) }
}

func (r *fakeResponder) Close() {
	defer r.process.lock()()
	r.process.responders = slices.DeleteFunc(r.process.responders, func(other *fakeResponder) bool { return other == r })
}

func (p *process) OpenSocket(port int, receive func([]byte)) (socket, error) {
	defer p.lock()()
	if err := p.node.faults[openSocket]; err != nil {
		return nil, err
	}
	p.socket = &fakeSocket{process: p, port: port, receive: receive}
	return p.socket, nil
}

type fakeSocket struct {
	process *process
	port    int
	receive func([]byte)
	closed  bool
}

func (s *fakeSocket) Port() int { return s.port }

func (s *fakeSocket) Send(packet []byte, to netip.AddrPort, _ time.Duration) {
	defer s.process.lock()()
	n := s.process.node
	if s.process.killed || n.firewalled {
		return
	}

	for _, l := range n.links {
		subnet := l.address.Masked()
		for _, neighbor := range n.neighbors(subnet) {
			if neighbor.linkOn(subnet).address.Addr() == to.Addr() {
				neighbor.deliver(packet, int(to.Port()))
			}
		}
	}
}

func (n *node) deliver(packet []byte, port int) {
	if n.firewalled || n.process == nil {
		return
	}
	if s := n.process.socket; s != nil && s.port == port {
		n.process.inbox <- func() { s.receive(packet) }
	}
}

func (s *fakeSocket) Close() {
	defer s.process.lock()()
	s.closed = true
	s.process.socket = nil
}

// relayTable is the kernel's part of a ring. It outlives the process.
type relayTable struct {
	relay.Settings
	addresses map[netip.Addr]bool
}

func (p *process) NewRing(l link) ring {
	return &fakeRing{process: p, subnet: l.address.Masked(), addresses: map[netip.Addr]bool{}}
}

func (p *process) DeleteRelayTablesExcept(keep ...netip.Prefix) error {
	defer p.lock()()
	for subnet := range p.node.tables {
		if !p.killed && !slices.Contains(keep, subnet) {
			delete(p.node.tables, subnet)
		}
	}
	return nil
}

type fakeRing struct {
	process   *process
	subnet    netip.Prefix
	addresses map[netip.Addr]bool
	installed bool
}

func (r *fakeRing) Set(a netip.Addr, relayed bool) { r.addresses[a] = relayed }

func (r *fakeRing) Sync(settings relay.Settings) error {
	defer r.process.lock()()
	n := r.process.node
	if err := n.faults[installRing]; err != nil {
		return err
	}

	// Like relay.Ring, the fake needs Verify to notice that its table is gone.
	deleted := r.installed && n.tables[r.subnet] == nil
	if !deleted && !r.process.killed {
		n.tables[r.subnet] = &relayTable{Settings: settings, addresses: maps.Clone(r.addresses)}
		r.installed = true
	}
	return nil
}

func (r *fakeRing) Arrivals() uint64 {
	defer r.process.lock()()
	if table := r.process.node.tables[r.subnet]; table == nil || !table.CountArrivals {
		return 0
	}
	return r.process.node.arrivals
}

func (r *fakeRing) Verify() {
	defer r.process.lock()()
	if r.process.node.tables[r.subnet] == nil {
		r.installed = false
	}
}

func (r *fakeRing) Close() { r.installed = false }

func (p *process) StartSpeaker(global bgp.Global) (speaker, error) {
	defer p.lock()()
	if err := p.node.faults[startSpeaker]; err != nil {
		return nil, err
	}

	p.node.speaker = &fakeSpeaker{node: p.node, global: global, routes: map[netip.Addr]bool{}}
	return p.node.speaker, nil
}

type fakeSpeaker struct {
	node        *node
	global      bgp.Global
	peers       []bgp.Peer
	communities []uint32
	lastResort  map[netip.Addr]bool
	// routes are those that the routers have once a session is established.
	routes map[netip.Addr]bool
	// connected is the time of the first call to SetPeers, and initialRoutes counts the routes then.
	connected     time.Time
	initialRoutes int
	stopped       bool
}

func (s *fakeSpeaker) Global() bgp.Global { return s.global }

func (s *fakeSpeaker) Announce(a netip.Addr) error {
	defer s.node.lan.lock()()
	s.routes[a] = true
	return nil
}

func (s *fakeSpeaker) Withdraw(a netip.Addr) error {
	defer s.node.lan.lock()()
	delete(s.routes, a)
	return nil
}

func (s *fakeSpeaker) SetPeers(peers []bgp.Peer) error {
	defer s.node.lan.lock()()
	if err := s.node.faults[addBGPPeers]; err != nil {
		return err
	}

	s.peers = slices.Clone(peers)
	if s.connected.IsZero() {
		s.connected = time.Now()
		s.initialRoutes = len(s.routes)
	}
	return nil
}

func (s *fakeSpeaker) SetCommunities(communities []uint32) error {
	defer s.node.lan.lock()()
	s.communities = communities
	return nil
}

func (s *fakeSpeaker) SetLastResort(addresses map[netip.Addr]bool) error {
	defer s.node.lan.lock()()
	s.lastResort = addresses
	return nil
}

func (s *fakeSpeaker) Session(router netip.Addr) bgp.Session {
	defer s.node.lan.lock()()
	if !slices.ContainsFunc(s.peers, func(p bgp.Peer) bool { return p.Address == router }) {
		return bgp.Session{}
	}

	session := s.node.session
	session.Since = s.connected
	return session
}

func (s *fakeSpeaker) Stop(keepRoutes bool) {
	defer s.node.lan.lock()()
	s.stopped = true
	if !keepRoutes {
		clear(s.routes)
	}
}
