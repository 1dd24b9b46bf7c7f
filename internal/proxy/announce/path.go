package announce

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/proxy/announce/handshake"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
	"fairlead.dev/fairlead/internal/proxy/monitor"
)

// pathResultTicks is how long the request and the result of a path test may wait for room in a heartbeat.
const pathResultTicks = 15

type pathTest struct {
	peer string
	port netip.AddrPort
}

type pathTests struct {
	// awaited receives the results of this proxy's requests.
	awaited map[pathTest]chan int
	// serving counts the tests that run for each peer.
	serving map[string]int
}

// tester is a peer that can take part in a path test.
type tester struct {
	name, mac string
	address   netip.Prefix
	// link is this host's end of the subnet.
	link  link
	group *membership.Group
}

func (c *Coordinator) testersFor(a netip.Addr) []tester {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.config == nil || c.config.Draining { // A drain would mistake the tests for clients, and never end.
		return nil
	}

	var testers []tester
	for _, s := range c.subnets {
		if !s.isUsable() || s.family() != familyOf(a) || !c.hasRouteOn(s, a) {
			continue
		}
		for _, p := range s.group.PathTesters(a) {
			address := netip.PrefixFrom(p.Address, s.address.Bits())
			testers = append(testers, tester{name: p.Name, mac: s.peerHosts[p.Name].MAC, address: address, link: s.link, group: s.group})
		}
	}
	return testers
}

// TestPath implements monitor.Peers.
func (c *Coordinator) TestPath(ctx context.Context, port netip.AddrPort, canTest func(netip.Prefix) bool) (monitor.PathResult, bool) {
	testers := slices.DeleteFunc(c.testersFor(port.Addr()), func(t tester) bool { return !canTest(t.address) })
	if len(testers) == 0 {
		return monitor.PathResult{}, false
	}
	peer := testers[rand.N(len(testers))]
	test := pathTest{peer: peer.name, port: port}
	answer := make(chan int, 1)

	c.mu.Lock()
	c.pathTests.awaited[test] = answer
	peer.group.SendPathMessage(peer.name, membership.PathMessage{Address: port.Addr().As16(), Port: port.Port()})
	timeout := time.After(handshake.Timeout + pathResultTicks*c.heartbeatInterval())
	peerDrains := peer.group.IsDraining(peer.name)
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.pathTests.awaited, test)
	}()

	var result monitor.PathResult
	if !peerDrains && canTest(peer.link.address) {
		result.Peer, _ = c.connectThrough(peer.link, peer.mac, port)
	}
	select {
	case result.Own = <-answer:
		return result, true
	case <-timeout:
	case <-ctx.Done():
	}
	return monitor.PathResult{}, false
}

func (c *Coordinator) connectThrough(l link, mac string, port netip.AddrPort) (answered int, ok bool) {
	answered, err := c.host.Handshakes(l, mac, port)
	if err != nil {
		c.log.Debug("failed to run a path test", "port", port, "err", err)
	}
	return answered, err == nil
}

// handlePathMessages starts the tests that the peers on a subnet request, and delivers their results.
func (c *Coordinator) handlePathMessages(s *subnet) {
	s.group.ReceivePathMessages(func(peer string, m membership.PathMessage) {
		port := m.Destination()
		switch {
		case m.IsResult:
			select {
			case c.pathTests.awaited[pathTest{peer: peer, port: port}] <- int(m.Answered):
			default:
			}
		case c.pathTests.serving[peer] < monitor.MaxPathTests && c.options.Fitness.HasPort(port):
			c.pathTests.serving[peer]++
			go c.servePathTest(tester{name: peer, mac: s.peerHosts[peer].MAC, link: s.link, group: s.group}, m)
		}
	})
}

func (c *Coordinator) servePathTest(peer tester, m membership.PathMessage) {
	answered, ok := c.connectThrough(peer.link, peer.mac, m.Destination())

	c.mu.Lock()
	defer c.mu.Unlock()
	c.pathTests.serving[peer.name]--
	if ok {
		m.IsResult = true
		m.Answered = uint8(answered)
		peer.group.SendPathMessage(peer.name, m)
	}
}
