package dataplanetest

import (
	"errors"
	"strings"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// splitScenarios returns the conformance tests for a port that divides its traffic among several pools, by
// weight as for a canary, or by priority as for a standby.
func splitScenarios() []scenario {
	return []scenario{
		{
			name: "Backends", description: "A port's connections and UDP flows are divided among weighted backends, and survive changes of the weights", targets: 3,
			requires: func() []service { return split(stable(1), canary(1)) },
			run:      testBackends,
		},
		{
			name: "Priority", description: "A backend with a lower priority takes over while the others have no healthy target", targets: 2,
			requires: activeAndStandby,
			run: func(w *testEnv, p *proxy) {
				p.apply(activeAndStandby()...)
				w.expectTargets(vip(1, 80), 1)
				flow := w.dialUDP(noSource, dns().addr)
				w.waitForReply(flow)
				w.targets[1].stop()
				w.waitForTargets(vip(1, 80), 2)
				if got, _ := w.waitForReply(flow); got != "m2" {
					w.Errorf("the UDP flow reached %s, want m2", got)
				}
				c := w.dial(vip(1, 80))
				w.targets[1].run()
				w.waitForTargets(vip(1, 80), 1)
				w.expectAlive("connection to the standby", c)
			},
		},
	}
}

// split returns a TCP and a UDP service with the given backends.
func split(backends ...backend) []service {
	out := []service{web(), dns()}
	for i := range out {
		out[i].backends, out[i].pool.DrainTimeout = backends, time.Millisecond
	}
	return out
}

// stable and canary are two ports of the same targets.
func stable(weight int) backend {
	return backend{group: "nodes", port: echoPort, weight: weight, targets: []lb.Target{m(1), m(2)}}
}

func canary(weight int) backend {
	b := stable(weight)
	b.port = canaryPort
	return b
}

func activeAndStandby() []service {
	out := split(backend{"standby", echoPort, 1, 2, []lb.Target{m(2)}}, backend{"active", echoPort, 1, 1, []lb.Target{m(1)}})
	for i := range out {
		out[i].pool.Check = quickTCP
	}
	return out
}

// testBackends checks a port that divides its traffic among weighted pools. A pool with weight 0 keeps its
// open connections, and a removed one loses them at the drain timeout. The share of a pool without targets is
// refused, and not given to the others. Client IP affinity also applies to the choice of the pool.
func testBackends(w *testEnv, p *proxy) {
	p.apply(split(stable(1), canary(1), backend{group: "small", port: echoPort, weight: 2, targets: []lb.Target{m(3)}})...)
	counts := w.distribution(vip(1, 80), 800)
	for name, want := range map[string]int{"m1": 100, "m2": 100, "m1-canary": 100, "m2-canary": 100, "m3": 400} {
		if got := counts[name]; got < want-60 || got > want+60 {
			w.Errorf("%s got %d connections, want about %d: %v", name, got, want, counts)
		}
	}
	kept, removed, flows := w.dialTarget(vip(1, 80), 1), w.dialTarget(vip(1, 80), 3), openFlows(w, dns().addr, 40)

	shifted := split(canary(1), stable(0))
	p.apply(shifted...)
	w.waitClosed("the connection to the removed backend is closed", removed)
	for range 2 {
		for name := range w.distribution(vip(1, 80), 50) {
			if !strings.HasSuffix(name, "-canary") {
				w.Errorf("%s got a connection, want only the canary", name)
			}
		}
		w.expectAlive("connection to the backend with weight 0", kept)
		expectFlowsUnmoved(w, flows, func(before string) bool { return before == "m3" })
		if !p.capabilities().ForwardsInKernel {
			break // A restart would close the connections.
		}
		p = p.restart(shifted...)
	}
	for flow := range flows {
		w.waitUntil("the UDP flow leaves the removed backend", func() bool {
			got, _ := w.waitForReply(flow)
			return got != "m3"
		})
	}

	p.apply(split(stable(1), backend{group: "none", port: echoPort, weight: 1})...)
	counts, err := countResults(200, func(int) (string, error) {
		c, err := w.connect(noSource, vip(1, 80), waitTimeout)
		if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) {
			return "refused", nil
		}
		if err == nil {
			c.abort()
		}
		return "served", err
	})
	if n := counts["refused"]; err != nil || n < 60 || n > 140 {
		w.Errorf("got %v and error %v, want half of the connections refused", counts, err)
	}
	p.apply(split(stable(0))...)
	w.expectRejected(noSource, vip(1, 80))
	w.expectNoReply(w.dialUDP(noSource, dns().addr))

	six := service{name: "six", addr: vip6(1, 80), pool: lb.Pool{Hash: lb.HashClientIP}}
	six.backends = []backend{{"six", echoPort, 1, 0, []lb.Target{m6(1)}}, {"six", canaryPort, 1, 0, []lb.Target{m6(1)}}}
	p.apply(six)
	seen := map[string]bool{}
	for i := range 30 {
		first, second := w.dialFrom(client6(i), six.addr).target, w.dialFrom(client6(i), six.addr).target
		seen[first] = true
		if first != second {
			w.Errorf("client %d reached %s and %s despite client IP affinity", i, first, second)
		}
	}
	if len(seen) != 2 {
		w.Errorf("IPv6 clients reached %v, want both backends", seen)
	}
}
