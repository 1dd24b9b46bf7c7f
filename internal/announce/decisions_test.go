package announce

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

const (
	// decisionStep is the time between the checks of the rules.
	decisionStep = 500 * time.Millisecond
	// decisionTime is how soon the rules must hold after an event. It allows for the delay after a second setback.
	decisionTime = 30 * time.Second
	// stableTime is how long they must then keep holding.
	stableTime = 4 * time.Second
	// hubLossTime is how soon a proxy that has lost the hub leaves its addresses to the peers.
	hubLossTime = 27 * time.Second
	// maxFlapMoves allows for the returns before the growing delay exceeds the time between two faults.
	maxFlapMoves = 7
)

// failure is a kind of fault, or a planned event, on the host of one proxy.
type failure struct {
	name          string
	cause, repair func(*node)
	// delay is how long the proxies take to notice it, if that is longer than stableTime.
	delay time.Duration
}

func failures() []failure {
	return []failure{
		lostHub(), lostRouter(), lostCarrier(), lostTargets(), failedUpdates(), lostNetwork(),
		{name: "power cut", cause: (*node).powerOff, repair: (*node).powerOn},
		{name: "crash", cause: crash, repair: restart},
		{name: "drain", cause: func(n *node) { n.draining = true }, repair: func(n *node) { n.draining = false }},
		{name: "blocked heartbeats", cause: func(n *node) { n.firewalled = true }, repair: func(n *node) { n.firewalled = false }},
	}
}

func lostHub() failure {
	return failure{
		name:   "lost hub",
		cause:  func(n *node) { n.hubUnreachable = true },
		repair: func(n *node) { n.hubUnreachable = false },
		delay:  hubLossTime,
	}
}

func lostRouter() failure {
	return failure{name: "lost router", cause: func(n *node) { n.lostRouter = true }, repair: func(n *node) { n.lostRouter = false }}
}

func lostCarrier() failure {
	return failure{name: "lost carrier", cause: func(n *node) { n.unplug("eth0") }, repair: func(n *node) { n.plugIn("eth0") }}
}

// lostAddress is a lost carrier on a host whose network manager then removes the link's address.
func lostAddress() failure {
	var links []link
	cause := func(n *node) {
		links, n.links = n.links, nil
		n.notifyLinks()
	}
	repair := func(n *node) {
		n.links = links
		n.notifyLinks()
	}
	return failure{name: "lost address", cause: cause, repair: repair}
}

func lostNetwork() failure {
	return failure{name: "lost network", cause: func(n *node) { n.isolated = true }, repair: func(n *node) { n.isolated = false }}
}

func lostTargets() failure {
	cause := func(n *node) {
		unusable := faults(1, 1)
		unusable.Unusable = true
		for _, f := range n.frontends {
			n.findings[f.ID.Address] = unusable
		}
	}
	return failure{name: "lost targets", cause: cause, repair: func(n *node) { clear(n.findings) }}
}

func failedUpdates() failure {
	return failure{
		name:   "failed updates",
		cause:  func(n *node) { n.fitness = v1alpha1.ProxyFailing },
		repair: func(n *node) { n.fitness = v1alpha1.ProxyFit },
	}
}

func crash(n *node) {
	if n.process != nil {
		n.kill()
	}
}

func restart(n *node) {
	if n.process == nil && !n.isOff {
		n.start()
	}
}

// TestFailoverDecisions checks where ARP and NDP send traffic. The packages externallb and proxytracker have
// tests of the same name for external load balancers, and for the warning about a proxy that lacks a change.
func TestFailoverDecisions(t *testing.T) {
	for _, proxies := range []int{2, 3} {
		run := func(name string, test func(*lan)) {
			t.Run(fmt.Sprintf("%d proxies/%s", proxies, name), func(t *testing.T) {
				t.Parallel()
				simulate(t, func(_ *testing.T, l *lan) {
					l.startPool(proxies)
					test(l)
				})
			})
		}

		// Each proxy owns addresses, so it does not matter which one has the first fault.
		for _, first := range failures() {
			run(first.name, func(l *lan) { l.play(event{first, l.nodes[0]}) })
			for _, second := range failures() {
				run(first.name+", "+second.name+" of a peer", func(l *lan) { l.play(event{first, l.nodes[0]}, event{second, l.nodes[1]}) })
				if first.name != second.name {
					run(first.name+", "+second.name, func(l *lan) { l.play(event{first, l.nodes[0]}, event{second, l.nodes[0]}) })
				}
			}
		}

		for _, f := range []failure{lostRouter(), lostCarrier(), lostAddress(), lostTargets(), failedUpdates(), lostNetwork()} {
			run("flapping "+f.name, func(l *lan) { l.flap(f, 8*time.Second, 8*time.Second, maxFlapMoves) })
		}
		run("one renewal in 30 seconds", func(l *lan) { l.flap(lostHub(), 30*time.Second-decisionStep, decisionStep, 4) })
		run("hub returns for 30 seconds", func(l *lan) { l.flap(lostHub(), 30*time.Second, 30*time.Second, maxFlapMoves) })
		run("outage of the hub", (*lan).loseHubEverywhere)
	}
}

// startPool starts proxies that each own an address with an HTTP port.
func (l *lan) startPool(proxies int) {
	l.hasLeases = true
	l.router = netip.MustParseAddr("192.0.2.1")
	var names []string
	for _, name := range []string{"a", "b", "c"}[:proxies] {
		n := l.add(name)
		n.links = n.links[:1]
		n.forwardsInKernel = true
		n.hasDefaultRoute = true
		names = append(names, name)
	}

	frontends := slices.CompactFunc(sortedByOwner(manyFrontends(), names), func(a, b *lb.Frontend) bool {
		return lb.Owner(a.ID.Address, names) == lb.Owner(b.ID.Address, names)
	})
	for _, f := range frontends {
		f.Mode = lb.ModeHTTP
	}
	l.start(frontends...)
	l.expectSharedBy(l.nodes...)
}

func sortedByOwner(frontends []*lb.Frontend, names []string) []*lb.Frontend {
	slices.SortStableFunc(frontends, func(a, b *lb.Frontend) int {
		return strings.Compare(lb.Owner(a.ID.Address, names), lb.Owner(b.ID.Address, names))
	})
	return frontends
}

// event is a failure and the host that has it.
type event struct {
	failure
	node *node
}

// play causes the faults and repairs them, both in order. The rules must hold after each step.
func (l *lan) play(events ...event) {
	for _, e := range events {
		e.cause(e.node)
		l.runCoarsely(e.delay)
		l.expectRules(e.name+" of "+e.node.name, l.brokenRule)
	}
	for _, e := range events {
		e.repair(e.node)
		l.expectRules("the repair of "+e.name, l.brokenRule)
	}

	l.expectRules("all repairs", func() string {
		if i := slices.IndexFunc(l.nodes, func(n *node) bool { return len(n.owned()) != 1 }); i >= 0 {
			return l.nodes[i].name + " does not have its share of the addresses"
		}
		return l.brokenRule()
	})
}

// runCoarsely is like run, with fewer updates from the hub.
func (l *lan) runCoarsely(d time.Duration) {
	for range d / decisionStep {
		l.syncHub()
		l.advance(decisionStep)
	}
}

// expectRules waits until brokenRule has returned "" for stableTime.
func (l *lan) expectRules(after string, brokenRule func() string) {
	var elapsed, stable time.Duration
	for stable < stableTime {
		l.runCoarsely(decisionStep)
		elapsed += decisionStep
		stable += decisionStep

		broken := brokenRule()
		if broken == "" {
			continue
		}
		if elapsed > decisionTime {
			l.t.Fatalf("%v after %s: %s", elapsed, after, broken)
		}
		stable = 0
	}
}

// isReachable reports whether the node's proxy runs, and is on the subnet.
func (n *node) isReachable() bool { return n.process != nil && n.isConnected(subnet4) }

func (n *node) canServe(a netip.Addr) bool {
	return n.isReachable() && !n.lostRouter && !n.findings[a].Unusable
}

// brokenRule describes a rule that does not hold, or returns "".
func (l *lan) brokenRule() string {
	reachable := slices.DeleteFunc(slices.Clone(l.nodes), func(n *node) bool { return !n.isReachable() })
	// Proxies that do not hear each other cannot compare their faults.
	hearEachOther := !slices.ContainsFunc(reachable, func(n *node) bool { return n.firewalled })

	for _, f := range l.nodes[0].frontends {
		a := f.ID.Address
		owners := slices.DeleteFunc(slices.Clone(reachable), func(n *node) bool { return n.answersOn(a) == "" })
		canServe := func(n *node) bool { return n.canServe(a) }
		switch {
		case hearEachOther && len(owners) > 1:
			return fmt.Sprintf("%q answer for %s", l.answering(a), a)
		case !slices.ContainsFunc(reachable, canServe):
		case len(owners) == 0, hearEachOther && !canServe(owners[0]):
			return fmt.Sprintf("%s is on %q, although another proxy can serve it", a, l.answering(a))
		case !slices.ContainsFunc(l.nodes, func(n *node) bool { return n.name == l.clientCache[a] && n.isConnected(subnet4) }):
			return fmt.Sprintf("clients send %s to the lost host %s", a, l.clientCache[a])
		case hearEachOther && len(reachable) == len(l.nodes) && l.clientCache[a] != owners[0].name:
			return fmt.Sprintf("clients send %s to %s instead of %s", a, l.clientCache[a], owners[0].name)
		}
	}

	for _, n := range reachable {
		if problem := n.checkSuperseded(reachable); problem != "" {
			return problem
		}
	}
	return ""
}

// checkSuperseded checks that a proxy closes its HTTP connections only if it is stale and a peer has taken
// over. It must do so if that peer has always been current.
func (n *node) checkSuperseded(reachable []*node) (problem string) {
	hasTakenOver := func(peer *node) bool { return peer != n && len(peer.owned()) > 0 }
	if n.status().Superseded && (!n.hubUnreachable || !slices.ContainsFunc(reachable, hasTakenOver)) {
		return n.name + " closes its HTTP connections, although no current peer has taken over"
	}

	isStale := n.hubUnreachable && !n.renewed.IsZero() && time.Since(n.renewed) > verdict.LeaseDuration
	isCurrent := func(peer *node) bool { return hasTakenOver(peer) && !peer.hubUnreachable && !peer.firewalled }
	hasYielded := len(n.owned()) == 0 && !n.firewalled
	if isStale && hasYielded && slices.ContainsFunc(reachable, isCurrent) && !n.status().Superseded {
		return n.name + " is stale, but keeps its HTTP connections"
	}
	return ""
}

// flap repeats a fault and its repair on one host for ten minutes, and limits the moves of its address.
func (l *lan) flap(f failure, down, up time.Duration, maxMoves int) {
	n := l.nodes[0]
	address := n.owned()[0]
	moves, owner := 0, n.name
	for elapsed := time.Duration(0); elapsed < 10*time.Minute; elapsed += decisionStep {
		switch elapsed % (down + up) {
		case 0:
			f.cause(n)
		case down:
			f.repair(n)
		}

		l.runCoarsely(decisionStep)
		if l.clientCache[address] != owner {
			owner = l.clientCache[address]
			moves++
		}
	}

	if moves == 0 || moves > maxMoves {
		l.t.Errorf("the address has moved %d times, want 1 to %d", moves, maxMoves)
	}
}

// loseHubEverywhere checks that an outage of the hub moves no address and closes no connection.
func (l *lan) loseHubEverywhere() {
	for _, isDown := range []bool{true, false} {
		for _, n := range l.nodes {
			n.hubUnreachable = isDown
		}
		for range 2 * verdict.LeaseDuration / decisionStep {
			l.runCoarsely(decisionStep)
			l.expectSharedBy(l.nodes...)
			if slices.ContainsFunc(l.nodes, func(n *node) bool { return n.status().Superseded }) {
				l.t.Fatal("a proxy closes its HTTP connections")
			}
		}
	}
}

func TestRouterThatIgnoresProbesMovesNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.routerIsSilent = true
		l.startPool(2)
		for _, isSilent := range []bool{true, false, true} {
			l.routerIsSilent = isSilent
			l.nodes[0].expectToKeepAddresses(10 * time.Second)
			l.expectSharedBy(l.nodes...)
			l.nodes[0].expectHealthy()
		}
	})
}

func TestRouterThatAnswersRarelyMovesNothing(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.startPool(2)
		l.routerIsSilent = true
		l.run(4 * time.Second)

		// The router answers the proxies in turns.
		l.routerIsSilent = false
		for range 10 {
			l.nodes[0].lostRouter, l.nodes[1].lostRouter = true, false
			l.run(3 * time.Second)
			l.expectSharedBy(l.nodes...)

			l.nodes[0].lostRouter, l.nodes[1].lostRouter = false, true
			l.run(3 * time.Second)
			l.expectSharedBy(l.nodes...)
		}
	})
}

func TestProxyThatStartedOnBlockedPortRepeatsItsAnnouncements(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.startPool(2)
		blocked, peer := l.nodes[0], l.nodes[1]
		blocked.powerOff()
		l.runCoarsely(5 * time.Second)
		blocked.isolated = true
		blocked.powerOn()
		l.runCoarsely(10 * time.Second)

		peer.powerOff()
		l.runCoarsely(time.Second)
		blocked.isolated = false
		l.expectRules("the port opened", l.brokenRule)
	})
}

func TestProxyWithoutHubYieldsToPeerWhoseLinkHasFlapped(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.startPool(2)
		stale, flapping := l.nodes[0], l.nodes[1]
		for _, seconds := range []time.Duration{5, 20, 35, 65, 2} {
			flapping.unplug("eth0")
			l.runCoarsely(time.Second)
			flapping.plugIn("eth0")
			l.runCoarsely(seconds * time.Second)
		}

		stale.hubUnreachable = true
		l.runCoarsely(hubLossTime)
		l.expectSharedBy(flapping)
	})
}

func TestProxyWithoutRouterYieldsWithinFourSeconds(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.startPool(2)
		l.nodes[0].lostRouter = true
		l.run(4 * time.Second)
		l.expectSharedBy(l.nodes[1])
		l.nodes[0].expectProblem(v1alpha1.ReasonNoDefaultRoute, "the router 192.0.2.1 does not answer")
	})
}

func TestBrokenProxyThatStartsAloneWaitsForRestartingPeer(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		l.startPool(2)
		broken, healthy := l.nodes[0], l.nodes[1]
		lostTargets().cause(broken)
		l.settle()

		healthy.kill() // Its kernel keeps forwarding.
		broken.kill()
		broken.start()
		for range 20 * time.Second / step {
			l.run(step)
			broken.expectNoAddresses()
		}

		healthy.start()
		l.settle()
		l.expectSharedBy(healthy)
	})
}

func TestContestedAddressKeepsItsOwnerAcrossRestart(t *testing.T) {
	simulate(t, func(_ *testing.T, l *lan) {
		a, _, address := l.startPair()
		l.foreign[address] = true
		l.runCoarsely(time.Minute)
		a.kill()
		a.start()
		l.runCoarsely(time.Minute)
		l.expectAnswering("a", address)
	})
}
