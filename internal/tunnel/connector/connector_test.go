package connector

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/tunnel"
	"fairlead.dev/fairlead/internal/tunnel/ping"
	"fairlead.dev/fairlead/internal/tunnel/userspace"
)

func publish(table *targets, address string) {
	table.setBlock(netip.MustParsePrefix("240.1.0.0/16"), 0)
	table.set(tunnel.Targets{2: {Address: netip.MustParseAddr(address), TCP: []uint16{80}, UDP: []uint16{53}}})
}

func TestOnlyPublishedTargetsAreFound(t *testing.T) {
	table := newTargets()
	publish(table, "10.0.0.1")
	for alias, want := range map[string]bool{
		"240.1.0.2:80": true, "240.1.128.2:80": true,
		"240.1.0.2:53": false, "240.1.0.3:80": false, "240.2.0.2:80": false, "10.0.0.1:80": false,
	} {
		if _, got := table.find(lb.TCP, netip.MustParseAddrPort(alias)); got != want {
			t.Errorf("find(%s) = %t", alias, got)
		}
	}
	for _, address := range []string{"127.0.0.1", "::", "169.254.169.254", "::ffff:168.63.129.16", "fd00:ec2::254", "224.0.0.1"} {
		publish(table, address)
		if _, found := table.find(lb.TCP, netip.MustParseAddrPort("240.1.0.2:80")); found {
			t.Errorf("%s would be dialed", address)
		}
	}
}

func TestLateTargetIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table := newTargets()
		time.AfterFunc(publishTimeout*3/2, func() { publish(table, "10.0.0.1") })
		for _, want := range []bool{false, true} {
			if _, got := table.await(t.Context(), lb.TCP, netip.MustParseAddrPort("240.1.0.2:80")); got != want {
				t.Errorf("await = %t", got)
			}
		}
	})
}

func TestFullGateAnswersOnlyForListeningTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{slots: make(chan struct{}, 1)}
		first, second := g.enter(), g.enter()
		g.accepted.Add(1)
		if third := g.enter(); first != dialFirst || second != ignore || third != answerFirst {
			t.Errorf("orders: %d, %d, %d", first, second, third)
		}
	})
}

func TestStalledServiceLeavesBuffersToOthers(t *testing.T) {
	b := &budget{capacity: sendBudget}
	for range defaultMaxConnections {
		(&loan{budget: b, holder: holder{namespace: "shop", set: "stalled"}}).grow(maxBuffer)
	}

	for _, neighbor := range []holder{{namespace: "shop", set: "web"}, {namespace: "blog", set: "web"}} {
		l := &loan{budget: b, holder: neighbor}
		l.grow(maxBuffer)
		if l.amount < 1<<20 {
			t.Errorf("%v can borrow only %d bytes", neighbor, l.amount)
		}
		l.repay()
	}
	if held := b.tracker.Held(); held > sendBudget || held < sendBudget/2 {
		t.Errorf("the stalled Service has %d bytes", held)
	}
}

func FuzzLinkSurvivesAnyTCPHeader(f *testing.F) {
	f.Add([]byte{12: 0xf0, 13: 2, 20: 9, 21: 0, 22: 2, 23: 4})
	f.Fuzz(func(_ *testing.T, segment []byte) { clampMSS(segment, 20) })
}

func TestLimitsFollowMemory(t *testing.T) {
	for memory, want := range map[int64]int{256 << 20: 6_000, 512 << 20: 12_000, 768 << 20: 18_000} {
		if got := scaleLimit(defaultMaxConnections, memory); got != want {
			t.Errorf("%d bytes allow %d connections, want %d", memory, got, want)
		}
	}
}

func podAt(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 244, 0, byte(i)}), 8080)
}

func TestConnectorIsCutOffWhileHalfOfItsTargetsAreSilent(t *testing.T) {
	for name, c := range map[string]struct {
		answering, silent int
		after             time.Duration
		want              bool
	}{
		"idle":                     {0, 0, time.Hour, false},
		"one lost SYN":             {0, 1, time.Second, false},
		"no answer":                {0, 1, silentAfter, true},
		"no further attempts":      {0, 1, time.Minute, false},
		"one dead Pod among three": {2, 1, silentAfter, false},
		"one local and one remote": {1, 1, silentAfter, true},
		"one local among many":     {1, 99, silentAfter, true},
	} {
		var s silence
		start := time.Now()
		for i := range c.silent {
			s.attempted(podAt(i), start)
		}
		for i := range c.answering {
			for range 1000 { // The number of connections does not matter.
				s.attempted(podAt(200+i), start)
				s.answered(podAt(200 + i).Addr())
			}
		}

		if got := s.cutOffFrom(start.Add(c.after)) != nil; got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

func TestDeletedPodsDoNotCountAsSilent(t *testing.T) {
	var s silence
	start := time.Now()
	s.attempted(podAt(1), start)
	s.retain(map[netip.Addr]bool{podAt(2).Addr(): true})
	if silent := s.cutOffFrom(start.Add(silentAfter)); silent != nil {
		t.Errorf("got the silent targets %v", silent)
	}
}

func TestTunnelThroughEntryRetriesHostWithBackoff(t *testing.T) {
	host, entry := netip.MustParseAddrPort("192.0.2.11:7981"), netip.MustParseAddrPort("192.0.2.200:7982")
	for endpoint, want := range map[netip.AddrPort]int{host: 0, entry: 8} {
		p := &proxy{Proxy: tunnel.Proxy{HostEndpoint: host.String()}}
		p.recordEndpoint(endpoint)

		attempts := 0
		start := time.Now()
		for elapsed := time.Duration(0); elapsed < 10*time.Minute; elapsed += time.Second {
			p.resolved = nil
			p.retryHost(start.Add(elapsed))
			if p.resolved != nil && p.resolved.AddrPort() == host {
				attempts++
			}
		}
		if attempts != want {
			t.Errorf("a tunnel through %s tried the host %d times in ten minutes, want %d", endpoint, attempts, want)
		}
	}
}

func TestTunnelReturnsToEntryIfHostCannotAnswer(t *testing.T) {
	host, entry := netip.MustParseAddrPort("192.0.2.11:7981"), netip.MustParseAddrPort("192.0.2.200:7982")
	start := time.Now()
	p := &proxy{
		Proxy:         tunnel.Proxy{HostEndpoint: host.String(), Keys: []tunnel.Key{{}}},
		request:       ping.Request{Interval: 500 * time.Millisecond},
		connected:     true,
		hostHasWorked: true,
		lookedUp:      start,
		resolved:      net.UDPAddrFromAddrPort(entry),
	}
	c := &Connector{proxies: []*proxy{p}}

	const step = 250 * time.Millisecond
	var downtime time.Duration
	for now := start; now.Sub(start) < 2*time.Minute; now = now.Add(step) {
		// The proxy sends its pings to where the last packet came from, but only those through the entry arrive.
		endpoint := p.resolved.AddrPort()
		if endpoint == entry {
			p.pinged = now
		} else {
			downtime += step
		}

		c.plan(t.Context(), map[tunnel.Key]userspace.PeerState{p.active: {Endpoint: endpoint}}, now)
		if downtime > 2*time.Second {
			t.Fatalf("after %v, attempts on the host have interrupted the tunnel for %v", now.Sub(start), downtime)
		}
	}
	if downtime == 0 {
		t.Error("the tunnel has not tried the host")
	}
}

func TestCutOffConnectorTriesNewTargets(t *testing.T) {
	table := newTargets()
	published := tunnel.Targets{}
	for i, address := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3", "169.254.169.254"} {
		published[i] = tunnel.Target{Address: netip.MustParseAddr(address), TCP: []uint16{80}}
	}
	table.set(published)

	var s silence
	dead, now := netip.MustParseAddrPort("10.0.0.1:80"), time.Now()
	s.attempted(dead, now)
	now = now.Add(retestInterval)
	if s.cutOffFrom(now) == nil {
		t.Fatal("the connector is not cut off, although the only target that it has tried is silent")
	}

	targets := s.sample(table.sample(retestCount), now)
	for _, target := range targets {
		s.attempted(target, now)
		if target != dead {
			s.answered(target.Addr())
		}
	}
	if silent := s.cutOffFrom(now); silent != nil || len(targets) != 3 {
		t.Errorf("after tests of %v, the connector is cut off from %v", targets, silent)
	}
}
