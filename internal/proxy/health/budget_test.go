package health

import (
	"net/netip"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

// A tenant asks for 20,000 checks per second, and may also keep replacing its probes.
func TestCheckRateIsLimitedPerTenant(t *testing.T) {
	for name, churn := range map[string]uint16{"steady": 0, "changing ports": 100} {
		t.Run(name, func(t *testing.T) {
			withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
				id, nodeChecks := flood(0, 20, 1)
				for round := range uint16(20) {
					probes := set()
					for p := range nodeChecks {
						probes[p] = struct{}{}
						for port := range uint16(100) {
							p.Check.Port, p.Check.Interval = 30000+round*churn+port, 100*time.Millisecond
							probes[p] = struct{}{}
						}
					}
					c.SetProbes(probesByTenant{id: probes, "shop": set(p1)})
					advance(250 * time.Millisecond)
				}
				w.mu.Lock()
				total := 0
				for _, n := range w.calls {
					total += n
				}
				w.mu.Unlock()
				if total < 4000 || total > 12000 {
					t.Errorf("got %d checks in 5s, want 4000 to 12000", total)
				}
				expectStatus(t, c, p1, lb.Healthy)
			})
		})
	}
}

func TestRateLimitSparesSharedNodeCheck(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		id, probes := flood(0, 5, 50)
		shared := lb.Probe{Check: check, Address: netip.MustParseAddr("10.0.0.1")}
		other := shared
		shared.Check.Port, other.Check.Port = 1, 2
		c.SetRateLimits(map[lb.TenantID]int{id: 10})
		c.SetProbes(probesByTenant{id: probes})
		advance(time.Minute)
		if slowed := c.Slowed()[id]; len(slowed) != 49 || slowed[shared.Check] {
			t.Errorf("got slowed checks %v, want all but the shared one", slowed)
		}
		if got := testutil.ToFloat64(c.metrics.demand); got != 12.5 {
			t.Errorf("got demand %v, want 12.5", got)
		}
		expectTimelyDetection(t, c, w, shared)

		c.SetRateLimits(nil)
		c.SetProbes(probesByTenant{id: probes})
		advance(2 * check.Interval)
		expectTimelyDetection(t, c, w, other)
		if slowed := c.Slowed(); len(slowed) != 0 {
			t.Errorf("got slowed checks %v, want none", slowed)
		}
	})
}
