//go:build e2e

package nftables_test

import (
	"maps"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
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
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newTestEnv(t)
			w.serve(8080, 11)
			p := simple(newTarget(11, false))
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
			time.Sleep(2 * time.Second) // A fault is reported only a second after the last successful connection.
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
