package dataplanetest

import (
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// udpScenarios returns the conformance tests for UDP ports. A flow must stay on its target, and move only if
// that target fails or its drain times out.
func udpScenarios() []scenario {
	return []scenario{
		{
			name: "UDPNoTargets", description: "A UDP port without targets does not reply", targets: 1,
			requires: func() []service { return []service{dns()} },
			run: func(w *testEnv, p *proxy) {
				p.apply(dns())
				c := w.dialUDP(noSource, vip(1, 53))
				w.expectNoReply(c)
				p.apply(dns(m(1)))
				w.waitForReply(c)
				p.apply()
				w.expectNoReply(w.dialUDP(noSource, vip(1, 53)))
			},
		},
		{
			name: "UDP", description: "UDP flows are distributed across targets, and each flow keeps its target", targets: 3,
			requires: func() []service { return []service{dns(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(dns(m(1), m(2), m(3)))
				expectUDPDistribution(w, vip(1, 53))
			},
		},
		{
			name: "UDPIPv6", description: "UDP over IPv6", targets: 3,
			requires: dns6,
			run: func(w *testEnv, p *proxy) {
				p.apply(dns6()...)
				expectUDPDistribution(w, vip6(1, 53))
			},
		},
		{
			name: "UDPSources", description: "sourceRanges restricts UDP clients", targets: 1,
			requires: func() []service { return []service{dnsFor("10.2.0.0/24")} },
			run: func(w *testEnv, p *proxy) {
				p.apply(dnsFor("10.2.0.0/24"))
				w.waitForReply(w.dialUDP(client(7), vip(1, 53)))
				w.expectNoReply(w.dialUDP(client(300), vip(1, 53)))
				w.expectNoReply(w.dialUDP(sourceAddr(clientAddress, 0), vip(1, 53)))
			},
		},
		{
			name: "UDPDeadTarget", description: "UDP flows of a failed target move to another target with the next datagram", targets: 3,
			requires: func() []service { return []service{checkedDNS(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				s := checkedDNS(m(1), m(2), m(3))
				p.apply(s)
				flows := openFlows(w, vip(1, 53), 60)
				w.targets[1].stop()
				w.waitUntil("m1 is unhealthy", func() bool { return p.healthStatus(s.pool.Check, m(1)) == lb.Unhealthy })
				moved := 0
				for c, before := range flows {
					replier, _ := w.waitForReply(c)
					if before == "m1" { // m1 is unhealthy, so this flow must move.
						moved++
					}
					if (before == "m1") == (replier == before) {
						w.Errorf("flow on %s is now on %s, want exactly the flows on m1 to move", before, replier)
					}
				}
				w.targets[1].run()
				w.waitUntil("m1 is healthy", func() bool { return p.healthStatus(s.pool.Check, m(1)) == lb.Healthy })
				w.waitUntil("m1 receives new flows", func() bool {
					replier, _ := w.waitForReply(w.dialUDP(noSource, vip(1, 53)))
					return replier == "m1"
				})
				if moved == 0 {
					w.Error("no flow was on m1")
				}
			},
		},
		{
			name: "UDPDrain", description: "A draining target gets no new UDP flows and keeps existing ones until the drain timeout", targets: 3,
			requires: func() []service { return []service{dns(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(dns(m(1), m(2), m(3)))
				flows := openFlows(w, vip(1, 53), 60)
				drainingTarget := draining(m(1))
				drainingTarget.DrainTimeout = 0
				p.apply(dns(drainingTarget, m(2), m(3)))
				expectFlowsUnmoved(w, flows, nil)
				for c, replier := range openFlows(w, vip(1, 53), 30) {
					if replier == "m1" {
						w.Errorf("new flow from %s reached a draining target", c.LocalAddr())
					}
				}
				if p.draining(shop, m(1)) == 0 {
					w.waitUntil("the flows on m1 are counted", func() bool { return p.draining(shop, m(1)) > 0 })
				}
				drainingTarget.DrainTimeout = time.Millisecond
				p.apply(dns(drainingTarget, m(2), m(3)))
				for c, before := range flows {
					if before == "m1" {
						w.waitUntil("the flow has moved off m1", func() bool { replier, _ := w.waitForReply(c); return replier != "m1" })
					}
				}
				w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
			},
		},
	}
}

func dns6() []service {
	s := dns(m6(1), m6(2), m6(3))
	s.addr = vip6(1, 53)
	return []service{s}
}

func dnsFor(sources string) service {
	s := dns(m(1))
	s.front.Sources = []netip.Prefix{netip.MustParsePrefix(sources)}
	return s
}

// checkedDNS returns a UDP service with a TCP health check.
func checkedDNS(targets ...lb.Target) service {
	s := dns(targets...)
	s.pool.Check = quickTCP
	return s
}

// openFlows opens n UDP flows and returns the target of each.
func openFlows(w *testEnv, to netip.AddrPort, n int) map[*udpConn]string {
	w.Helper()
	out := map[*udpConn]string{}
	for range n {
		c := w.dialUDP(noSource, to)
		out[c], _ = w.waitForReply(c)
	}
	return out
}

// expectFlowsUnmoved checks that each flow keeps its target, unless the optional mayMove returns
// true for that target.
func expectFlowsUnmoved(w *testEnv, flows map[*udpConn]string, mayMove func(before string) bool) {
	w.Helper()
	for c, before := range flows {
		if replier, _ := w.waitForReply(c); replier != before && (mayMove == nil || !mayMove(before)) {
			w.Errorf("a flow moved from %s to %s", before, replier)
		}
	}
}

// expectUDPDistribution fails the test unless new UDP flows are spread over targets 1 to 3, and the later
// datagrams of each flow reach the same target as its first.
func expectUDPDistribution(w *testEnv, to netip.AddrPort) {
	w.Helper()
	flows := openFlows(w, to, 90)
	counts := map[string]int{}
	for _, replier := range flows {
		counts[replier]++
	}
	for n := 1; n <= 3; n++ {
		if got := counts[fmt.Sprintf("m%d", n)]; got < 10 {
			w.Errorf("%d of 90 flows on m%d: %v", got, n, counts)
		}
	}
	for range 5 {
		expectFlowsUnmoved(w, flows, nil)
	}
}
