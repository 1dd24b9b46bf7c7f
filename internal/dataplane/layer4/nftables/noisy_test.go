//go:build long

package nftables_test

import (
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	noisyVIP, noisyVIP6, quietVIP = "198.18.0.1:80", "[2001:db8::1]:80", "198.18.0.2:80"
	noisyClient, quietClient      = "10.1.0.3", "10.1.0.4"
	neighborRequests              = 20
)

func TestNoisyNeighbor(t *testing.T) {
	t.Run("UDPSourcePorts", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		w.sendFlows(noisyVIP, 2*fewSourcePorts, func(int) string { return noisyClient })
		w.expectFlowsRefused(noisyClient, noisyVIP)
		w.expectFlowsServed(quietClient, noisyVIP)
		w.expectOnlyShortageOf("noisy")
	})

	t.Run("UDPSourcePortsOfIPv6Network", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		w.sendFlows(noisyVIP6, 2*fewSourcePorts, func(n int) string { return fmt.Sprintf("fd99::%x", n+1) })
		w.expectFlowsRefused("fd99::ffff", noisyVIP6)
		w.expectFlowsServed("fd99:0:0:1::1", noisyVIP6)
		w.expectOnlyShortageOf("noisy")
	})

	t.Run("UDPSourcePortsOfUnansweredCrowd", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		w.run(w.targets, "nft", "table ip mute { chain output { type filter hook output priority 0; meta l4proto udp drop; }; }")
		w.sendFlows(noisyVIP, 2*fewSourcePorts, crowdAddress)
		w.eventually("unanswered flows give up their ports", func() bool { return w.entries() <= fewSourcePorts*85/100 })
		if entries := w.entries(); entries < fewSourcePorts*8/10 {
			t.Errorf("the crowd has only %d flows", entries)
		}

		w.run(w.targets, "nft", "delete table ip mute")
		w.expectFlowsServed(quietClient, noisyVIP)
		w.expectNoFaults()
	})

	t.Run("UDPSourcePortsOfAnotherTenantsTarget", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		b := newConfigBuilder()
		for tenant, vip := range map[lb.TenantID]string{"acme": noisyVIP, "bank": quietVIP} {
			b.group(tenant, "nodes", newTarget(11, false)).pool(tenant, "dns", "nodes", 8080).frontend(tenant, "noisy", lb.UDP, vip, "dns")
		}
		w.apply(b.build())
		w.expectFlowsServed(quietClient, quietVIP)

		// The target must answer each flow, because the others give up their ports anyway.
		for n := 0; n < fewSourcePorts && w.queryFrom(crowdAddress(n), noisyVIP); n++ {
			time.Sleep(time.Millisecond)
		}
		w.expectFlowsServed(quietClient, quietVIP)
		w.expectOnlyShortageOf("noisy")
	})

	t.Run("TCPSourcePorts", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		before := w.mustDial(quietClient, noisyVIP)
		w.connectUntilRefused(noisyVIP, func(int) string { return noisyClient })
		w.expectConnectionsServed(quietClient, noisyVIP)
		w.expectOnlyShortageOf("noisy")
		if err := before.echo(); err != nil {
			t.Errorf("the connection of a light client broke: %v", err)
		}
	})

	t.Run("TCPSourcePortsOfClosedConnections", func(t *testing.T) {
		w := newNoisyEnv(t, 0)
		for range fewSourcePorts * 9 / 10 {
			s := w.mustDial(noisyClient, noisyVIP)
			s.Conn.(*net.TCPConn).CloseWrite()
			io.Copy(io.Discard, s)
			s.Close()
		}
		w.eventually("closed connections give up their ports", func() bool { return w.entries() <= fewSourcePorts*85/100 })
		w.expectConnectionsServed(quietClient, noisyVIP)
		w.expectConnectionsServed(noisyClient, noisyVIP)
		w.expectNoFaults()
	})

	const quota = 200
	t.Run("TenantConnectionsOfOneClient", func(t *testing.T) {
		w := newNoisyEnv(t, quota)
		w.connectUntilRefused(noisyVIP, func(int) string { return noisyClient })
		held := w.dp.Usage()["acme"].Open
		if held < quota {
			t.Errorf("a lone client got only %d of %d connections", held, quota)
		}

		w.expectConnectionsServed(quietClient, noisyVIP)
		w.expectConnectionsServed(quietClient, quietVIP)
		w.expectOnlyShortageOf("noisy")
	})

	t.Run("TenantConnectionsOfOneService", func(t *testing.T) {
		w := newNoisyEnv(t, quota)
		w.connectUntilRefused(noisyVIP, crowdAddress)
		held, err := w.dp.CountConnections()
		if err != nil {
			t.Fatal(err)
		}

		neighbors := w.expectConnectionsServed(quietClient, quietVIP)
		w.eventually("the noisy Service makes room", func() bool {
			open, err := w.dp.CountConnections()
			return err == nil && open <= held
		})
		w.expectConnectionsOpen(neighbors)
		w.expectOnlyShortageOf("noisy")
	})

	t.Run("TenantConnectionsOfOneClientAtManyServices", func(t *testing.T) {
		w := newNoisyEnv(t, quota)
		var crowd []*session
		for n := range quota / 5 {
			crowd = append(crowd, w.mustDial(crowdAddress(n), quietVIP))
		}
		for n := 0; w.dp.Usage()["acme"].Open < quota; n++ {
			w.dial(w.client, noisyClient, smallVIP(n%smallServices))
			time.Sleep(20 * time.Millisecond)
		}

		w.expectConnectionsServed(quietClient, quietVIP)
		w.connectUntilRefused(smallVIP(0), func(int) string { return noisyClient })
		w.expectConnectionsOpen(crowd)
	})

	for name, forged := range map[string]func(int) string{
		"ForgedDatagramsOfVictim": func(int) string { return quietClient },
		"ForgedDatagramsOfCrowd":  crowdAddress,
	} {
		t.Run(name, func(t *testing.T) {
			w := newNoisyEnv(t, quota)
			victim := w.expectConnectionsServed(quietClient, noisyVIP)
			w.sendFlows(noisyVIP, quota, forged)
			w.expectFlowsRefused(forged(0), noisyVIP)

			w.makeRoomFor(quota / 2)
			w.expectConnectionsOpen(victim)
			w.expectConnectionsServed(quietClient, noisyVIP)
		})
	}

	// WireGuard behaves like this target, which answers only its real peer.
	t.Run("ForgedDatagramsWithoutAnswer", func(t *testing.T) {
		w := newNoisyEnv(t, quota)
		w.expectFlowsServed(quietClient, noisyVIP)
		answered := func() int {
			return strings.Count(w.run(w.host, "conntrack", "-L", "-p", "udp", "-u", "SEEN_REPLY"), "mark=")
		}
		before := answered()
		w.run(w.targets, "nft", "table ip mute { chain output { type filter hook output priority 0; meta l4proto udp drop; }; }")
		w.sendFlows(noisyVIP, quota, func(int) string { return quietClient })
		w.expectFlowsRefused(quietClient, noisyVIP)

		w.makeRoomFor(quota / 2)
		if after := answered(); before == 0 || after != before {
			t.Errorf("%d of the victim's %d flows are left", after, before)
		}
	})
}

// smallServices is the number of further load balancers in newNoisyEnv.
const smallServices = 10

func smallVIP(n int) string { return fmt.Sprintf("198.18.1.%d:80", 1+n) }

// newNoisyEnv has one tenant with the load balancers noisy and quiet, which share their only target.
func newNoisyEnv(t *testing.T, quota int) *testEnv {
	w := newTestEnv(t)
	w.narrowSourcePorts()
	w.serve(8080, 11)
	w.serve(8081, 11)
	w.serveUDP(8080, 11)

	b := newConfigBuilder().
		group("acme", "nodes", newTarget(11, false)).
		group("acme", "nodes6", newTarget(11, true)).
		pool("acme", "noisy", "nodes", 8080).
		pool("acme", "noisy6", "nodes6", 8080).
		pool("acme", "quiet", "nodes", 8081).
		frontend("acme", "noisy", lb.TCP, noisyVIP, "noisy").
		frontend("acme", "noisy", lb.UDP, noisyVIP, "noisy").
		frontend("acme", "noisy", lb.UDP, noisyVIP6, "noisy6").
		frontend("acme", "quiet", lb.TCP, quietVIP, "quiet")
	for n := range smallServices {
		b.frontend("acme", fmt.Sprint("small", n), lb.TCP, smallVIP(n), "quiet")
	}
	b.tenant("acme").Limits.Connections = quota
	w.apply(b.build())
	return w
}

// queryFrom opens a UDP flow, and reports whether it is answered.
func (w *testEnv) queryFrom(from, to string) bool {
	w.t.Helper()
	c := w.dialUDPFrom(from, to)
	defer c.Close()
	return queryUDP(c) != ""
}

func (w *testEnv) expectFlowsRefused(from, to string) {
	w.t.Helper()
	w.eventually("the noisy client is refused", func() bool { return w.dp.Usage()["acme"].Selective > 0 || !w.queryFrom(from, to) })
	if w.queryFrom(from, to) {
		w.t.Errorf("%s got another flow", from)
	}
}

func (w *testEnv) expectFlowsServed(from, to string) {
	w.t.Helper()
	for i := range neighborRequests {
		if !w.queryFrom(from, to) {
			w.t.Fatalf("flow %d of %d from %s got no answer", i+1, neighborRequests, from)
		}
	}
}

// connectUntilRefused holds connections until the limiter has refused one.
func (w *testEnv) connectUntilRefused(to string, from func(n int) string) {
	w.t.Helper()
	for n := range 2 * fewSourcePorts {
		if w.dp.Usage()["acme"].Selective > 0 {
			return
		}
		w.dial(w.client, from(n), to)
		time.Sleep(time.Millisecond)
	}
	w.t.Fatalf("no connection to %s was refused", to)
}

func (w *testEnv) expectConnectionsServed(from, to string) (sessions []*session) {
	w.t.Helper()
	for range neighborRequests {
		sessions = append(sessions, w.mustDial(from, to))
	}
	return sessions
}

func (w *testEnv) expectConnectionsOpen(sessions []*session) {
	w.t.Helper()
	for i, s := range sessions {
		if err := s.echo(); err != nil {
			w.t.Fatalf("connection %d of %d broke: %v", i+1, len(sessions), err)
		}
	}
}

// makeRoomFor connects light clients to a tenant at its limit, and waits until others have paid for them.
func (w *testEnv) makeRoomFor(connections int) {
	w.t.Helper()
	held := w.dp.Usage()["acme"].Open
	for n := range connections {
		w.mustDial(crowdAddress(n), smallVIP(n%smallServices))
	}
	w.eventually("the heaviest user makes room", func() bool { return w.entries() <= held })
}

func (w *testEnv) expectOnlyShortageOf(loadBalancer string) {
	w.t.Helper()
	want := lb.ObjectRef{Kind: lb.KindLoadBalancer, Namespace: "acme", Name: loadBalancer}
	w.eventually("the shortage is reported", func() bool { return w.dp.Shortages()[want] })
	if got := w.dp.Shortages(); len(got) != 1 {
		w.t.Errorf("got shortages of %v", got)
	}
	w.expectNoFaults()
}

// expectNoFaults checks that nothing would move an address.
func (w *testEnv) expectNoFaults() {
	w.t.Helper()
	w.eventually("the data plane reports no fault", func() bool {
		faults, err := w.dp.PathFaults()
		return err == nil && len(faults) == 0
	})
}
