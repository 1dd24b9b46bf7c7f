//go:build e2e

package nftables_test

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/telemetry"
	"fairlead.dev/fairlead/test/framework/netns"
)

func (w *testEnv) counted() (total telemetry.Counters) {
	w.t.Helper()
	samples, err := w.dp.ReadCounters(w.ctx)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, s := range samples {
		total = total.Add(s.Counters)
	}
	return total
}

func TestPacketsOfLocalClientsAndTargetsCountOnce(t *testing.T) {
	w := newTestEnv(t)
	w.serveUDP(8080, 11)
	w.serveOnHost("6443")
	host := newTarget(1, false, func(m *lb.Target) { m.Address = netip.MustParseAddr("10.1.0.1") })
	w.apply(newConfigBuilder().
		group("acme", "remote", newTarget(11, false)).pool("acme", "remote", "remote", 8080).
		group("acme", "local", host).pool("acme", "local", "local", 6443).
		frontend("acme", "web", lb.UDP, "10.1.0.1:80", "remote").
		frontend("acme", "web", lb.UDP, "10.1.0.1:81", "local").build())

	for name, client := range map[string]*netns.Namespace{"remote": w.client, "local": w.host} {
		for _, to := range []string{"10.1.0.1:80", "10.1.0.1:81"} {
			before := w.counted()
			c, err := client.Dial(w.ctx, net.Dialer{}, "udp", to)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			c.SetDeadline(time.Now().Add(time.Minute))
			for range 2 { // queryUDP would repeat a slow query.
				c.Write([]byte("?"))
				if _, err := c.Read(make([]byte, 100)); err != nil {
					t.Fatal(err)
				}
			}

			w.eventually("two queries of a "+name+" client to "+to+" are counted", func() bool {
				got := w.counted().Since(before)
				return got.Connections == 1 && got.ReceivedPackets == 2 && got.SentPackets == 2
			})
		}
	}
}

func TestDeletedCounterIsRepaired(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 11)
	w.apply(simple(newTarget(11, false)))
	w.run(w.host, "nft", "flush", "set", "inet", "fairlead", "sent4")
	w.mustDial("", vip)
	if got := w.counted(); got != (telemetry.Counters{}) {
		t.Errorf("got the incomplete counters %+v", got)
	}

	if err := w.dp.Compare(); err != nil {
		t.Fatal(err)
	}
	w.mustDial("", vip)
	if got := w.counted(); got.Connections != 1 || got.SentBytes == 0 {
		t.Errorf("counters after the repair = %+v, want one connection with replies", got)
	}
}

func TestCountersAreCompleteDuringChanges(t *testing.T) {
	const ports = 600 // The kernel needs several messages to list them.
	address := func(i int) string { return fmt.Sprintf("198.18.0.1:%d", 1000+i) }
	withPorts := func(n int) *lb.Config {
		b := newConfigBuilder().group("acme", "nodes").pool("acme", "web", "nodes", 8080)
		for i := range n {
			b.frontend("acme", "web", lb.UDP, address(i), "web")
		}
		return b.build()
	}
	w := newTestEnv(t)
	w.apply(withPorts(ports))
	for i := range ports {
		w.dialUDP(address(i)).Write([]byte("?"))
	}
	w.eventually("all flows are counted", func() bool { return w.counted().Rejections == ports })

	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	reading.Go(func() {
		for ctx.Err() == nil {
			if samples, err := w.dp.ReadCounters(w.ctx); len(samples) != ports {
				t.Errorf("got %d samples and error %v, want %d samples", len(samples), err, ports)
				return
			}
		}
	})
	for range 10 {
		w.apply(withPorts(2 * ports))
		w.apply(withPorts(ports))
	}
}
