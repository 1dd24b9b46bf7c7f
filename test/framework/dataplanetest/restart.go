package dataplanetest

import (
	"context"

	"fairlead.dev/fairlead/internal/model/lb"
)

// restartScenarios returns the conformance tests for a proxy that crashes, restarts or loses its host. A data
// plane that declares that it loses connections in a restart runs the weaker fallback, which only requires
// that it serves again.
func restartScenarios() []scenario {
	return []scenario{
		{
			name: "Crash", description: "Killing and restarting the proxy process causes no failed requests or lost connections", targets: 3,
			requires: func() []service { return []service{httpService(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(httpService(m(1), m(2)), openService())
				w.expectNoDisruption(func(context.Context) error {
					for range 3 {
						p = p.crash(httpService(m(1), m(2)), openService())
					}
					return nil
				})
				p.expectReconfigurable()
			},
			fallback: func(w *testEnv, p *proxy) {
				p.apply(httpService(m(1), m(2)), openService())
				c := w.dial(openService().addr)
				p = p.crash(httpService(m(1), m(2)), openService())
				if c.echo() == nil {
					w.Error("the connection survived the crash; remove Crash from Factory.Limits")
				}
				w.dial(openService().addr)
				p.expectReconfigurable()
			},
		},
		{
			name: "Upgrade", description: "A planned restart loses no requests, connections, UDP flows or drain counts", targets: 3,
			requires: func() []service { return []service{httpService(m(1), m(2)), longLivedService(m(1)), dns(m(2), m(3))} },
			run:      testUpgrade,
			fallback: func(w *testEnv, p *proxy) {
				p.apply(httpService(m(1), m(2)), openService())
				w.dial(openService().addr).abort()
				p = p.restart(httpService(m(1), m(2)), openService())
				w.dial(openService().addr)
				p.expectReconfigurable()
			},
		},
		{
			name: "Failover", description: "With source IP preservation, open connections survive a failover to another proxy host", targets: 2,
			requires: preserveSourceServices,
			run: func(w *testEnv, p *proxy) {
				other := w.start(w.addHost())
				other.recover(nil)
				for _, each := range []*proxy{p, other} {
					each.apply(preserveSourceServices()...)
				}
				conns := []*conn{w.dialFrom(client(1), vip(1, 80)), w.dialFrom(client(2), vip(1, 80)), w.dialFrom(client6(1), vip6(1, 80))}
				w.hosts[0].ns.Down("front")
				w.hosts[0].ns.Down("back")
				w.routeVia(w.hosts[1])
				for _, m := range w.targets {
					m.setGateway(w.hosts[1])
				}
				w.expectAlive("existing connection", conns...)
				verifyUpload(w, conns[0], 1<<20)
				w.expectTargets(vip(1, 80), 1, 2)
			},
		},
		{
			name: "Drift", description: "Changes made while the proxy was down take effect at startup, with or without a checkpoint", targets: 3,
			requires: func() []service { return []service{web(m(1), m(2)), openService()} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2)), openService())
				last := buildConfig(web(m(1), m(2)), openService())
				p.kill()
				p = w.start(w.hosts[0])
				p.recover(last)
				p.apply(web(m(3)))
				w.expectTargets(vip(1, 80), 3)
				w.expectUnreachable(noSource, openService().addr)
				p.kill()
				p = w.start(w.hosts[0])
				if d := p.recover(nil); d.Missing != 0 {
					w.Errorf("got %d missing frontends without a checkpoint, want 0", d.Missing)
				}
				p.apply(web(m(1)))
				w.expectTargets(vip(1, 80), 1)
			},
		},
	}
}

// crash kills the process and returns a replacement that serves the given services.
func (p *proxy) crash(services ...service) *proxy {
	p.w.Helper()
	p.kill()
	next := p.w.start(p.host)
	next.recover(buildConfig(services...))
	next.apply(services...)
	return next
}

// restart stops the process in an orderly way and returns a replacement that serves the given
// services.
func (p *proxy) restart(services ...service) *proxy {
	p.w.Helper()
	p.close(waitTimeout)
	return p.crash(services...)
}

// expectReconfigurable checks that a restarted process can apply a new configuration.
func (p *proxy) expectReconfigurable() {
	p.w.Helper()
	p.apply(web(m(3)))
	p.w.expectTargets(vip(1, 80), 3)
	p.w.expectUnreachable(noSource, openService().addr)
}

// longLivedService returns the service used for connections that stay open across restarts.
func longLivedService(first ...lb.Target) service {
	s := openService()
	s.targets, s.group = append(first, m(2)), "open"
	return s
}

// testUpgrade restarts the data plane's process three times under load, as an upgrade would, but with the same
// binary. No request, connection or UDP flow may be lost, and a later drain must count a connection that the
// first process saw open.
func testUpgrade(w *testEnv, p *proxy) {
	plain := []service{httpService(m(1), m(2)), longLivedService(m(1)), dns(m(2), m(3))}
	p.apply(plain...)
	c, other := w.dialTarget(longLivedService().addr, 1), w.dialTarget(longLivedService().addr, 2)
	flows := openFlows(w, dns().addr, 40)
	w.expectNoDisruption(func(context.Context) error {
		for range 3 {
			p = p.restart(plain...)
			expectFlowsUnmoved(w, flows, nil)
			w.expectAlive("existing connection", c, other)
			w.dial(longLivedService().addr).abort()
		}
		return nil
	})
	// Mark m1 as draining in every service that contains it, as the proxy would.
	drains := []service{httpService(draining(m(1)), m(2)), longLivedService(draining(m(1))), dns(m(2), m(3))}
	p.apply(drains...)
	counted := func() int64 { return p.draining(shop, m(1)) }
	w.expectTargets(longLivedService().addr, 2)
	w.waitUntil("only the existing connection is counted", func() bool { return counted() == 1 })
	w.expectAlive("existing connection", c, other)
	c.abort()
	w.waitUntil("the closed connection is no longer counted", func() bool { return counted() == 0 })
}
