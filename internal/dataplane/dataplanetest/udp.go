package dataplanetest

import (
	"fmt"
	"net/netip"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

func udpFlows() []flow {
	return []flow{
		{
			name: "UDPNoTargets", says: "A UDP port without targets does not reply", members: 1,
			needs: func() []service { return []service{dns()} },
			run: func(w *world, p *proxy) {
				p.apply(dns())
				c := w.packetsFrom(noSource, vip(1, 53))
				w.silent(c)
				p.apply(dns(m(1)))
				w.answers(c)
				p.apply()
				w.silent(w.packetsFrom(noSource, vip(1, 53)))
			},
		},
		{
			name: "UDP", says: "UDP flows are distributed across targets, and each flow keeps its target", members: 3,
			needs: func() []service { return []service{dns(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				p.apply(dns(m(1), m(2), m(3)))
				spreadsUDP(w, vip(1, 53))
			},
		},
		{
			name: "UDPIPv6", says: "UDP over IPv6", members: 3,
			needs: dns6,
			run: func(w *world, p *proxy) {
				p.apply(dns6()...)
				spreadsUDP(w, vip6(1, 53))
			},
		},
		{
			name: "UDPSources", says: "sourceRanges restricts UDP clients", members: 1,
			needs: func() []service { return []service{dnsFor("10.2.0.0/24")} },
			run: func(w *world, p *proxy) {
				p.apply(dnsFor("10.2.0.0/24"))
				w.answers(w.packetsFrom(client(7), vip(1, 53)))
				w.silent(w.packetsFrom(client(300), vip(1, 53)))
				w.silent(w.packetsFrom(from(clientAddress, 0), vip(1, 53)))
			},
		},
		{
			name: "UDPDeadTarget", says: "UDP flows of a failed target move to another target with the next datagram", members: 3,
			needs: func() []service { return []service{checkedDNS(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				s := checkedDNS(m(1), m(2), m(3))
				p.apply(s)
				flows := flowsOf(w, vip(1, 53), 60)
				w.members[1].die()
				w.until("m1 is unhealthy", func() bool { return p.verdict(s.pool.Check, m(1)) == lb.Unhealthy })
				moved := 0
				for c, was := range flows {
					who := was
					if was == "m1" { // m1 is unhealthy, so this flow must move.
						who, _ = w.answers(c)
						moved++
					} else {
						who, _ = w.answers(c)
					}
					if (was == "m1") == (who == was) {
						w.Errorf("flow on %s is now on %s, want exactly the flows on m1 to move", was, who)
					}
				}
				w.members[1].run()
				w.until("m1 is healthy", func() bool { return p.verdict(s.pool.Check, m(1)) == lb.Healthy })
				w.until("m1 receives new flows", func() bool {
					who, _ := w.answers(w.packetsFrom(noSource, vip(1, 53)))
					return who == "m1"
				})
				if moved == 0 {
					w.Error("no flow was on m1")
				}
			},
		},
		{
			name: "UDPDrain", says: "A draining target gets no new UDP flows and keeps existing ones until the drain timeout", members: 3,
			needs: func() []service { return []service{dns(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				p.apply(dns(m(1), m(2), m(3)))
				flows := flowsOf(w, vip(1, 53), 60)
				leaving := draining(m(1))
				leaving.DrainFor = 0
				p.apply(dns(leaving, m(2), m(3)))
				stay(w, flows, nil)
				for c, who := range flowsOf(w, vip(1, 53), 30) {
					if who == "m1" {
						w.Errorf("new flow from %s reached a draining target", c.LocalAddr())
					}
				}
				if p.draining(shop, m(1)) == 0 {
					w.until("the flows on m1 are counted", func() bool { return p.draining(shop, m(1)) > 0 })
				}
				leaving.DrainFor = time.Millisecond
				p.apply(dns(leaving, m(2), m(3)))
				for c, was := range flows {
					if was == "m1" {
						w.until("the flow has moved off m1", func() bool { who, _ := w.answers(c); return who != "m1" })
					}
				}
				w.until("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
			},
		},
	}
}

func dns6() []service {
	s := dns(m6(1), m6(2), m6(3))
	s.at = vip6(1, 53)
	return []service{s}
}

func dnsFor(sources string) service {
	s := dns(m(1))
	s.front.Sources = []netip.Prefix{netip.MustParsePrefix(sources)}
	return s
}

// checkedDNS returns a UDP service with a TCP health check.
func checkedDNS(members ...lb.Member) service {
	s := dns(members...)
	s.pool.Check = quickTCP
	return s
}

// openFlows opens n UDP flows and returns the target of each.
func flowsOf(w *world, to netip.AddrPort, n int) map[*packets]string {
	w.Helper()
	out := map[*packets]string{}
	for range n {
		c := w.packetsFrom(noSource, to)
		out[c], _ = w.answers(c)
	}
	return out
}

// expectFlowsUnmoved checks that each flow keeps its target, unless the optional mayMove returns
// true for that target.
func stay(w *world, flows map[*packets]string, moves func(was string) bool) {
	w.Helper()
	for c, was := range flows {
		if who, _ := w.answers(c); who != was && (moves == nil || !moves(was)) {
			w.Errorf("a flow moved from %s to %s", was, who)
		}
	}
}

func spreadsUDP(w *world, to netip.AddrPort) {
	w.Helper()
	flows := flowsOf(w, to, 90)
	counts := map[string]int{}
	for _, who := range flows {
		counts[who]++
	}
	for n := 1; n <= 3; n++ {
		if got := counts[fmt.Sprintf("m%d", n)]; got < 10 {
			w.Errorf("%d of 90 flows on m%d: %v", got, n, counts)
		}
	}
	for range 5 {
		stay(w, flows, nil)
	}
}
