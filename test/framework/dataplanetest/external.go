package dataplanetest

import (
	"fmt"
	"net/netip"

	"fairlead.dev/fairlead/internal/model/lb"
)

// hubServiceRules imitates kube-proxy for the hub's Service on port 80, whose endpoint is this host's node
// port, and for another Service on port 81 of the same public address.
const hubServiceRules = `table ip hub_services {
	chain prerouting {
		type nat hook prerouting priority -100;
		ip daddr 10.80.0.200 th dport 80 meta l4proto { tcp, udp } dnat to 10.1.0.11:31080;
		fib daddr type local th dport 31080 meta l4proto { tcp, udp } dnat to 10.1.0.11:31080;
		ip daddr 10.80.0.200 tcp dport 81 dnat to %s:%d;
	};
	chain postrouting {
		type nat hook postrouting priority 100;
		meta l4proto tcp ct original proto-dst 81 masquerade;
	};
}`

// externalScenarios returns the conformance tests for proxies behind another load balancer, such as a cloud's.
// Its traffic arrives at a node port or at its own public address (lb.Frontend.External), and not at the
// frontend's address.
func externalScenarios() []scenario {
	basic := func() []service { return []service{web(m(1)), dns(m(1))} }
	return []scenario{
		{
			name:        "ExternalTCP",
			description: "TCP traffic of an external load balancer is served at its node port and public address",
			targets:     2, requires: basic, run: testExternalTCP,
		},
		{
			name:        "ExternalUDP",
			description: "UDP flows of an external load balancer follow its node port",
			targets:     2, requires: basic, run: testExternalUDP,
		},
	}
}

// externalSockets and externalSockets6 return a node port and a public socket.
func externalSockets() []netip.AddrPort {
	return []netip.AddrPort{netip.MustParseAddrPort("10.1.0.11:31080"), vip(200, 80)}
}

func externalSockets6() []netip.AddrPort {
	return []netip.AddrPort{netip.MustParseAddrPort("[fd01::11]:31080"), vip6(200, 80)}
}

func behind(sockets []netip.AddrPort, s service) service {
	for _, at := range sockets {
		s.front.External = append(s.front.External, lb.Socket{Address: at.Addr(), Protocol: s.id().Protocol, Port: at.Port()})
	}
	return s
}

// testExternalTCP checks that a proxy behind another load balancer serves the TCP connections that arrive at
// that load balancer's node port and public address, although kube-proxy has rules for both. Another Service
// on the same public address must keep working, also across restarts and after the port is removed.
func testExternalTCP(w *testEnv, p *proxy) {
	w.command(p.host.ns, "nft", fmt.Sprintf(hubServiceRules, targetAddress(2), echoPort))
	otherService := vip(200, 81)
	six := behind(externalSockets6(), service{name: "six", addr: vip6(1, 80), port: echoPort, targets: []lb.Target{m6(1)}})

	// The PROXY protocol moves the port to user space and back.
	var s service
	for _, version := range []int{0, 2, 0} {
		s = behind(externalSockets(), assignedPort(80, version))
		s.front.Sources = []netip.Prefix{netip.MustParsePrefix("10.2.0.0/24")}
		p.apply(s, six)
		for _, at := range externalSockets() {
			w.dialFrom(client(7), at).abort()
		}
		w.expectUnreachable(client(300), vip(200, 80))
		w.dial(otherService).abort()
	}

	p = p.crash(s, six)
	for _, at := range externalSockets6() {
		w.dial(at).abort()
	}

	open := w.dialFrom(client(7), vip(200, 80))
	p.apply(six)
	w.expectAlive("after the removal of the port", open)
	w.waitUntil("the frontend reports the connection", func() bool { return p.observe().Closing[s.id()] == 1 })
	w.expectRejected(client(7), vip(200, 80))
	w.dial(otherService).abort()

	p.crash(six)
	w.dial(otherService).abort()
}

// testExternalUDP covers UDP clients that arrive through another load balancer, at its node port or public
// address. They keep their source ports, so conntrack entries could pin them to an old destination. They must
// still reach the frontend that currently owns those sockets, also after a restart.
func testExternalUDP(w *testEnv, p *proxy) {
	w.command(p.host.ns, "nft", fmt.Sprintf(hubServiceRules, targetAddress(2), echoPort))
	first, second := dns(m(1)), dns(m(2))
	second.tenant, second.addr = "neighbor", vip(2, 53)
	p.apply(first, second)

	var clients []*udpConn
	for _, at := range externalSockets() {
		c := w.dialUDP(noSource, at)
		w.expectNoReply(c)
		clients = append(clients, c)
	}
	expectTarget := func(want string) {
		for _, c := range clients {
			w.waitUntil(want+" replies", func() bool {
				target, _ := w.waitForReply(c)
				return target == want
			})
		}
	}

	p.apply(behind(externalSockets(), first), second)
	expectTarget("m1")
	w.command(p.host.ns, "conntrack", "-D", "-p", "udp") // As kube-proxy does.
	expectTarget("m1")
	p.apply(first, behind(externalSockets(), second))
	expectTarget("m2")
	p.crash(behind(externalSockets(), first), second)
	expectTarget("m1")
}
