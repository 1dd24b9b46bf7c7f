package announce

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/announce/handshake"
	"fairlead.dev/fairlead/internal/announce/membership"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/monitor"
)

// pathResultTicks is how long the request and the result of a path test may wait for room in a heartbeat.
const pathResultTicks = 15

type pathTest struct {
	peer string
	port netip.AddrPort
}

// pathTests owns the path tests that are under way, both those that this proxy has requested and those
// that it runs for its peers.
type pathTests struct {
	// mu is Coordinator.mu, because a test also uses the peer's membership.Group. It guards the maps.
	mu   sync.Locker
	host host
	log  *slog.Logger

	// awaited receives the results of this proxy's requests.
	awaited map[pathTest]chan int
	// serving counts the tests that run for each peer.
	serving map[string]int
}

func newPathTests(mu sync.Locker, h host, log *slog.Logger) *pathTests {
	return &pathTests{
		mu:      mu,
		host:    h,
		log:     log,
		awaited: map[pathTest]chan int{},
		serving: map[string]int{},
	}
}

// tester is a peer that can take part in a path test.
type tester struct {
	name, mac string
	address   netip.Prefix
	// link is this host's end of the subnet.
	link  link
	group *membership.Group
}

// testersFor returns the peers that can take part in a path test of an address. A draining proxy has none.
func (c *Coordinator) testersFor(a netip.Addr) []tester {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config == nil || c.config.Draining { // A drain would mistake the tests for clients, and never end.
		return nil
	}

	var testers []tester
	for _, s := range c.subnets.all {
		if !s.isUsable() || s.family() != familyOf(a) || !c.vips.hasVIPOn(s, a) {
			continue
		}
		for _, p := range s.group.PathTesters(a) {
			address := netip.PrefixFrom(p.Address, s.address.Bits())
			testers = append(testers, tester{name: p.Name, mac: s.peerHosts[p.Name].MAC, address: address, link: s.link, group: s.group})
		}
	}
	return testers
}

// TestPath implements monitor.Peers. It finds out whether a load balancer port fails only on this host: a
// random peer connects through this proxy, while this proxy connects through the peer. It returns false if
// canTest accepts no peer, or if the peer's result does not arrive.
func (c *Coordinator) TestPath(ctx context.Context, port netip.AddrPort, canTest func(netip.Prefix) bool) (monitor.PathResult, bool) {
	testers := slices.DeleteFunc(c.testersFor(port.Addr()), func(t tester) bool { return !canTest(t.address) })
	if len(testers) == 0 {
		return monitor.PathResult{}, false
	}

	peer := testers[rand.N(len(testers))]
	interval := func() time.Duration { return c.config.heartbeatInterval() }
	return c.pathTests.run(ctx, peer, port, canTest, interval)
}

// RequestDatagram implements monitor.Peers.
func (c *Coordinator) RequestDatagram(port netip.AddrPort, canSend func(netip.Addr) bool) {
	testers := slices.DeleteFunc(c.testersFor(port.Addr()), func(t tester) bool { return !canSend(t.address.Addr()) })
	if len(testers) == 0 {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	peer := testers[rand.N(len(testers))]
	request := membership.PathMessage{Address: port.Addr().As16(), Port: port.Port(), Answered: membership.WantsDatagram}
	peer.group.SendPathMessage(peer.name, request)
}

// run asks a peer to connect through this proxy, and connects through the peer in the meantime. The
// caller must not hold mu. run holds it while it calls heartbeatInterval.
func (t *pathTests) run(
	ctx context.Context, peer tester, port netip.AddrPort, canTest func(netip.Prefix) bool, heartbeatInterval func() time.Duration,
) (monitor.PathResult, bool) {
	test := pathTest{peer: peer.name, port: port}
	answer := make(chan int, 1)

	t.mu.Lock()
	t.awaited[test] = answer
	peer.group.SendPathMessage(peer.name, membership.PathMessage{Address: port.Addr().As16(), Port: port.Port()})
	timeout := time.After(handshake.Timeout + pathResultTicks*heartbeatInterval())
	peerDrains := peer.group.IsDraining(peer.name)
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.awaited, test)
	}()

	var result monitor.PathResult
	if !peerDrains && canTest(peer.link.address) {
		result.Peer, _ = t.connectThrough(peer.link, peer.mac, port)
	}
	select {
	case result.Own = <-answer:
		return result, true
	case <-timeout:
	case <-ctx.Done():
	}
	return monitor.PathResult{}, false
}

func (t *pathTests) connectThrough(l link, mac string, port netip.AddrPort) (answered int, ok bool) {
	answered, err := t.host.Handshakes(l, mac, port)
	if err != nil {
		t.log.Debug("failed to run a path test", "port", port, "err", err)
	}
	return answered, err == nil
}

// handleMessages starts the tests that the peers on a subnet request, and delivers their results.
// The caller must hold mu.
func (t *pathTests) handleMessages(s *subnet, hasPort func(lb.Protocol, netip.AddrPort) bool) {
	s.group.ReceivePathMessages(func(peer string, m membership.PathMessage) {
		port := m.Destination()
		switch {
		case m.IsResult:
			select {
			case t.awaited[pathTest{peer: peer, port: port}] <- int(m.Answered):
			default:
			}
		case t.serving[peer] < monitor.MaxPathTests && hasPort(protocolOf(m), port):
			t.serving[peer]++
			go t.serve(tester{name: peer, mac: s.peerHosts[peer].MAC, link: s.link, group: s.group}, m)
		}
	})
}

func protocolOf(request membership.PathMessage) lb.Protocol {
	if request.Answered == membership.WantsDatagram {
		return lb.UDP
	}
	return lb.TCP
}

// serve runs a peer's request for a path test: it connects to the port through that peer, and sends the
// result back. If this host cannot run the test, it sends nothing, and the peer's request times out.
func (t *pathTests) serve(peer tester, m membership.PathMessage) {
	var answered int
	var hasResult bool
	if protocolOf(m) == lb.TCP {
		answered, hasResult = t.connectThrough(peer.link, peer.mac, m.Destination())
	} else if err := t.host.SendDatagram(peer.link, peer.mac, m.Destination()); err != nil {
		t.log.Debug("failed to send a datagram for a peer", "port", m.Destination(), "err", err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.serving[peer.name]--
	if hasResult {
		m.IsResult = true
		m.Answered = uint8(answered)
		peer.group.SendPathMessage(peer.name, m)
	}
}
