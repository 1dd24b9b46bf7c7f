//go:build e2e

package nftables_test

import (
	"strings"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

var httpCheck = lb.Check{Kind: lb.CheckHTTP, Port: 10256, Path: "/healthz", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1}

func udp(h lb.HealthStatuses, targets ...lb.Target) *lb.Config {
	return newConfigBuilder().group("acme", "nodes", targets...).
		pool("acme", "dns", "nodes", 8080, func(p *lb.Pool) { p.Check = httpCheck }).
		frontend("acme", "dns", lb.UDP, vip, "dns").health(httpCheck, h).build()
}

func TestUDPFlowsLeaveUnavailableTarget(t *testing.T) {
	eleven, twelve := newTarget(11, false), newTarget(12, false)
	for name, after := range map[string]*lb.Config{
		"dead":    udp(lb.HealthStatuses{eleven.Address: lb.Unhealthy}, eleven, twelve),
		"removed": udp(nil, twelve),
		"drained": udp(nil, newTarget(11, false, draining(time.Second)), twelve),
	} {
		t.Run(name, func(t *testing.T) {
			w := newTestEnv(t)
			w.serveUDP(8080, 11, 12)
			w.apply(udp(nil, eleven))
			c, other := w.dialUDP(vip), w.dialUDP(vip)
			for _, x := range []string{queryUDP(c), queryUDP(other)} {
				if x != "10.2.0.11" {
					t.Fatalf("got a reply from %q, want 10.2.0.11", x)
				}
			}
			began := time.Now()
			w.apply(after)
			w.eventually("another target replies", func() bool { return queryUDP(c) == "10.2.0.12" })
			if took := time.Since(began); name == "drained" && took < 900*time.Millisecond {
				t.Errorf("flow moved after %v, want it to stay for 1s", took)
			}
		})
	}
}

// Once a target is unhealthy, the client's retransmitted SYN must go to another target.
func TestRetransmittedSYNAvoidsUnhealthyTarget(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 12)
	p := func(h lb.HealthStatuses, targets ...lb.Target) *lb.Config {
		return newConfigBuilder().group("acme", "nodes", targets...).
			pool("acme", "web", "nodes", 8080, func(p *lb.Pool) { p.Check = httpCheck }).
			frontend("acme", "web", lb.TCP, vip, "web").health(httpCheck, h).build()
	}
	dead := newTarget(200, false) // No host has this address.
	w.apply(p(nil, dead))
	done := make(chan error, 1)
	go func() {
		s, err := w.dial(w.client, "", vip)
		if err == nil && s.target != "10.2.0.12" {
			t.Errorf("connected to %s, want 10.2.0.12", s.target)
		}
		done <- err
	}()
	w.eventually("the SYN has a conntrack entry", func() bool {
		return len(w.run(w.host, "conntrack", "-L", "-p", "tcp", "--dport", "80")) > 100
	})
	w.apply(p(lb.HealthStatuses{dead.Address: lb.Unhealthy}, dead, newTarget(12, false)))
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// A SYN that arrives before the proxy has started gets a conntrack entry without NAT. That entry
// would block the client's source port for two minutes.
func TestSYNFromBeforeStartIsTranslated(t *testing.T) {
	w := newTestEnv(t)
	w.serve(8080, 12)
	w.run(w.host, "nft", "table ip other { chain nat { type nat hook prerouting priority 0; tcp dport 1 redirect; }; }")
	w.host.Route("0.0.0.0/0", "10.2.0.200") // No host has this address.
	done := make(chan error, 1)
	go func() {
		_, err := w.dial(w.client, "", vip)
		done <- err
	}()
	w.eventually("the SYN has a conntrack entry", func() bool {
		return strings.Contains(w.run(w.host, "conntrack", "-L", "-p", "tcp", "--dport", "80"), "SYN_SENT")
	})
	w.apply(newConfigBuilder().group("acme", "nodes", newTarget(12, false)).pool("acme", "web", "nodes", 8080).frontend("acme", "web", lb.TCP, vip, "web").build())
	if err := <-done; err != nil {
		t.Error(err)
	}
}
