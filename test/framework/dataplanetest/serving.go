package dataplanetest

import (
	"fmt"
	"net/netip"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
)

// servingScenarios returns the conformance tests for the basics of a load balancer port: protocols and IP
// families, source ranges, the source address that targets see, and adding the address to the host.
func servingScenarios() []scenario {
	return []scenario{
		{
			name: "NoTargets", description: "A TCP port without targets resets clients immediately", targets: 1,
			requires: func() []service { return []service{web()} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web())
				w.expectRejected(noSource, vip(1, 80))
				p.apply(web(m(1)))
				w.expectTargets(vip(1, 80), 1)
				p.apply(web())
				w.expectRejected(noSource, vip(1, 80))
				p.apply()
				w.expectUnreachable(noSource, vip(1, 80))
			},
		},
		{
			name: "Ports", description: "TCP and UDP ports share an address, each with its own target port", targets: 2,
			requires: ports,
			run: func(w *testEnv, p *proxy) {
				p.apply(ports()...)
				w.expectTargets(vip(1, 80), 1, 2)
				w.expectTargets(vip(1, 443), 2)
				w.expectTargets(vip(1, 53), 1)
				if replier, _ := w.waitForReply(w.dialUDP(noSource, vip(1, 53))); replier != "m2" {
					w.Errorf("got a UDP reply from %s, want m2", replier)
				}
				w.expectUnreachable(noSource, vip(1, 81))
			},
		},
		{
			name: "IPv6", description: "One LoadBalancer serves TCP over both IPv4 and IPv6", targets: 2,
			requires: dualStack,
			run: func(w *testEnv, p *proxy) {
				p.apply(dualStack()...)
				w.expectTargets(vip6(1, 80), 1, 2)
				w.expectTargets(vip(1, 80), 1, 2)
				two := dualStack()
				two[1].targets = two[1].targets[1:]
				p.apply(two...)
				w.expectTargets(vip6(1, 80), 2)
				w.expectTargets(vip(1, 80), 1, 2)
				two[1].targets = nil
				p.apply(two...)
				w.expectRejected(noSource, vip6(1, 80))
			},
		},
		{
			name: "Sources", description: "sourceRanges restricts TCP clients over IPv4 and IPv6", targets: 1,
			requires: func() []service { return restrictedServices("10.2.0.0/24", "fd02::/120") },
			run: func(w *testEnv, p *proxy) {
				p.apply(append(restrictedServices("10.2.0.0/24", "fd02::/120"), openService())...)
				w.dialFrom(client(7), vip(1, 80))
				w.dialFrom(client6(7), vip6(1, 80))
				w.expectUnreachable(client(300), vip(1, 80))
				w.expectUnreachable(client6(300), vip6(1, 80))
				w.expectUnreachable(sourceAddr(clientAddress, 0), vip(1, 80))
				w.dialFrom(client(300), openService().addr)
				p.apply(append(restrictedServices("10.2.1.0/24", "10.1.0.2/32", "fd02::100/120"), openService())...)
				w.expectUnreachable(client(7), vip(1, 80))
				w.expectUnreachable(client6(7), vip6(1, 80))
				w.dialFrom(client(300), vip(1, 80))
				w.dialFrom(client6(300), vip6(1, 80))
				w.dialFrom(sourceAddr(clientAddress, 0), vip(1, 80))
				all := restrictedServices()
				p.apply(append(all, openService())...)
				w.dialFrom(client(7), vip(1, 80))
				w.dialFrom(client6(300), vip6(1, 80))
			},
		},
		{
			name: "SourcesNarrowed", description: "Narrowing sourceRanges closes the connections of excluded clients", targets: 1,
			requires: func() []service { return restrictedServices("10.2.1.0/24")[:1] },
			run: func(w *testEnv, p *proxy) {
				s := web(m(1))
				p.apply(s)
				toOldPort := w.dialFrom(client(7), s.addr)
				s.port = otherPort
				p.apply(s)
				excluded, allowed := w.dialFrom(client(7), s.addr), w.dialFrom(client(300), s.addr)
				s.front.Sources = []netip.Prefix{netip.MustParsePrefix("10.2.1.0/24")}
				p.apply(s)
				w.waitClosed("the excluded client's connection is closed", excluded)
				w.waitClosed("its draining connection is closed", toOldPort)
				w.expectAlive("connection of an allowed client", allowed)
			},
		},
		{
			name: "Masquerade", description: "Targets see the proxy's address as the source by default", targets: 1,
			requires: func() []service { return []service{web(m(1))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)))
				seen, err := netip.ParseAddrPort(w.dial(vip(1, 80)).seenSource)
				w.must(err)
				if want := w.hosts[0].backAddress(); seen.Addr().Unmap().String() != want {
					w.Errorf("target saw source %s, want %s", seen, want)
				}
			},
		},
		{
			name: "PreserveSourceIP", description: "The source IP can be preserved if targets route replies through the proxy", targets: 2,
			requires: preserveSourceServices,
			run: func(w *testEnv, p *proxy) {
				p.apply(preserveSourceServices()...)
				for i, at := range []netip.AddrPort{vip(1, 80), vip6(1, 80)} {
					c := w.dialFrom([]netip.AddrPort{client(42), client6(42)}[i], at)
					w.expectAlive("connection with a preserved source IP", c)
					if c.seenSource != c.LocalAddr().String() {
						w.Errorf("target saw source %s, want %s", c.seenSource, c.LocalAddr())
					}
				}
			},
		},
		{
			name: "Assigned", description: "An address is added to the host while it is in use and removed afterward", targets: 1,
			requires: assignedServices,
			run:      testAddressAssignment,
		},
	}
}

func ports() []service {
	tls, tcp, udp := web(m(2)), web(m(1)), dns(m(2))
	tls.addr, tls.port, tls.group = vip(1, 443), otherPort, "tls"
	tcp.name, tcp.addr, tcp.group = "dns", vip(1, 53), "dns-tcp"
	return []service{web(m(1), m(2)), tls, tcp, udp}
}

func dualStack() []service {
	four, six := web(m(1), m(2)), web(m6(1), m6(2))
	six.addr, six.group = vip6(1, 80), "web6"
	return []service{four, six}
}

// restrictedServices returns an IPv4 and an IPv6 service with the given source ranges.
func restrictedServices(sources ...string) []service {
	out := dualStack()
	for i := range out {
		out[i].targets = out[i].targets[:1]
		for _, s := range sources {
			out[i].front.Sources = append(out[i].front.Sources, netip.MustParsePrefix(s))
		}
		slices.SortFunc(out[i].front.Sources, func(a, b netip.Prefix) int { return a.Addr().Compare(b.Addr()) })
	}
	return out
}

// openService returns a service without source ranges.
func openService() service {
	s := web(m(1))
	s.name, s.addr = "open", vip(1, 8080)
	return s
}

func preserveSourceServices() []service {
	out := dualStack()
	for i := range out {
		out[i].pool.PreserveSourceIP = true
	}
	return out
}

func assignedServices() []service {
	out := dualStack()
	for i, at := range []netip.AddrPort{vip(assignedVIP, 80), vip6(assignedVIP, 80)} {
		out[i].addr, out[i].targets, out[i].front.AssignAddress = at, out[i].targets[:1], true
	}
	return out
}

// testAddressAssignment checks that a data plane adds a load balancer address to its host while any frontend
// with AssignAddress uses it, and removes it afterward. It must never remove an address that the host already
// had. This is unrelated to the manager's allocation of addresses.
func testAddressAssignment(w *testEnv, p *proxy) {
	has := func() (n int) {
		all, err := w.hosts[0].ns.Addresses()
		w.must(err)
		for _, s := range assignedServices() {
			if slices.Contains(all, s.addr.Addr()) {
				n++
			}
		}
		return n
	}
	other := assignedServices()
	for i := range other {
		other[i].name, other[i].addr = "other", netip.AddrPortFrom(other[i].addr.Addr(), 81)
		other[i].group = lb.GroupID(fmt.Sprintf("other%d", i))
	}
	p.apply(append(assignedServices(), other...)...)
	if n := has(); n != 2 {
		w.Fatalf("got %d addresses on the host, want 2", n)
	}
	w.dial(vip(assignedVIP, 80)).abort()
	w.dial(vip6(assignedVIP, 80)).abort()
	p.apply(other...)
	if n := has(); n != 2 {
		w.Fatalf("got %d addresses on the host, want 2 because both are still in use", n)
	}
	w.dial(vip(assignedVIP, 81)).abort()
	p.apply()
	w.waitUntil("the addresses are removed", func() bool { return has() == 0 })

	// Turn assignment on for a port that is already open.
	w.hosts[0].ns.Sysctl("ipv4/ip_nonlocal_bind", "1")
	w.must(w.net.Err())
	late := assignedServices()[0]
	for want, assign := range []bool{false, true} {
		late.front.AssignAddress = assign
		p.apply(late)
		if n := has(); n != want {
			w.Fatalf("AssignAddress=%t: got %d addresses on the host, want %d", assign, n, want)
		}
	}

	kept := assignedServices()
	kept[0].addr = sourceAddr(w.hosts[0].frontAddress(), 8000)
	p.apply(kept[0])
	w.dial(kept[0].addr).abort()
	p.apply()
	w.waitUntil("all frontends are drained", func() bool { return len(p.observe().Closing) == 0 })
	all, err := w.hosts[0].ns.Addresses()
	w.must(err)
	if !slices.Contains(all, kept[0].addr.Addr()) {
		w.Error("a preexisting host address was removed")
	}
}
