package dataplanetest

import (
	"net/http"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

var (
	quickTCP  = lb.Check{Kind: lb.CheckTCP, Port: echoPort, Interval: 100 * time.Millisecond, Timeout: 300 * time.Millisecond, Rise: 1, Fall: 2}
	quickHTTP = lb.Check{
		Kind: lb.CheckHTTP, Port: healthPort, Path: "/healthz", Interval: 100 * time.Millisecond, Timeout: 300 * time.Millisecond, Rise: 1, Fall: 2,
	}
)

// checkedService returns a service with three targets and health check c.
func checked(c lb.Check) service {
	s := web(m(1), m(2), m(3))
	s.pool.Check = c
	return s
}

// flappingServices returns a TCP and a UDP service that share health-checked targets.
func flapping() []service {
	out := []service{web(m(1), m(2)), dns(m(1), m(2))}
	for i := range out {
		out[i].pool.Check, out[i].group = quickTCP, "nodes"
	}
	return out
}

func healthFlows() []flow {
	return []flow{
		{
			name: "DeadTarget", says: "A failed target gets no new connections until it recovers", members: 3,
			needs: func() []service { return []service{checked(quickTCP)} },
			run: func(w *world, p *proxy) {
				p.apply(checked(quickTCP))
				w.settles(vip(1, 80), 1, 2, 3)
				other := w.dialTo(vip(1, 80), 2)
				for range 2 {
					w.members[1].die()
					w.settles(vip(1, 80), 2, 3)
					w.members[1].run()
					w.settles(vip(1, 80), 1, 2, 3)
				}
				w.works("connection to another target", other)
			},
		},
		{
			name: "ConnectRetry", says: "A failed connection attempt is retried on another target before health checks detect the failure", members: 3,
			needs: func() []service { return []service{web(m(1), m(2), m(3))} },
			run: func(w *world, p *proxy) {
				p.apply(web(m(1), m(2), m(3)))
				w.members[1].die()
				w.only(vip(1, 80), 2, 3)
			},
			without: func(w *world, p *proxy) {
				p.apply(checked(quickTCP))
				w.members[1].die()
				w.settles(vip(1, 80), 2, 3)
			},
		},
		{
			name: "HangingTarget", says: "HTTP health checks exclude a target that accepts connections but does not respond", members: 3,
			needs: func() []service { return []service{checked(quickHTTP)} },
			run: func(w *world, p *proxy) {
				p.apply(checked(quickHTTP))
				w.settles(vip(1, 80), 1, 2, 3)
				w.members[1].hang()
				w.until("m1 is unhealthy", func() bool { return p.verdict(quickHTTP, m(1)) == lb.Unhealthy })
				w.settles(vip(1, 80), 2, 3)
				w.members[1].resume()
				w.settles(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "UnreachableTarget", says: "An unreachable target is excluded until it is reachable again", members: 3,
			needs: func() []service { return []service{checked(quickTCP)} },
			run: func(w *world, p *proxy) {
				p.apply(checked(quickTCP))
				w.settles(vip(1, 80), 1, 2, 3)
				w.members[1].vanish()
				w.until("m1 is unhealthy", func() bool { return p.verdict(quickTCP, m(1)) == lb.Unhealthy })
				w.settles(vip(1, 80), 2, 3)
				w.members[1].appear()
				w.settles(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "FlappingTarget", says: "A brief health check failure does not affect later connections or datagrams", members: 2,
			needs: func() []service { return flapping() },
			run: func(w *world, p *proxy) {
				asked := 10000
				for range 30 {
					for _, v := range []lb.Verdict{lb.Unhealthy, lb.Healthy} {
						next := program(flapping()...)
						next.Health = lb.Health{quickTCP: {m(1).Address: v, m(2).Address: lb.Healthy}}
						p.applyProgram(next)
					}
					var conns []*conn
					for range 40 {
						asked++
						conns = append(conns, w.dial(vip(1, 80)))
						if _, err := w.askOnce(from(clientAddress, asked), vip(1, 53), []string{"m1", "m2"}); err != nil {
							w.Fatalf("UDP query: %v", err)
						}
					}
					w.works("new connection", conns...)
				}
			},
		},
		{
			name: "AllFail", says: "If all targets are unhealthy, failOpen selects between using them all and resetting clients", members: 3,
			needs: func() []service { return []service{checked(quickHTTP)} },
			run: func(w *world, p *proxy) {
				for n := 1; n <= 3; n++ {
					w.members[n].status.Store(http.StatusServiceUnavailable)
				}
				s := checked(quickHTTP)
				p.apply(s)
				w.until("all targets are unhealthy", func() bool {
					for n := 1; n <= 3; n++ {
						if p.verdict(quickHTTP, m(n)) != lb.Unhealthy {
							return false
						}
					}
					return true
				})
				w.until("new connections fail", func() bool {
					c, err := w.connect(noSource, vip(1, 80), patience)
					if err == nil {
						c.drop()
					}
					return err != nil
				})
				w.turnedAway(noSource, vip(1, 80))
				s.pool.FailOpen = true
				p.apply(s)
				w.only(vip(1, 80), 1, 2, 3)
				w.members[2].status.Store(http.StatusOK)
				w.settles(vip(1, 80), 2)
			},
		},
	}
}
