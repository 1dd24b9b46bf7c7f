//go:build e2e

package nftables_test

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
)

func TestPathFaultAppearsAndClears(t *testing.T) {
	for name, c := range map[string]struct {
		fault      dataplane.PathFault
		cause, fix func(*testEnv)
	}{
		"forward policy drop": {
			dataplane.ForwardDropped,
			func(w *testEnv) {
				w.load("add table inet firewall\nadd chain inet firewall forward { type filter hook forward priority 0; policy drop; }\n")
			},
			func(w *testEnv) {
				w.load("insert rule inet firewall forward ct mark and 0xff000000 == 0x1b000000 accept\n")
			},
		},
		"replies take another route": {
			dataplane.NoReplies,
			func(w *testEnv) { w.targets.Route("10.1.0.0/24", "10.2.0.99") },
			func(w *testEnv) { w.targets.Route("10.1.0.0/25", "10.2.0.1") },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.serve(8080, 11)
			p := simple(newTarget(11, false))
			p.Tenants["acme"].Pools["web"].PreserveSourceIP = c.fault == dataplane.NoReplies
			w.apply(p)
			expect := func(want map[dataplane.PoolRef]dataplane.PathFault) {
				t.Helper()
				if got, err := w.dp.PathFaults(); err != nil || !maps.Equal(got, want) {
					t.Fatalf("PathFaults() = %v, %v, want %v", got, err, want)
				}
			}
			w.mustDial("", vip)
			expect(nil)

			c.cause(w)
			time.Sleep(5 * time.Second) // A fault is reported only 5 seconds after the last successful connection.
			if _, err := w.dial(w.client, "", vip); err == nil {
				t.Fatal("the connection succeeded")
			}
			expect(map[dataplane.PoolRef]dataplane.PathFault{{Tenant: "acme", Pool: "web"}: c.fault})
			w.run(w.host, "sh", "-c", "nft list table inet fairlead | unshare --net nft -f -")

			c.fix(w)
			w.mustDial("", vip)
			expect(nil)
		})
	}
}

func TestWorkingTargetDoesNotHideMissingReturnPath(t *testing.T) {
	for name, c := range map[string]struct {
		ipv6     bool
		frontend string
	}{
		"IPv4": {frontend: vip},
		"IPv6": {ipv6: true, frontend: "[2001:db8::1]:80"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.serve(8080, 11, 12)
			working, silent := newTarget(11, c.ipv6), newTarget(12, c.ipv6)
			apply := func(targets ...lb.Target) {
				w.apply(newConfigBuilder().group("acme", "nodes", targets...).
					pool("acme", "web", "nodes", 8080, func(p *lb.Pool) { p.PreserveSourceIP = true }).
					frontend("acme", "web", lb.TCP, c.frontend, "web").build())
			}
			expect := func(want ...netip.Addr) {
				t.Helper()
				faults, err := w.dp.TargetFaults()
				var got []netip.Addr
				for _, f := range faults[dataplane.PoolRef{Tenant: "acme", Pool: "web"}] {
					got = append(got, f.Address)
				}
				if err != nil || !slices.Equal(got, want) {
					t.Fatalf("TargetFaults() = %v, %v, want %v", faults, err, want)
				}
				if faults, err := w.dp.PathFaults(); err != nil || len(faults) > 0 {
					t.Fatalf("PathFaults() = %v, %v, want none", faults, err)
				}
			}

			match := "ip"
			if c.ipv6 {
				match = "ip6"
			}
			w.load(fmt.Sprintf("add table inet filter\n"+
				"add chain inet filter replies { type filter hook prerouting priority -300; }\n"+
				"add rule inet filter replies %s saddr %s meta l4proto tcp drop\n", match, silent.Address))
			apply(working)
			w.mustDial("", c.frontend)
			apply(silent)
			if _, err := w.dial(w.client, "", c.frontend); err == nil {
				t.Fatal("the connection succeeded")
			}
			apply(working, silent)
			expect(silent.Address)
			w.run(w.host, "sh", "-c", "nft list table inet fairlead | unshare --net nft -f -")

			// A target that was out of service starts without a fault.
			apply(working)
			expect()
			apply(working, silent)
			expect()
		})
	}
}
