package health

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

type probesByTenant = map[lb.TenantID]map[lb.Probe]struct{}

// flood returns a tenant with a probe for each of many addresses and ports.
func flood(tenant, addresses, ports int) (lb.TenantID, map[lb.Probe]struct{}) {
	out := map[lb.Probe]struct{}{}
	for i := range addresses {
		for port := range ports {
			p := lb.Probe{Check: check, Address: netip.AddrFrom4([4]byte{10, byte(tenant), byte(i / 256), byte(i)})}
			p.Check.Port = uint16(port + 1)
			out[p] = struct{}{}
		}
	}
	return lb.TenantID(fmt.Sprint("flood", tenant)), out
}

func inFlood(a netip.Addr) bool { return a.As4()[0] == 10 }

// expectTimelyDetection takes a healthy target down and up again, and checks that both changes are
// detected without queueing delay.
func expectTimelyDetection(t *testing.T, c *Checker, w *fakeNetwork, p lb.Probe) {
	t.Helper()
	expectStatus(t, c, p, lb.Healthy)
	w.set(p.Address, true)
	advance(time.Duration(p.Check.Fall) * p.Check.Interval * 11 / 10)
	expectStatus(t, c, p, lb.Unhealthy)
	w.set(p.Address, false)
	advance(time.Duration(p.Check.Rise) * p.Check.Interval * 11 / 10)
	expectStatus(t, c, p, lb.Healthy)
}

// Some tenants have so many unresponsive targets that checking them all takes more than ten
// intervals. Another tenant's checks must still run on time.
func TestTimeoutsDoNotDelayOtherTenants(t *testing.T) {
	for _, c := range []struct{ floods, addresses, ports int }{
		{1, 40, 25},
		{1, 1, 1000}, // one address
		{1, 1000, 1},
		{6, 20, 25},
		{14, 20, 5},
	} {
		t.Run(fmt.Sprintf("%d tenants, %d addresses, %d ports", c.floods, c.addresses, c.ports), func(t *testing.T) {
			withChecker(t, Options{Concurrency: 32}, func(t *testing.T, k *Checker, w *fakeNetwork) {
				w.unresponsive = inFlood
				all := probesByTenant{}
				for i := range c.floods {
					id, probes := flood(i, c.addresses, c.ports)
					all[id] = probes
				}
				k.SetProbes(all)
				advance(10 * time.Second)
				next := singleTenant(p1, p2)
				for id, probes := range all {
					next[id] = probes
				}
				k.SetProbes(next) // Add probes while the other tenants have a backlog.
				synctest.Wait()
				expectTimelyDetection(t, k, w, p1)
				expectTimelyDetection(t, k, w, p2)
				if most := w.maxInFlight(); most > 32 {
					t.Errorf("got %d concurrent checks, want at most 32", most)
				}
				id := lb.TenantID("flood0")
				if n := testutil.ToFloat64(k.metrics.delayed.WithLabelValues(string(id))); n == 0 {
					t.Errorf("tenant %s has no delayed checks; the test load is too low", id)
				}
				if n := testutil.ToFloat64(k.metrics.waiting.WithLabelValues(string(id))); n == 0 {
					t.Errorf("tenant %s has no queued checks; the test load is too low", id)
				}
				if n := testutil.ToFloat64(k.metrics.delayed.WithLabelValues("shop")); n != 0 {
					t.Errorf("got %v delayed checks for the healthy tenant, want 0", n)
				}
			})
		})
	}
}

// A few unresponsive addresses must not starve the other addresses of the same tenant.
func TestTimeoutsDoNotDelayOtherAddresses(t *testing.T) {
	for _, addresses := range []int{1, 5} {
		t.Run(fmt.Sprint(addresses), func(t *testing.T) {
			withChecker(t, Options{Concurrency: 32}, func(t *testing.T, k *Checker, w *fakeNetwork) {
				w.unresponsive = inFlood
				_, probes := flood(0, addresses, 500)
				probes[p1] = struct{}{}
				k.SetProbes(probesByTenant{"shop": probes})
				advance(10 * time.Second)
				expectTimelyDetection(t, k, w, p1)
			})
		})
	}
}

func TestConcurrencyIsBounded(t *testing.T) {
	for name, c := range map[string]struct{ tenants, addresses, ports, wantMin, wantMax int }{
		"one address":  {1, 1, 100, 4, 4}, // Each check counts three times (address, tenant, total), so four reach the limit of 10.
		"one tenant":   {1, 100, 1, 5, 5},
		"two tenants":  {2, 50, 1, 7, 8}, // The peak depends on the start order.
		"many tenants": {100, 1, 1, 10, 10},
	} {
		t.Run(name, func(t *testing.T) {
			withChecker(t, Options{Concurrency: 10}, func(t *testing.T, k *Checker, w *fakeNetwork) {
				w.latency = 100 * time.Millisecond
				all := probesByTenant{}
				for i := range c.tenants {
					id, probes := flood(i, c.addresses, c.ports)
					all[id] = probes
				}
				k.SetProbes(all)
				advance(time.Second)
				if most := w.maxInFlight(); most < c.wantMin || most > c.wantMax {
					t.Errorf("got %d concurrent checks, want %d to %d", most, c.wantMin, c.wantMax)
				}
				advance(2 * time.Second)
				for _, probes := range all {
					for p := range probes {
						expectStatus(t, k, p, lb.Healthy)
					}
				}
			})
		})
	}
}

func TestSharedProbeIsChargedToSmallerTenant(t *testing.T) {
	withChecker(t, Options{Concurrency: 32}, func(t *testing.T, k *Checker, w *fakeNetwork) {
		w.unresponsive = func(a netip.Addr) bool { return a == a1 || inFlood(a) }
		id, probes := flood(0, 40, 25)
		probes[p1] = struct{}{}
		for port := range 50 {
			p := p1
			p.Check.Port = uint16(port + 1000)
			probes[p] = struct{}{}
		}
		k.SetProbes(probesByTenant{id: probes})
		advance(10 * time.Second)
		w.mu.Lock()
		w.unresponsive = inFlood
		w.mu.Unlock()
		k.SetProbes(probesByTenant{id: probes, "shop": set(p1)})
		advance(time.Duration(p1.Check.Rise)*p1.Check.Interval*11/10 + p1.Check.Timeout)
		expectTimelyDetection(t, k, w, p1)
		before := w.count(p1)
		k.SetProbes(probesByTenant{id: probes})
		advance(5 * time.Minute)
		if n := w.count(p1) - before; n == 0 {
			t.Error("shared probe stopped running although one tenant still uses it")
		}
	})
}

// A tenant must not exceed its concurrency limit by replacing probes whose checks are still
// running.
func TestProbeChurnDoesNotBypassLimit(t *testing.T) {
	withChecker(t, Options{Concurrency: 32}, func(t *testing.T, k *Checker, w *fakeNetwork) {
		w.unresponsive = inFlood
		for i := range 20 {
			probes := map[lb.Probe]struct{}{}
			for port := range 100 {
				p := lb.Probe{Check: check, Address: netip.MustParseAddr("10.0.0.1")}
				p.Check.Port, p.Check.Timeout = uint16(100*i+port+1), time.Minute
				probes[p] = struct{}{}
			}
			k.SetProbes(probesByTenant{"flood": probes})
			advance(100 * time.Millisecond)
			k.SetProbes(nil)
		}
		if most := w.maxInFlight(); most != 11 {
			t.Errorf("got %d concurrent checks, want 11 (a third of the limit)", most)
		}
	})
}

func TestSchedulingDoesNotAllocate(t *testing.T) {
	k := newChecker(Options{}, nil)
	defer k.Close()
	k.mu.Lock()
	defer k.mu.Unlock()
	s := &state{Probe: p1, index: -1}
	k.limiter.register(s, k.limiter.addressFor("shop", a1))
	heap.Push(&k.due, s)
	if n := testing.AllocsPerRun(1000, func() {
		heap.Pop(&k.due)
		k.limiter.acquire(s, s.next)
		k.limiter.release(s)
		heap.Push(&k.due, s)
	}); n != 0 {
		t.Errorf("got %v allocations per check, want 0", n)
	}
}

// The limiter's counters must stay consistent under random changes, and no state may leak.
func TestLimiterInvariants(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withChecker(t, Options{Concurrency: 8}, func(t *testing.T, k *Checker, w *fakeNetwork) {
				r := rand.New(rand.NewPCG(seed, 1))
				w.unresponsive = func(a netip.Addr) bool { return a.As4()[3]%2 == 0 }
				for range 100 {
					if r.IntN(3) == 0 {
						k.Suspect(netip.AddrFrom4([4]byte{10, 0, 0, byte(r.IntN(6))}))
					} else {
						all := probesByTenant{}
						for i := range r.IntN(5) {
							probes := map[lb.Probe]struct{}{}
							for range r.IntN(40) {
								p := lb.Probe{Check: check, Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(r.IntN(6))})}
								p.Check.Port = uint16(1 + r.IntN(5))
								probes[p] = struct{}{}
							}
							all[lb.TenantID(fmt.Sprint(i))] = probes
						}
						k.SetProbes(all)
					}
					checkInvariants(t, k)
					advance(time.Duration(r.IntN(3000)) * time.Millisecond)
					checkInvariants(t, k)
				}
				k.SetProbes(nil)
				advance(time.Minute)
				checkInvariants(t, k)
				if n := len(k.limiter.tenants) + len(k.byTarget) + len(k.due) + k.limiter.running; n != 0 {
					t.Errorf("got %d leaked entries, want 0", n)
				}
				if n := testutil.CollectAndCount(k.metrics.waiting) + testutil.CollectAndCount(k.metrics.delayed); n != 0 {
					t.Errorf("got %d leaked tenant series, want 0", n)
				}
			})
		})
	}
}

// checkInvariants checks that the limiter's counters match the state of the probes, and that no
// health check is queued when the limit would allow it to run.
func checkInvariants(t *testing.T, k *Checker) {
	t.Helper()
	k.mu.Lock()
	defer k.mu.Unlock()
	probes, waiting := map[*address]int{}, map[*address]int{}
	for _, s := range k.probes {
		probes[s.address]++
		if s.queued {
			waiting[s.address]++
		}
		if s.running == (s.index >= 0) {
			t.Fatalf("got running = %v with heap index %d, want a probe to be either running or in a heap", s.running, s.index)
		}
	}
	running := 0
	for id, tn := range k.limiter.tenants {
		all, queued := 0, 0
		for addr, a := range tn.addresses {
			all += a.running
			if len(a.waiting) > 0 {
				queued++
				if k.limiter.canStart(a) {
					t.Errorf("address %s of tenant %s is queued although a slot is free", addr, id)
				}
			}
			if a.probes != probes[a] || len(a.waiting) != waiting[a] || a.probes+a.running == 0 || (a.index >= 0) != (len(a.waiting) > 0) {
				t.Errorf("address %s of tenant %s: got %+v, want %d probes with %d queued", addr, id, a, probes[a], waiting[a])
			}
		}
		if tn.running != all || len(tn.waiting) != queued || len(tn.addresses) == 0 || (tn.index >= 0) != (queued > 0) {
			t.Errorf("tenant %s: got %+v, want %d running checks and %d queued addresses", id, tn, all, queued)
		}
		running += all
	}
	if running != k.limiter.running || running > k.limiter.limit {
		t.Errorf("tenants have %d running checks and the limiter counts %d, want equal counts within the limit", running, k.limiter.running)
	}
}
