package dataplanetest

import (
	"io"
	"net/netip"
	"regexp"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
)

// directScenarios returns the conformance tests for direct forwarding. Each first makes the targets imitate
// Nodes with kube-proxy, whose replies bypass the proxy.
func directScenarios() []scenario {
	newScenario := func(name, description string, run func(*testEnv, *proxy)) scenario {
		return scenario{
			name:        name,
			description: description,
			targets:     3,
			requires:    func() []service { return []service{directly(web(m(1)))} },
			run: func(w *testEnv, p *proxy) {
				w.useNodes()
				run(w, p)
			},
		}
	}
	return []scenario{
		newScenario("Direct", "Direct forwarding keeps the client's address for TCP and UDP, over IPv4 and IPv6", testDirect),
		newScenario("DirectAccess", "Direct forwarding follows source ranges, affinity and permissions", testDirectAccess),
		newScenario("DirectLargePackets", "Path MTU discovery and fragments work with direct forwarding", testDirectLargePackets),
		newScenario("DirectDrain", "Direct connections survive changes of the targets, and drains count them", testDirectDrain),
		newScenario("DirectDisconnectedTarget", "Direct connections to a failed API server end with their next packet", func(w *testEnv, p *proxy) {
			disconnectTarget(w, p, directly(web(m(1), m(2))))
		}),
		newScenario("DirectFailover", "Direct connections survive a restart, and the death of the proxy's host", testDirectFailover),
		newScenario("DirectOnNodes", "Proxies that are also nodes forward each packet once", testDirectOnNodes),
		newScenario("DirectProbe", "Nodes that cannot answer clients directly are reported", testDirectProbe),
		newScenario("DirectLimits", "A tenant's direct connection rate and flow cache are limited", testDirectLimits),
		newScenario("DirectCounters", "Direct connections and the bytes from clients are counted, across changes and restarts", testDirectCounters),
	}
}

func directly(s service) service {
	s.front.Forwarding = lb.ForwardDirect
	return s
}

// directServices returns a TCP and a UDP service for each IP family, with the given targets.
func directServices(numbers ...int) []service {
	var targets, targets6 []lb.Target
	for _, n := range numbers {
		targets = append(targets, m(n))
		targets6 = append(targets6, m6(n))
	}

	web6, dns6 := web(targets6...), dns(targets6...)
	web6.addr, web6.group = vip6(1, 80), "web6"
	dns6.addr, dns6.group = vip6(1, 53), "dns6"
	return []service{directly(web(targets...)), directly(dns(targets...)), directly(web6), directly(dns6)}
}

// directClient is a client of directServices in one IP family.
type directClient struct{ source, web, dns netip.AddrPort }

func directClients() []directClient {
	return []directClient{{client(1), vip(1, 80), vip(1, 53)}, {client6(1), vip6(1, 80), vip6(1, 53)}}
}

func (w *testEnv) expectSource(seen string, want netip.AddrPort) {
	w.Helper()
	if got := netip.MustParseAddrPort(seen).Addr().Unmap(); got != want.Addr() {
		w.Errorf("the target saw the source %s, want %s", got, want.Addr())
	}
}

// openDirect opens n connections in each IP family.
func (w *testEnv) openDirect(n int) (conns []*conn) {
	w.Helper()
	for _, c := range directClients() {
		for range n {
			opened := w.dialFrom(c.source, c.web)
			opened.SetDeadline(time.Now().Add(2 * waitTimeout))
			w.expectSource(opened.seenSource, c.source)
			conns = append(conns, opened)
		}
	}
	return conns
}

// testDirect checks that directly forwarded TCP and UDP traffic reaches all targets with the client's own
// address. It also checks that a client on the proxy's host is served, and that the port can return to
// masquerading.
func testDirect(w *testEnv, p *proxy) {
	p.apply(directServices()...)
	w.expectRejected(noSource, vip(1, 80))

	p.apply(directServices(1, 2, 3)...)
	for _, c := range directClients() {
		w.expectTargets(c.web, 1, 2, 3)
		expectUDPDistribution(w, c.dns)
		_, seen := w.waitForReply(w.dialUDP(c.source, c.dns))
		w.expectSource(seen, c.source)
	}
	for _, c := range w.openDirect(1) {
		verifyUpload(w, c, 4<<20)
	}
	w.expectRejected(noSource, vip(1, 81))

	// A client on the proxy's host has no way around NAT.
	w.hosts[0].ns.Route(vips, routerBack)
	w.withClient(w.hosts[0].ns).expectTargets(vip(1, 80), 1, 2, 3)

	if rules := w.command(w.hosts[0].ns, "nft", "list", "ruleset"); !strings.Contains(rules, "fwd ip6 to") {
		w.Errorf("nft does not print the rules:\n%s", rules)
	}

	p.apply(web(m(1)))
	w.expectSource(w.dial(vip(1, 80)).seenSource, sourceAddr(w.hosts[0].backAddress(), 0))
}

// testDirectAccess checks client IP affinity with direct forwarding, and which open connections must end.
// Narrower source ranges and the suspension of the tenant end them, but the removal of the port does not.
func testDirectAccess(w *testEnv, p *proxy) {
	services := directServices(1, 2, 3)
	for i := range services {
		services[i].pool.Hash = lb.HashClientIP
	}
	p.apply(services...)
	for _, c := range w.openDirect(10)[:10] {
		if first := w.dialFrom(client(1), vip(1, 80)); c.target != first.target {
			w.Fatalf("one client reached %s and %s", c.target, first.target)
		}
	}
	allowed, excluded := w.dialFrom(client(1), vip(1, 80)), w.dialFrom(client(300), vip(1, 80))

	for i, s := range services {
		ranges := "10.2.0.0/24"
		if s.addr.Addr().Is6() {
			ranges = "fd02::/120"
		}
		services[i].front.Sources = []netip.Prefix{netip.MustParsePrefix(ranges)}
	}
	p.apply(services...)
	w.openDirect(1)
	w.expectUnreachable(client(300), vip(1, 80))
	w.expectUnreachable(client6(300), vip6(1, 80))
	w.expectNoReply(w.dialUDP(client(300), vip(1, 53)))
	w.waitClosed("the excluded client's connection stops", excluded)
	w.expectAlive("connection of an allowed client", allowed)

	// Removed frontends keep their connections, unless the tenant is suspended.
	p.apply()
	w.expectAlive("connection to a removed port", allowed)
	w.expectRejected(client(1), vip(1, 80))
	if p.observe().Closing[services[0].id()] == 0 {
		w.Error("the removed port's connections are not counted")
	}
	suspended := buildConfig()
	suspended.Permissions = map[lb.TenantID]*lb.Permission{shop: {Suspended: true}}
	p.applyConfig(suspended)
	w.waitClosed("the suspended tenant's connection stops", allowed)
	w.waitUntil("the table is deleted", func() bool {
		return !strings.Contains(w.command(w.hosts[0].ns, "nft", "list", "tables"), "netdev")
	})
}

// testDirectLargePackets checks that direct forwarding delivers the packets whose own headers do not identify
// a flow: the fragments of large UDP datagrams, and the ICMP errors of path MTU discovery. Both must reach the
// Node that has the flow.
func testDirectLargePackets(w *testEnv, p *proxy) {
	p.apply(directServices(1, 2)...)
	for _, c := range directClients() {
		for range 10 {
			flow := w.dialUDP(c.source, c.dns)
			w.waitForReply(flow)
			w.expectEcho(flow, strings.Repeat("x", 1900))
		}
	}

	// The nodes learn the smaller MTU only from ICMP errors, which must follow the cache and not the hash.
	var conns []*conn
	for n := range 10 {
		conns = append(conns, w.dialFrom(client(10+n), vip(1, 80)), w.dialFrom(client6(10+n), vip6(1, 80)))
	}
	p.apply(directServices(1, 2, 3)...)
	w.command(w.fabric, "ip", "route", "replace", manyClients, "via", clientAddress, "mtu", "lock", "1280")
	w.command(w.fabric, "ip", "route", "replace", manyClients6, "via", clientAddress6, "mtu", "lock", "1280")
	for _, c := range conns {
		c.SetDeadline(time.Now().Add(waitTimeout))
		line := strings.Repeat("x", 1400) + "\n"
		_, err := io.WriteString(c, line)
		w.must(err)
		_, err = c.in.ReadString('\n')
		w.must(err)
	}
}

// expectEcho sends one UDP datagram, and fails the test unless the target returns the whole payload. It skips
// late replies to earlier datagrams. A payload above the MTU shows whether all fragments reach the same
// target.
func (w *testEnv) expectEcho(flow *udpConn, payload string) {
	w.Helper()
	_, err := io.WriteString(flow, payload)
	w.must(err)

	flow.SetReadDeadline(time.Now().Add(waitTimeout))
	reply := make([]byte, 4096)
	for {
		n, err := flow.Read(reply)
		w.must(err)
		if strings.HasSuffix(string(reply[:n]), payload) {
			return
		}
	}
}

// testDirectDrain checks that directly forwarded connections stay on a draining target, and are counted until
// they close. After the loss of a peer, this proxy may have inherited connections that it has not seen yet, so
// it must not report the target as drained before the drain timeout.
func testDirectDrain(w *testEnv, p *proxy) {
	p.apply(directly(web(m(1), m(2))), directly(dns(m(1), m(2))))
	var onFirst, others []*conn
	for range 40 {
		if c := w.dial(vip(1, 80)); c.target == "m1" {
			onFirst = append(onFirst, c)
		} else {
			others = append(others, c)
		}
	}
	flows := openFlows(w, vip(1, 53), 20)

	p.apply(directly(web(draining(m(1)), m(2), m(3))), directly(dns(m(1), m(2), m(3))))
	for range 20 {
		c := w.dial(vip(1, 80))
		if c.target == "m1" {
			w.Fatal("a new connection reached the draining target")
		}
		others = append(others, c)
	}
	w.waitUntil("the connections are counted", func() bool { return p.draining(shop, m(1)) == int64(len(onFirst)) })

	last := onFirst[0]
	for _, c := range onFirst[1:] {
		c.abort()
	}
	w.waitUntil("one connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
	w.waitUntil("the new slots have settled", func() bool {
		return !strings.Contains(w.command(w.hosts[0].ns, "nft", "list", "map", "netdev", "fairlead_direct", "pending"), "elements")
	})
	w.expectAlive("connection after the change", append(others, last)...)
	expectFlowsUnmoved(w, flows, nil)

	last.abort()
	w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })

	// A proxy that may have inherited idle connections waits for the timeout.
	p.invoke("PeerLost", Empty{}, &Empty{})
	if p.draining(shop, m(1)) == 0 {
		w.Error("the drain is complete although a peer was lost")
	}
	expired, removed := draining(m(1)), w.dialTarget(vip(1, 80), 3)
	expired.DrainTimeout = time.Millisecond
	s := directly(web(expired, m(2)))
	s.pool.DrainTimeout = time.Millisecond
	p.apply(s)
	w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
	w.waitClosed("the connection to the removed target is closed", removed)
}

// testDirectFailover checks that directly forwarded connections survive a restart with an added target, and
// then the loss of the proxy's host. The new target displaces some flows, which the second proxy can keep on
// their Nodes only because it has learned them from the first. Finally, that proxy must restore a deleted
// table.
func testDirectFailover(w *testEnv, p *proxy) {
	p.apply(directServices(1, 2)...)
	conns := w.openDirect(40)
	changed := directServices(1, 2, 3)
	p = p.crash(changed...)
	w.expectAlive("connection after a restart with other targets", conns...)

	var displaced []dataplane.Flow
	w.waitUntil("flows of both IP families are displaced", func() bool {
		p.invoke("DisplacedFlows", Empty{}, &displaced)
		families := map[bool]bool{} // Each family is scanned and published separately.
		for _, flow := range displaced {
			families[flow.Target.Is4()] = true
		}
		return len(families) == 2
	})
	if len(displaced) > len(conns)*2/3 {
		w.Errorf("%d of %d flows are displaced, want about a third", len(displaced), len(conns))
	}
	conns = append(conns, w.openDirect(10)...)

	peer := w.start(w.addHost())
	peer.recover(nil)
	peer.apply(changed...)
	peer.invoke("LearnFlows", displaced, &Empty{})

	w.hosts[0].ns.Down("front")
	w.hosts[0].ns.Down("back")
	w.routeVia(w.hosts[1])
	w.expectAlive("connection after the failover", conns...)

	w.command(w.hosts[1].ns, "nft", "delete", "table", "netdev", "fairlead_direct")
	w.waitUntil("the table is restored", func() bool {
		return strings.Contains(w.command(w.hosts[1].ns, "nft", "list", "tables"), "netdev")
	})
	w.openDirect(1)
}

// testDirectOnNodes covers proxy hosts that are also target Nodes. A packet that one proxy has forwarded
// directly to another's host still has the load balancer's address, but must be served there, and not balanced
// again.
func testDirectOnNodes(w *testEnv, p *proxy) {
	peer := w.start(w.addHost())
	peer.recover(nil)
	w.addNodeOn(w.hosts[0], 4)
	w.addNodeOn(w.hosts[1], 5)
	apply := func(p *proxy, targets ...int) {
		services := directServices(targets...)
		for i := range services {
			services[i].front.AssignAddress = services[i].addr.Addr().Is6()
			services[i].port = nodePort
		}
		p.apply(services...)
	}

	// The proxies disagree, so a packet that was balanced again would reach another node.
	apply(p, 4, 5)
	apply(peer, 1, 5)
	for _, c := range directClients() {
		w.expectTargets(c.web, 4, 5)
	}
	w.openDirect(10)
	w.withClient(w.hosts[0].ns).expectTargets(vip(1, 80), 4)
	w.withClient(w.hosts[0].ns).expectTargets(vip6(1, 80), 4)

	p = p.restart()
	apply(p, 4, 5)
	w.openDirect(10)
}

// testDirectProbe checks that a proxy finds out whether Nodes could answer clients directly, while the port
// still uses NAT. For each obstacle, such as a Node on another subnet, Apply must report a problem that names
// it. The test also covers a Node that lacks kube-proxy's rule for a directly forwarded address.
func testDirectProbe(w *testEnv, p *proxy) {
	expectVerdict := func(want string, services ...service) {
		w.Helper()
		for i := range services {
			services[i].front.Forwarding = lb.ForwardProbeDirect
		}
		var got string
		if !wait(waitTimeout, func() bool {
			got = ""
			for _, problem := range p.applyConfig(buildConfig(services...)).Outcome.Rejected {
				got = problem.Message
			}
			return strings.Contains(got, want) && (want != "" || got == "")
		}) {
			w.Fatalf("got the problem %q, want %q", got, want)
		}
	}

	w.command(w.targets[2].ns, "nft", "flush", "chain", "inet", "services", "probe")
	expectVerdict("is testing", web(m(1), m(2)))
	w.expectTargets(vip(1, 80), 1, 2)
	expectVerdict("", directServices(1)...)

	routed := m(2)
	routed.Address = client(7).Addr()
	expectVerdict("m2 (10.2.0.8) is not on a subnet", web(m(1), routed))

	onClientNetwork := web(m(1))
	onClientNetwork.addr = netip.MustParseAddrPort("10.1.0.80:80")
	expectVerdict("m1 (10.3.0.101) is on another network", onClientNetwork)

	// kube-proxy in IPVS mode assigns the addresses of Services to the node.
	address := lb.DirectProbeAddress(false).String() + "/32"
	w.command(w.targets[3].ns, "ip", "address", "add", address, "dev", "lo")
	expectVerdict("strictARP", web(m(1), m(3)))

	// A node without a rule for the address sends the packets back.
	s := directly(web(m(1), m(2)))
	p.apply(s)
	w.command(w.targets[2].ns, "nft", "flush", "chain", "inet", "services", "services")
	w.waitUntil("a target is reported", func() bool {
		if c, err := w.connect(noSource, s.addr, 100*time.Millisecond); err == nil {
			c.abort()
		}
		return p.handshakes()[s.id().Socket()].Target.Addr() == m(2).Address
	})

	// Clients can forge such packets, so only the result of the probe may blame a node.
	var faults map[dataplane.PoolRef][]dataplane.TargetFault
	p.invoke("TargetFaults", Empty{}, &faults)
	for _, ofPool := range faults {
		if len(ofPool) != 1 || ofPool[0].Address != m(2).Address || !strings.Contains(ofPool[0].Cause, "hypervisor") {
			w.Errorf("got the faults %v, want at most the failed probe of m2", ofPool)
		}
	}
}

// cachedFlow matches an entry of the flow cache that has hours left.
var cachedFlow = regexp.MustCompile(`expires \d+h`)

// testDirectLimits checks a tenant's quotas with direct forwarding. The connection quota only limits how many
// flows the proxy remembers, so further connections still work. The rate limit refuses new flows, but affects
// neither open connections nor another tenant.
func testDirectLimits(w *testEnv, p *proxy) {
	const rate, cacheSize = 5, 4
	neighbor := directly(web(m(1)))
	neighbor.tenant, neighbor.addr = "neighbor", vip(2, 80)
	apply := func(limits lb.Limits) {
		config := buildConfig(directly(web(m(1), m(2))), directly(dns(m(1))), neighbor)
		config.Tenants[shop].Limits = limits
		p.applyConfig(config)
	}

	apply(lb.Limits{Connections: cacheSize})
	var conns []*conn
	for range 10 * cacheSize {
		conns = append(conns, w.dial(vip(1, 80)))
	}
	w.expectAlive("connection that did not fit the cache", conns...)
	rules := w.command(w.hosts[0].ns, "nft", "list", "table", "netdev", "fairlead_direct")
	if n := len(cachedFlow.FindAllString(rules, -1)); n != cacheSize {
		w.Errorf("%d flows are cached, want %d", n, cacheSize)
	}

	apply(lb.Limits{NewConnectionsPerSecond: rate})
	for range 20 * rate {
		_, err := io.WriteString(w.dialUDP(noSource, vip(1, 53)), "ping")
		w.must(err)
	}
	w.expectTargets(neighbor.addr, 1)
	w.expectAlive("connection from before the limit", conns...)
	w.waitUntil("the refused flows are counted", func() bool {
		var usage map[lb.TenantID]dataplane.Usage
		p.invoke("Usage", Empty{}, &usage)
		return usage[shop].Rejected > 0 && usage[neighbor.tenant].Rejected == 0
	})
}
