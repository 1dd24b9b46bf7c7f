package dataplanetest

import (
	"context"

	"fairlead.dev/fairlead/internal/lb"
)

func restartFlows() []flow {
	return []flow{
		{
			name: "Crash", says: "Killing and restarting the proxy process causes no failed requests or lost connections", members: 3,
			needs: func() []service { return []service{page(m(1), m(2))} },
			run: func(w *world, p *proxy) {
				p.apply(page(m(1), m(2)), open())
				w.judged(func(context.Context) error {
					for range 3 {
						p = p.crash(page(m(1), m(2)), open())
					}
					return nil
				})
				p.serves()
			},
			without: func(w *world, p *proxy) {
				p.apply(page(m(1), m(2)), open())
				c := w.dial(open().at)
				p = p.crash(page(m(1), m(2)), open())
				if c.echo() == nil {
					w.Error("the connection survived the crash; remove Crash from Factory.Limits")
				}
				w.dial(open().at)
				p.serves()
			},
		},
		{
			name: "Upgrade", says: "A planned restart loses no requests, connections, UDP flows or drain counts", members: 3,
			needs: func() []service { return []service{page(m(1), m(2)), open2(m(1)), dns(m(2), m(3))} },
			run:   upgrades,
		},
		{
			name: "Failover", says: "With source IP preservation, open connections survive a failover to another proxy host", members: 2,
			needs: keepingClients,
			run: func(w *world, p *proxy) {
				other := w.start(w.host())
				other.recover(nil)
				for _, each := range []*proxy{p, other} {
					each.apply(keepingClients()...)
				}
				conns := []*conn{w.dialFrom(client(1), vip(1, 80)), w.dialFrom(client(2), vip(1, 80)), w.dialFrom(client6(1), vip6(1, 80))}
				w.hosts[0].ns.Down("front")
				w.hosts[0].ns.Down("back")
				w.via(w.hosts[1])
				for _, m := range w.members {
					m.routeBy(w.hosts[1])
				}
				w.works("existing connection", conns...)
				sends(w, conns[0], 1<<20)
				w.only(vip(1, 80), 1, 2)
			},
		},
		{
			name: "Drift", says: "Changes made while the proxy was down take effect at startup, with or without a checkpoint", members: 3,
			needs: func() []service { return []service{web(m(1), m(2)), open()} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1), m(2)), open())
				last := program(web(m(1), m(2)), open())
				p.kill()
				p = w.start(w.hosts[0])
				p.recover(last)
				p.apply(web(m(3)))
				w.only(vip(1, 80), 3)
				w.unserved(noSource, open().at)
				p.kill()
				p = w.start(w.hosts[0])
				if d := p.recover(nil); d.Missing != 0 {
					w.Errorf("got %d missing frontends without a checkpoint, want 0", d.Missing)
				}
				p.apply(web(m(1)))
				w.only(vip(1, 80), 1)
			},
		},
	}
}

// crash kills the process and returns a replacement that serves the given services.
func (p *proxy) crash(services ...service) *proxy {
	p.w.Helper()
	p.kill()
	next := p.w.start(p.on)
	next.recover(program(services...))
	next.apply(services...)
	return next
}

// expectReconfigurable checks that a restarted process can apply a new configuration.
func (p *proxy) serves() {
	p.w.Helper()
	p.apply(web(m(3)))
	p.w.only(vip(1, 80), 3)
	p.w.unserved(noSource, open().at)
}

// longLivedService returns the service used for connections that stay open across restarts.
func open2(first ...lb.Member) service {
	s := open()
	s.members, s.group = append(first, m(2)), "open"
	return s
}

func upgrades(w *world, p *proxy) {
	plain := []service{page(m(1), m(2)), open2(m(1)), dns(m(2), m(3))}
	p.apply(plain...)
	c, other := w.dialTo(open2().at, 1), w.dialTo(open2().at, 2)
	flows := flowsOf(w, dns().at, 40)
	old := p
	w.judged(func(context.Context) error {
		for range 3 {
			p = p.successor(plain...)
			stay(w, flows, nil)
			w.works("existing connection", c, other)
			w.dial(open2().at).drop()
		}
		return nil
	})
	// A target drains in all of the tenant's services at once.
	drains := []service{page(draining(m(1)), m(2)), open2(draining(m(1))), dns(m(2), m(3))}
	p.apply(drains...)
	handsOver := p.heritable()
	counted := func() int64 {
		if handsOver { // After a hot restart, the old process keeps applying changes and reporting its connections.
			old.apply(drains...)
			p.ask("Remain", old.open(), &Nothing{})
		}
		return p.draining(shop, m(1))
	}
	w.only(open2().at, 2)
	w.until("only the existing connection is counted", func() bool { return counted() == 1 })
	w.works("existing connection", c, other)
	c.drop()
	w.until("the closed connection is no longer counted", func() bool { return counted() == 0 })
}
