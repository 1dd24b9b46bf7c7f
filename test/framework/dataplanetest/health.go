package dataplanetest

import (
	"errors"
	"net/http"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

var (
	quickTCP  = lb.Check{Kind: lb.CheckTCP, Port: echoPort, Interval: 100 * time.Millisecond, Timeout: 300 * time.Millisecond, Rise: 1, Fall: 2}
	quickHTTP = lb.Check{
		Kind: lb.CheckHTTP, Port: healthPort, Path: "/healthz", Interval: 100 * time.Millisecond, Timeout: 300 * time.Millisecond, Rise: 1, Fall: 2,
	}
)

// checkedService returns a service with three targets and health check c.
func checkedService(c lb.Check) service {
	s := web(m(1), m(2), m(3))
	s.pool.Check = c
	return s
}

// flappingServices returns a TCP and a UDP service that share health-checked targets.
func flappingServices() []service {
	out := []service{web(m(1), m(2)), dns(m(1), m(2))}
	for i := range out {
		out[i].pool.Check, out[i].group = quickTCP, "nodes"
	}
	return out
}

// disconnectTarget serves s, and makes its target 1 first Unhealthy and then disconnected. It checks that only
// the second step ends a connection, and only that of s. It returns an idle connection that must end too.
func disconnectTarget(w *testEnv, p *proxy, s service) (idle *conn) {
	s.pool.Check, s.group = quickTCP, "servers"
	sibling := s
	sibling.name, sibling.addr = "sibling", vip(2, int(s.addr.Port()))
	apply := func(status lb.HealthStatus, disconnected bool) {
		config := buildConfig(s, sibling)
		config.Health = lb.Health{quickTCP: {m(1).Address: status, m(2).Address: lb.Healthy}}
		if disconnected {
			s.setDefaults()
			config.Disconnected = map[lb.PoolTarget]bool{{Tenant: shop, Pool: s.pool.ID, Address: m(1).Address}: true}
		}
		p.applyConfig(config)
	}

	apply(lb.Healthy, false)
	busy, idle := w.dialTarget(s.addr, 1), w.dialTarget(s.addr, 1)
	ofHealthyTarget, ofSibling := w.dialTarget(s.addr, 2), w.dialTarget(sibling.addr, 1)

	apply(lb.Unhealthy, false)
	time.Sleep(time.Second)
	w.expectAlive("connection to an unhealthy target", busy, idle)

	apply(lb.Unhealthy, true)
	w.waitClosed("the connection to the disconnected target ends", busy)
	w.expectAlive("connection to a healthy target", ofHealthyTarget)
	w.expectAlive("connection of another load balancer to the same target", ofSibling)

	apply(lb.Healthy, false)
	w.expectAlive("connection to the recovered target", w.dialTarget(s.addr, 1))
	return idle
}

// healthScenarios returns the conformance tests for how a data plane avoids targets that crash, hang or become
// unreachable, and uses them again once they recover.
func healthScenarios() []scenario {
	return []scenario{
		{
			name: "DeadTarget", description: "A failed target gets no new connections until it recovers", targets: 3,
			requires: func() []service { return []service{checkedService(quickTCP)} },
			run: func(w *testEnv, p *proxy) {
				p.apply(checkedService(quickTCP))
				w.waitForTargets(vip(1, 80), 1, 2, 3)
				other := w.dialTarget(vip(1, 80), 2)
				for range 2 {
					w.targets[1].stop()
					w.waitForTargets(vip(1, 80), 2, 3)
					w.targets[1].run()
					w.waitForTargets(vip(1, 80), 1, 2, 3)
				}
				w.expectAlive("connection to another target", other)
			},
		},
		{
			name: "ConnectRetry", description: "A failed connection attempt is retried on another target before health checks detect the failure", targets: 3,
			requires: func() []service { return []service{web(m(1), m(2), m(3))} },
			run: func(w *testEnv, p *proxy) {
				p.apply(web(m(1), m(2), m(3)))
				w.targets[1].stop()
				w.expectTargets(vip(1, 80), 2, 3)
			},
			fallback: func(w *testEnv, p *proxy) {
				p.apply(checkedService(quickTCP))
				w.targets[1].stop()
				w.waitForTargets(vip(1, 80), 2, 3)
			},
		},
		{
			name: "HangingTarget", description: "HTTP health checks exclude a target that accepts connections but does not respond", targets: 3,
			requires: func() []service { return []service{checkedService(quickHTTP)} },
			run: func(w *testEnv, p *proxy) {
				p.apply(checkedService(quickHTTP))
				w.waitForTargets(vip(1, 80), 1, 2, 3)
				w.targets[1].hang()
				w.waitUntil("m1 is unhealthy", func() bool { return p.healthStatus(quickHTTP, m(1)) == lb.Unhealthy })
				w.waitForTargets(vip(1, 80), 2, 3)
				w.targets[1].resume()
				w.waitForTargets(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "UnreachableTarget", description: "An unreachable target is excluded until it is reachable again", targets: 3,
			requires: func() []service { return []service{checkedService(quickTCP)} },
			run: func(w *testEnv, p *proxy) {
				p.apply(checkedService(quickTCP))
				w.waitForTargets(vip(1, 80), 1, 2, 3)
				w.targets[1].disconnect()
				w.waitUntil("m1 is unhealthy", func() bool { return p.healthStatus(quickTCP, m(1)) == lb.Unhealthy })
				w.waitForTargets(vip(1, 80), 2, 3)
				w.targets[1].reconnect()
				w.waitForTargets(vip(1, 80), 1, 2, 3)
			},
		},
		{
			name: "DisconnectedTarget", description: "The connections to a failed API server are reset, including idle ones", targets: 2,
			requires: func() []service { return []service{checkedService(quickTCP)} },
			run: func(w *testEnv, p *proxy) {
				inUserSpace := web(m(1), m(2))
				inUserSpace.addr = vip(1, 81)
				inUserSpace.front = lb.Frontend{NeedsSockets: true, AssignAddress: true}
				for _, s := range []service{web(m(1), m(2)), inUserSpace} {
					idle := disconnectTarget(w, p, s)
					idle.SetDeadline(time.Now().Add(waitTimeout))
					if _, err := idle.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
						w.Errorf("reading from the idle connection to %s: %v, want a reset", s.addr, err)
					}
				}
			},
		},
		{
			name: "FlappingTarget", description: "A brief health check failure does not affect later connections or datagrams", targets: 2,
			requires: func() []service { return flappingServices() },
			run: func(w *testEnv, p *proxy) {
				clients := 10000
				for range 30 {
					for _, v := range []lb.HealthStatus{lb.Unhealthy, lb.Healthy} {
						next := buildConfig(flappingServices()...)
						next.Health = lb.Health{quickTCP: {m(1).Address: v, m(2).Address: lb.Healthy}}
						p.applyConfig(next)
					}
					var conns []*conn
					for range 40 {
						clients++
						conns = append(conns, w.dial(vip(1, 80)))
						if _, err := w.queryOnce(sourceAddr(clientAddress, clients), vip(1, 53), []string{"m1", "m2"}); err != nil {
							w.Fatalf("UDP query: %v", err)
						}
					}
					w.expectAlive("new connection", conns...)
				}
			},
		},
		{
			name: "AllFail", description: "If all targets are unhealthy, failOpen selects between using them all and resetting clients", targets: 3,
			requires: func() []service { return []service{checkedService(quickHTTP)} },
			run: func(w *testEnv, p *proxy) {
				for n := 1; n <= 3; n++ {
					w.targets[n].status.Store(http.StatusServiceUnavailable)
				}
				s := checkedService(quickHTTP)
				p.apply(s)
				w.waitUntil("all targets are unhealthy", func() bool {
					for n := 1; n <= 3; n++ {
						if p.healthStatus(quickHTTP, m(n)) != lb.Unhealthy {
							return false
						}
					}
					return true
				})
				w.waitUntil("new connections fail", func() bool {
					c, err := w.connect(noSource, vip(1, 80), waitTimeout)
					if err == nil {
						c.abort()
					}
					return err != nil
				})
				w.expectRejected(noSource, vip(1, 80))
				s.pool.FailOpen = true
				p.apply(s)
				w.expectTargets(vip(1, 80), 1, 2, 3)
				w.targets[2].status.Store(http.StatusOK)
				w.waitForTargets(vip(1, 80), 2)
			},
		},
	}
}
