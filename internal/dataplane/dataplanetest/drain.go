package dataplanetest

import (
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

func drainFlows() []flow {
	return []flow{
		{
			name: "Drain", says: "A draining target gets no new connections; its open connections continue and are counted", members: 2,
			needs: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1), m(2)))
				a, b, other := w.dialTo(vip(1, 80), 1), w.dialTo(vip(1, 80), 1), w.dialTo(vip(1, 80), 2)
				p.apply(web(draining(m(1)), m(2)))
				w.only(vip(1, 80), 2)
				w.until("two connections are counted", func() bool { return p.draining(shop, m(1)) == 2 })
				w.works("connection to the draining target", a, b, other)
				was := p.observed().Changes
				a.Close()
				w.until("one connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
				w.works("last connection to the draining target", b)
				b.Close()
				w.until("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
				if is := p.observed().Changes; is == was {
					w.Error("Changed() did not signal")
				}
				w.works("connection to another target", other)
			},
		},
		{
			name: "DrainTimeout", says: "The target's or LoadBalancer's drain timeout closes only the draining connections", members: 2,
			needs: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *world, p *proxy) {
				for _, own := range []time.Duration{300 * time.Millisecond, lb.DrainUnset} {
					s := web(m(1), m(2))
					s.pool.DrainTimeout = map[time.Duration]time.Duration{lb.DrainUnset: 300 * time.Millisecond}[own]
					p.apply(s)
					c, other := w.dialTo(vip(1, 80), 1), w.dialTo(vip(1, 80), 2)
					leaving := draining(m(1))
					leaving.DrainFor = own
					s.members = []lb.Member{leaving, m(2)}
					p.apply(s)
					w.works("connection before the drain timeout", c)
					w.cut("the connection is closed", c)
					w.until("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
					w.works("connection to another target", other)
					w.only(vip(1, 80), 2)
				}
			},
		},
		{
			name: "DrainCanceled", says: "Canceling a drain keeps connections open", members: 2,
			needs: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1), m(2)))
				c := w.dialTo(vip(1, 80), 1)
				leaving := draining(m(1))
				leaving.DrainFor = 300 * time.Millisecond
				p.apply(web(leaving, m(2)))
				over := time.NewTimer(3 * leaving.DrainFor)
				p.apply(web(m(1), m(2)))
				w.only(vip(1, 80), 1, 2)
				<-over.C
				w.works("connection after the canceled drain timeout", c)
				w.until("no target is draining", func() bool { return len(p.observe().Draining[shop]) == 0 })
			},
		},
		{
			name: "RemovedTarget", says: "A removed target keeps its connections until the LoadBalancer's drain timeout", members: 2,
			needs: func() []service { return []service{web(m(1), m(2))} },
			run: func(w *world, p *proxy) {
				s := web(m(1), m(2))
				p.apply(s)
				c := w.dialTo(vip(1, 80), 1)
				s.members = s.members[1:]
				p.apply(s)
				w.only(vip(1, 80), 2)
				w.works("connection to the removed target", c)
				w.until("the connection is counted", func() bool { return p.draining(shop, m(1)) == 1 })
				s.pool.DrainTimeout = 50 * time.Millisecond
				p.apply(s)
				w.cut("the connection is closed", c)
				w.until("m1 is drained", func() bool { return p.draining(shop, m(1)) == 0 })
			},
		},
		{
			name: "RemovedFrontend", says: "A removed port keeps its connections until the drain timeout, and other ports are unaffected", members: 2,
			needs: func() []service { return []service{web(m(1), m(2)), open()} },
			run: func(w *world, p *proxy) {
				s := web(m(1), m(2))
				s.pool.DrainTimeout = time.Second
				p.apply(s, open())
				c, other := w.dial(vip(1, 80)), w.dial(open().at)
				p.apply(open())
				removed := time.Now()
				w.unserved(noSource, vip(1, 80))
				w.works("connection to the removed port", c)
				w.until("the connection is counted", func() bool { return p.observe().Closing[s.id()] == 1 || time.Since(removed) > s.pool.DrainTimeout })
				if time.Since(removed) > s.pool.DrainTimeout {
					w.Error("the connection was not counted before the drain timeout")
				}
				w.cut("the connection is closed", c)
				w.until("the port is drained", func() bool { return len(p.observe().Closing) == 0 })
				w.works("connection to another port", other)
			},
		},
		{
			name: "MovedFrontend", says: "Changing a port's targets takes effect immediately for new connections", members: 3,
			needs: func() []service { return []service{web(m(1))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1)))
				c := w.dial(vip(1, 80))
				s := web(m(2))
				s.group = "others"
				for range 5 {
					p.apply(s)
					w.only(vip(1, 80), 2)
					p.apply(web(m(1)))
					w.only(vip(1, 80), 1)
				}
				s.port = otherPort
				p.apply(s)
				w.only(vip(1, 80), 2)
				w.works("existing connection", c)
			},
		},
	}
}
