package dataplanetest

import (
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// proxyProtocolScenarios returns the conformance tests for changes and restarts of ports with the PROXY
// protocol. The kernel cannot add that header, so the proxy process serves these ports even with the nftables
// data plane.
func proxyProtocolScenarios() []scenario {
	requires := func() []service { return []service{assignedPort(80, 2), assignedPort(81, 0)} }
	return []scenario{
		{
			name:        "ProxyProtocolToggle",
			description: "A port can turn the PROXY protocol on and off, and share its address with other ports",
			targets:     1,
			requires:    requires,
			run:         testProxyProtocolToggle,
		},
		{
			name:        "ProxyProtocolAccess",
			description: "Ports with the PROXY protocol follow source ranges, drains and permissions",
			targets:     1,
			requires:    requires,
			run:         testProxyProtocolAccess,
		},
		{
			name:        "ProxyProtocolRestart",
			description: "A planned restart fails no new connections to ports with the PROXY protocol",
			targets:     1,
			requires:    requires,
			run:         testProxyProtocolRestart,
			fallback: func(w *testEnv, p *proxy) {
				s := assignedPort(80, 2)
				p.apply(s)
				p.restart(s)
				w.dial(s.addr)
			},
		},
	}
}

// assignedPort returns a service on an address that the data plane must add to the host. version is that
// of the PROXY protocol, or 0.
func assignedPort(port, version int) service {
	s := web(m(1))
	s.addr = vip(assignedVIP, port)
	s.front.AssignAddress = true
	s.front.ProxyProtocol = version
	if version != 0 {
		s.port = proxyProtocolPort
	}
	return s
}

func (w *testEnv) hostHas(a netip.Addr) bool {
	all, err := w.hosts[0].ns.Addresses()
	w.must(err)
	return slices.Contains(all, a)
}

// testProxyProtocolToggle turns the PROXY protocol of a port on and off, which moves the port between the
// kernel and the proxy process. Open connections must survive, the port must not be reported as removed, and
// its address must stay on the host until the last connection has closed.
func testProxyProtocolToggle(w *testEnv, p *proxy) {
	at, other := assignedPort(80, 0).addr, assignedPort(81, 0)
	var conns []*conn
	for _, version := range []int{0, 2, 0, 2} {
		p.apply(assignedPort(80, version), other)
		c := w.dial(at)
		if hasHeader := c.seenSource == "v2 "+c.LocalAddr().String(); hasHeader != (version != 0) {
			w.Errorf("version %d: the target sees the source %q", version, c.seenSource)
		}
		conns = append(conns, c)
		w.expectAlive("connection from before the change", conns...)
		w.dial(other.addr).abort()
		if closing := p.observe().Closing; len(closing) > 0 {
			w.Errorf("version %d: got removed ports %v, want none", version, closing)
		}
	}
	last := conns[len(conns)-1]
	for _, c := range conns[:len(conns)-1] {
		c.abort()
	}

	p.apply(assignedPort(80, 2))
	w.waitUntil("the other port has drained", func() bool { return len(p.observe().Closing) == 0 })
	w.expectRejected(noSource, other.addr)
	w.dial(at).abort()

	p.apply()
	w.expectRejected(noSource, at)
	time.Sleep(time.Second) // A data plane may remove addresses in the background.
	w.expectAlive("connection of a removed port", last)
	last.abort()
	w.waitUntil("the address is removed", func() bool { return !w.hostHas(at.Addr()) })
}

// testProxyProtocolAccess checks that source ranges, drains and the suspension of a tenant apply to a port
// with the PROXY protocol. Turning the protocol on or off moves a port between the kernel and the proxy
// process, so the test also checks that narrower ranges end the connections from before such a move.
func testProxyProtocolAccess(w *testEnv, p *proxy) {
	var s service
	var excluded []*conn
	for _, version := range []int{2, 0, 2} {
		s = assignedPort(80, version)
		p.apply(s)
		excluded = append(excluded, w.dialFrom(client(2), s.addr))
	}
	allowed := w.dialFrom(client(1), s.addr)

	s.front.Sources = []netip.Prefix{netip.PrefixFrom(client(1).Addr(), 32)}
	p.apply(s)
	for _, c := range excluded {
		w.waitClosed("connection of an excluded client", c)
	}
	w.expectUnreachable(client(2), s.addr)

	// A connection also follows the ranges after its port has turned the PROXY protocol off.
	plain := assignedPort(80, 0)
	plain.front.Sources = []netip.Prefix{netip.PrefixFrom(client(3).Addr(), 32)}
	p.apply(plain)
	w.waitClosed("connection of a client that is now excluded", allowed)
	p.apply(s)
	allowed = w.dialFrom(client(1), s.addr)

	s.targets = []lb.Target{draining(m(1))}
	p.apply(s)
	w.expectAlive("connection to a draining target", allowed)
	w.waitUntil("the connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })

	suspended := buildConfig()
	suspended.Permissions = map[lb.TenantID]*lb.Permission{shop: {Suspended: true}}
	p.applyConfig(suspended)
	w.waitClosed("connection of a suspended tenant", allowed)
}

// testProxyProtocolRestart checks that a planned restart fails no connection to a port with the PROXY
// protocol. The proxy process itself listens on such a port, so clients that arrive between two processes must
// be made to wait instead of being refused.
func testProxyProtocolRestart(w *testEnv, p *proxy) {
	const connections, interval = 300, 5 * time.Millisecond
	services := proxyProtocolServices(2)
	p.apply(services...)
	open := w.dial(services[0].addr)

	var clients sync.WaitGroup
	var failed atomic.Int32
	defer clients.Wait()
	for i := range connections {
		clients.Go(func() {
			time.Sleep(time.Duration(i) * interval)
			c, err := w.connect(noSource, services[i%len(services)].addr, waitTimeout)
			if err != nil {
				failed.Add(1)
				w.Logf("connection %d: %v", i, err)
				return
			}
			c.abort()
		})
	}

	// The open connection delays the end of the process, and must work until its client closes it.
	clients.Go(func() {
		time.Sleep(connections * interval / 4)
		if err := open.echo(); err != nil {
			w.Errorf("the open connection did not drain: %v", err)
		}
		open.abort()
	})
	p.close(waitTimeout)
	time.Sleep(connections * interval / 4)
	p.crash(services...)

	clients.Wait()
	w.Logf("%d of %d new connections failed", failed.Load(), connections)
	if failed.Load() > 0 {
		w.Fail()
	}
}
