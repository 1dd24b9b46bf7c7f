package dataplanetest

import (
	"net/netip"
	"os/exec"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// staleFlowScenarios returns the conformance tests for UDP clients that keep sending from one port. Their
// conntrack entries never expire, so they would keep an outdated destination unless the data plane deletes
// them.
func staleFlowScenarios() []scenario {
	basic := func() []service { return []service{dnsFor("10.2.0.0/24")} }
	preserving := dns(m(1))
	preserving.pool.PreserveSourceIP = true
	return []scenario{
		{
			name: "UDPEarlySender", description: "A UDP client that sends before its port exists, or during a reboot, is served", targets: 1,
			requires: basic, run: testEarlySender,
		},
		{
			name: "UDPChanges", description: "Existing UDP flows follow configuration changes", targets: 2,
			requires: basic,
			run:      func(w *testEnv, p *proxy) { testFlowsFollowChanges(w, p, false) },
		},
		{
			name: "UDPChangesWhileDown", description: "Existing UDP flows follow changes made while the proxy was down", targets: 2,
			requires: basic,
			run:      func(w *testEnv, p *proxy) { testFlowsFollowChanges(w, p, true) },
		},
		{
			name: "UDPSourceIPChange", description: "Existing UDP flows follow a change of the source IP mode", targets: 1,
			requires: func() []service { return []service{preserving} },
			run: func(w *testEnv, p *proxy) {
				c := w.dialUDP(client(7), vip(1, 53))
				for _, s := range []service{dns(m(1)), preserving, dns(m(1))} {
					p.apply(s)
					w.waitUntil("the target sees the configured source", func() bool {
						_, seen := w.waitForReply(c)
						return (netip.MustParseAddrPort(seen).Addr() == client(7).Addr()) == s.pool.PreserveSourceIP
					})
				}
			},
		},
	}
}

// testEarlySender covers a UDP client that already sends before its port is configured, or after a reboot
// before the proxy has started. The host then has a conntrack entry without a target, which the client keeps
// alive. The data plane must serve that client anyway.
func testEarlySender(w *testEnv, p *proxy) {
	if w.factory.Addresses == Routed {
		p.host.ns.LocalRoute(vips)
		p.host.ns.LocalRoute(vips6)
		w.must(w.net.Err())
	}
	six := dns(m6(1))
	six.addr, six.group = vip6(1, 53), "dns6"
	c, c6 := w.dialUDP(noSource, vip(1, 53)), w.dialUDP(noSource, six.addr)
	w.expectNoReply(c)
	w.expectNoReply(c6)
	p.apply(dns(m(1)), six)
	w.waitForReply(c)
	w.waitForReply(c6)

	// After a reboot, the host's firewall tracks connections before the proxy starts.
	p.kill()
	for _, cmd := range []*exec.Cmd{
		exec.Command("nft", "flush ruleset; add table ip firewall; add chain ip firewall out { type nat hook postrouting priority 100; }; add rule ip firewall out ip saddr 192.0.2.1 masquerade"),
		exec.Command("conntrack", "-F"),
	} {
		w.must(p.host.ns.Do(cmd.Run))
	}
	w.expectNoReply(c)
	p.crash(dns(m(1)))
	w.waitForReply(c)
}

// testFlowsFollowChanges checks that an existing UDP flow moves or stops when a change rules out its target or
// its client, although the client keeps sending from the same port. With whileDown, the proxy is killed before
// each change, so the next process must correct a flow that it did not create.
func testFlowsFollowChanges(w *testEnv, p *proxy, whileDown bool) {
	// The sibling keeps the target group in use, so that each change is the only cause.
	sibling, closedPort, otherTenant := openService(), dns(m(1)), dns(m(2))
	sibling.group, closedPort.port, otherTenant.tenant = "dns", 7999, "neighbor"
	unhealthy := buildConfig(checkedDNS(m(1), m(2)))
	unhealthy.Health = lb.HealthWithUnhealthy([]lb.Probe{{Check: quickTCP, Address: m(1).Address}})
	c := w.dialUDP(client(7), vip(1, 53))
	replier := func() string {
		for range 2 {
			if target, _, err := c.query(100 * time.Millisecond); err == nil {
				return target
			}
		}
		return ""
	}
	for _, change := range []struct {
		name string
		next *lb.Config
		want string
	}{
		{"narrower source ranges", buildConfig(dnsFor("10.2.1.0/24")), ""},
		{"an unhealthy target", unhealthy, "m2"},
		{"a new target port", buildConfig(closedPort), ""},
		{"a removed port", buildConfig(sibling), ""},
		{"a move to another tenant", buildConfig(sibling, otherTenant), "m2"},
		{"a removed target", buildConfig(dns(m(2))), "m2"},
	} {
		p.apply(dns(m(1)))
		w.waitUntil("m1 replies", func() bool { return replier() == "m1" })
		if whileDown {
			p.kill()
			p = w.start(p.host)
			p.recover(buildConfig(dns(m(1))))
		}
		p.applyConfig(change.next)
		w.waitUntil("the flow follows "+change.name, func() bool { return replier() == change.want })
	}
}
