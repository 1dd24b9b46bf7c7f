package dataplanetest

import (
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// drainScenarios returns the conformance tests for targets and ports that drain or were removed. Their open
// connections must continue until the drain timeout, and Observe must count them, because the proxy reports
// from those counts whether a drain is complete.
func drainScenarios() []scenario {
	return []scenario{
		{
			name: "Drain", description: "A draining target gets no new connections; its open connections continue and are counted", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2)))
				a, b, other := w.dialTarget(vip(1, 80), 1), w.dialTarget(vip(1, 80), 1), w.dialTarget(vip(1, 80), 2)
				p.apply(web(draining(m(1)), m(2)))
				w.expectTargets(vip(1, 80), 2)
				w.waitUntil("two connections are counted", func() bool { return p.draining(shop, m(1)) == 2 })
				w.expectAlive("connection to the draining target", a, b, other)
				before := p.observed().Changes
				a.Close()
				w.waitUntil("one connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
				w.expectAlive("last connection to the draining target", b)
				b.Close()
				w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
				if current := p.observed().Changes; current == before {
					w.Error("Changed() did not signal")
				}
				w.expectAlive("connection to another target", other)
			},
		},
		{
			name: "DrainSharedAddress", description: "A drain ends on time, and closes no newer connection, if another target has the same address", targets: 1,
			requires: func() []service { return []service{web(m(1))} },
			run: func(w *testEnv, p *proxy) {
				successor := m(1)
				successor.UID = "successor"
				s := web(draining(m(1)), successor)
				s.pool.DrainTimeout = 300 * time.Millisecond
				p.apply(web(m(1)))
				p.apply(s)

				c := w.dial(s.addr)
				time.Sleep(3 * s.pool.DrainTimeout)
				w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
				w.expectAlive("connection to the other target", c)
			},
		},
		{
			name: "DrainTimeout", description: "The target's or LoadBalancer's drain timeout closes only the draining connections", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				for _, targetTimeout := range []time.Duration{300 * time.Millisecond, lb.DrainUnset} {
					s := web(m(1), m(2))
					s.pool.DrainTimeout = map[time.Duration]time.Duration{lb.DrainUnset: 300 * time.Millisecond}[targetTimeout]
					p.apply(s)
					c, other := w.dialTarget(vip(1, 80), 1), w.dialTarget(vip(1, 80), 2)
					drainingTarget := draining(m(1))
					drainingTarget.DrainTimeout = targetTimeout
					s.targets = []lb.Target{drainingTarget, m(2)}
					p.apply(s)
					w.expectAlive("connection before the drain timeout", c)
					w.waitClosed("the connection is closed", c)
					w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
					w.expectAlive("connection to another target", other)
					w.expectTargets(vip(1, 80), 2)
				}
			},
		},
		{
			name: "DrainCanceled", description: "Canceling a drain keeps connections open", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2)))
				c := w.dialTarget(vip(1, 80), 1)
				drainingTarget := draining(m(1))
				drainingTarget.DrainTimeout = 300 * time.Millisecond
				p.apply(web(drainingTarget, m(2)))
				over := time.NewTimer(3 * drainingTarget.DrainTimeout)
				p.apply(web(m(1), m(2)))
				w.expectTargets(vip(1, 80), 1, 2)
				<-over.C
				w.expectAlive("connection after the canceled drain timeout", c)
				w.waitUntil("no target is draining", func() bool { return len(p.observe().Draining[shop]) == 0 })
			},
		},
		{
			name: "RemovedTarget", description: "A removed target keeps its connections until the LoadBalancer's drain timeout", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *testEnv, p *proxy) {
				s := web(m(1), m(2))
				p.apply(s)
				c := w.dialTarget(vip(1, 80), 1)
				s.targets = s.targets[1:]
				p.apply(s)
				w.expectTargets(vip(1, 80), 2)
				w.expectAlive("connection to the removed target", c)
				w.waitUntil("the connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
				s.pool.DrainTimeout = 50 * time.Millisecond
				p.apply(s)
				w.waitClosed("the connection is closed", c)
				w.waitUntil("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
			},
		},
		{
			name: "DrainFormerAddress", description: "A drain counts the connections to a target's former address", targets: 2,
			requires: func() []service { return []service{web(m(1)), openService()} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)), openService())
				c := w.dial(vip(1, 80))
				moved := draining(m(1))
				moved.Address = m(2).Address
				p.apply(web(moved), openService()) // The second group still serves the former address.
				w.waitUntil("the connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
				p.apply(web(), openService())
				w.waitUntil("the target counts only as serving", func() bool { return p.draining(shop, m(1)) == 0 })
				w.expectAlive("connection to the former address", c)
			},
		},
		{
			name: "RemovedFrontend", description: "A removed port keeps its connections until the drain timeout, and other ports are unaffected", targets: 2,
			requires: func() []service { return []service{web(m(1), m(2)), openService()} },
			run: func(w *testEnv, p *proxy) {
				s := web(m(1), m(2))
				s.pool.DrainTimeout = time.Second
				p.apply(s, openService())
				c, other := w.dial(vip(1, 80)), w.dial(openService().addr)
				p.apply(openService())
				removed := time.Now()
				w.expectUnreachable(noSource, vip(1, 80))
				w.expectAlive("connection to the removed port", c)
				w.waitUntil("the connection is counted", func() bool { return p.observe().Closing[s.id()] == 1 || time.Since(removed) > s.pool.DrainTimeout })
				if time.Since(removed) > s.pool.DrainTimeout {
					w.Error("the connection was not counted before the drain timeout")
				}
				w.waitClosed("the connection is closed", c)
				w.waitUntil("the port is drained", func() bool { return len(p.observe().Closing) == 0 })
				w.expectAlive("connection to another port", other)
			},
		},
		{
			name: "MovedFrontend", description: "Changing a port's targets takes effect immediately for new connections", targets: 3,
			requires: func() []service { return []service{web(m(1))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1)))
				c := w.dial(vip(1, 80))
				s := web(m(2))
				s.group = "others"
				for range 5 {
					p.apply(s)
					w.expectTargets(vip(1, 80), 2)
					p.apply(web(m(1)))
					w.expectTargets(vip(1, 80), 1)
				}
				s.port = otherPort
				p.apply(s)
				w.expectTargets(vip(1, 80), 2)
				w.expectAlive("existing connection", c)
			},
		},
	}
}
