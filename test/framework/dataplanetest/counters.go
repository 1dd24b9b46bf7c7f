package dataplanetest

import (
	"io"
	"net/netip"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
)

func counterScenarios() []scenario {
	return []scenario{{
		name:        "Counters",
		description: "Connections, rejections and bytes are counted for each load balancer, across changes and restarts",
		targets:     2,
		requires:    func() []service { return countedServices(lb.ForwardNAT) },
		run:         func(w *testEnv, p *proxy) { testCounters(w, p, lb.ForwardNAT) },
	}}
}

// countedServices returns the load balancers "web" and "dns" in both IP families, "empty" without targets,
// and "private", which allows no client.
func countedServices(forwarding lb.Forwarding) []service {
	empty := service{name: "empty", addr: vip(2, 80), port: echoPort}
	private := service{name: "private", addr: vip(2, 53), protocol: lb.UDP, port: echoPort, targets: []lb.Target{m(1)}}
	private.front.Sources = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}

	services := append(directServices(1), empty, private)
	for i := range services {
		services[i].front.Forwarding = forwarding
	}
	return services
}

// lastValues keeps the last value of every Series, also of those that have ended.
type lastValues map[telemetry.Series]telemetry.Counters

// read records the proxy's counters, and returns the total of one of the default tenant's load balancers.
func (l lastValues) read(p *proxy, name string) (total telemetry.Counters) {
	p.w.Helper()
	for _, s := range p.counters() {
		if before := l[s.Series]; before.Add(s.Counters.Since(before)) != s.Counters {
			p.w.Errorf("%v decreased from %+v to %+v", s.Series, before, s.Counters)
		}
		l[s.Series] = s.Counters
	}

	for series, counters := range l {
		if series.Object == (lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: string(shop), Name: name}) {
			total = total.Add(counters)
		}
	}
	return total
}

// expect waits until the total of a load balancer satisfies ok.
func (l lastValues) expect(p *proxy, name, want string, ok func(telemetry.Counters) bool) {
	p.w.Helper()
	if !wait(waitTimeout, func() bool { return ok(l.read(p, name)) }) {
		p.w.Fatalf("counters of %s = %+v, want %s", name, l.read(p, name), want)
	}
}

func testDirectCounters(w *testEnv, p *proxy) { testCounters(w, p, lb.ForwardDirect) }

// testCounters checks the traffic counters that a data plane keeps for each load balancer. They must survive a
// change of targets, and a restart if the kernel forwards, but must not pass to another tenant that takes over
// the port. With direct forwarding, replies bypass the proxy, so they are not counted.
func testCounters(w *testEnv, p *proxy, forwarding lb.Forwarding) {
	const size = 4 << 20 // Large enough for splicing.
	services, seen := countedServices(forwarding), lastValues{}
	seesReplies := forwarding != lb.ForwardDirect
	p.apply(services...)

	var conns []*conn
	for _, client := range directClients() {
		c := w.dialFrom(client.source, client.web)
		_, err := io.WriteString(c, strings.Repeat("x", size)+"\n")
		w.must(err)
		_, err = c.in.ReadString('\n')
		w.must(err)
		conns = append(conns, c)

		flow := w.dialUDP(client.source, client.dns)
		for range 3 {
			_, _, err := flow.query(waitTimeout)
			w.must(err)
		}
	}
	// The upper bound allows for headers and retransmissions, but not for counting a connection twice.
	isPayload := func(bytes uint64) bool { return bytes >= 2*size && bytes < 3*size }
	seen.expect(p, "web", "the bytes of two open connections", func(c telemetry.Counters) bool {
		return c.Connections >= 2 && c.Rejections == 0 && isPayload(c.ReceivedBytes) && isPayload(c.SentBytes) == seesReplies
	})
	hasTwoFlows := func(c telemetry.Counters) bool {
		return c.Connections == 2 && c.ReceivedPackets == 6 && (c.SentPackets == 6) == seesReplies
	}
	seen.expect(p, "dns", "two flows of three queries", hasTwoFlows)

	w.expectRejected(noSource, vip(2, 80))
	_, err := io.WriteString(w.dialUDP(noSource, vip(2, 53)), "ping")
	w.must(err)
	hasOneRejection := func(c telemetry.Counters) bool { return c.Connections == 1 && c.Rejections == 1 }
	seen.expect(p, "empty", "one rejection", hasOneRejection)
	seen.expect(p, "private", "one rejection", hasOneRejection)

	// Neither new targets nor Close may end a Series.
	for _, c := range conns {
		c.abort()
	}
	services[1].group, services[1].targets = "other", []lb.Target{m(2)}
	p.apply(services...)
	p.close(0)
	lastValues{}.expect(p, "dns", "the same flows after a change and Close", hasTwoFlows)

	p = p.crash(services...)
	if p.capabilities().ForwardsInKernel {
		lastValues{}.expect(p, "dns", "the same flows after a restart", hasTwoFlows)
	}
	w.expectRejected(noSource, vip(2, 80))
	seen.expect(p, "empty", "one rejection by each process", func(c telemetry.Counters) bool { return c.Rejections == 2 })

	// The next owner of a port must not inherit its counters.
	successor := services[4]
	successor.tenant = "neighbor"
	p.apply(successor)
	for _, s := range p.counters() {
		if s.Object.Name == successor.name {
			w.Errorf("counters remain after the port changed its owner: %+v", s)
		}
	}
	if seesReplies && len(p.counters()) > 0 { // Direct forwarding keeps removed frontends while they drain.
		w.Errorf("removed frontends have counters: %+v", p.counters())
	}
}
