package health

import (
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

var (
	a1    = netip.MustParseAddr("192.0.2.1")
	a2    = netip.MustParseAddr("192.0.2.2")
	check = lb.Check{Kind: lb.CheckTCP, Port: 80, Interval: 2 * time.Second, Timeout: time.Second, Rise: 2, Fall: 2}
	p1    = lb.Probe{Check: check, Address: a1}
	p2    = lb.Probe{Check: check, Address: a2}

	errDown = errors.New("down")
)

// fakeNetwork simulates targets that are down, unresponsive or slow.
type fakeNetwork struct {
	mu            sync.Mutex
	down          map[netip.Addr]bool
	unresponsive  func(netip.Addr) bool
	latency       time.Duration
	calls         map[lb.Probe]int
	inFlight, max int
}

func (w *fakeNetwork) probe(p lb.Probe) error {
	w.mu.Lock()
	w.calls[p]++
	w.inFlight++
	w.max = max(w.max, w.inFlight)
	latency := w.latency
	unresponsive := w.unresponsive != nil && w.unresponsive(p.Address)
	if unresponsive {
		latency = p.Check.Timeout
	}
	w.mu.Unlock()
	if latency > 0 {
		time.Sleep(latency)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight--
	if unresponsive || w.down[p.Address] {
		return errDown
	}
	return nil
}

func (w *fakeNetwork) maxInFlight() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.max
}

func (w *fakeNetwork) set(a netip.Addr, down bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.down[a] = down
}

func (w *fakeNetwork) count(p lb.Probe) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calls[p]
}

// withChecker runs f with a Checker, a fake network and a fake clock.
func withChecker(t *testing.T, o Options, f func(t *testing.T, c *Checker, w *fakeNetwork)) {
	synctest.Test(t, func(t *testing.T) {
		w := &fakeNetwork{down: map[netip.Addr]bool{}, calls: map[lb.Probe]int{}}
		c := newChecker(o, w.probe)
		defer closeAndWait(c)
		f(t, c, w)
	})
}

func (w *fakeNetwork) hang(a netip.Addr, hangs bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unresponsive = func(o netip.Addr) bool { return hangs && o == a }
}

// closeAndWait closes c and lets its running checks time out. Close does not wait for them, and
// synctest fails a test that leaves a goroutine behind.
func closeAndWait(c *Checker) {
	c.Close()
	advance(2 * time.Minute)
}

// advance moves the fake clock forward and waits for the work that became due.
func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func set(probes ...lb.Probe) map[lb.Probe]struct{} {
	out := map[lb.Probe]struct{}{}
	for _, p := range probes {
		out[p] = struct{}{}
	}
	return out
}

func singleTenant(probes ...lb.Probe) map[lb.TenantID]map[lb.Probe]struct{} {
	return map[lb.TenantID]map[lb.Probe]struct{}{"shop": set(probes...)}
}

func expectStatus(t *testing.T, c *Checker, p lb.Probe, v lb.HealthStatus) {
	t.Helper()
	if got := c.Statuses().Status(p.Check, p.Address); got != v {
		t.Errorf("%s is %v, want %v", p.Address, got, v)
	}
}

func TestFirstCheckRunsImmediately(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		w.set(a2, true)
		expectStatus(t, c, p1, lb.Unchecked)
		c.SetProbes(singleTenant(p1, p2))
		synctest.Wait()
		expectStatus(t, c, p1, lb.Healthy)
		expectStatus(t, c, p2, lb.Unchecked)
		advance(maxRecheckInterval)
		expectStatus(t, c, p2, lb.Unhealthy)
	})
}

func TestRiseAndFallThresholds(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		c.SetProbes(singleTenant(p1))
		synctest.Wait()
		w.set(a1, true)
		advance(2200 * time.Millisecond) // one failure
		expectStatus(t, c, p1, lb.Healthy)
		advance(2200 * time.Millisecond)
		expectStatus(t, c, p1, lb.Unhealthy)
		d, _ := c.Detail(p1)
		if d.Err != errDown || d.Since.IsZero() || d.Checked.Before(d.Since) {
			t.Errorf("got detail %+v, want errDown and valid timestamps", d)
		}
		w.set(a1, false)
		advance(2200 * time.Millisecond)
		expectStatus(t, c, p1, lb.Unhealthy)
		advance(2200 * time.Millisecond)
		expectStatus(t, c, p1, lb.Healthy)
		if d, _ := c.Detail(p1); d.Err != nil {
			t.Errorf("got detail %+v, want no error", d)
		}
	})
}

func TestSingleFailureKeepsTargetHealthy(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		c.SetProbes(singleTenant(p1))
		synctest.Wait()
		for range 5 {
			n := w.count(p1)
			w.set(a1, true)
			for w.count(p1) == n {
				advance(10 * time.Millisecond)
			}
			w.set(a1, false)
			advance(2200 * time.Millisecond)
			expectStatus(t, c, p1, lb.Healthy)
		}
	})
}

// The interval between checks is measured from the start of a check, even if that check times out.
func TestTimeoutCountsTowardInterval(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 3 * time.Second} {
		withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
			slow := p1
			slow.Check.Timeout = timeout
			c.SetProbes(singleTenant(slow))
			for n := range 50 {
				advance(10*time.Second + time.Duration(n)*77*time.Millisecond)
				expectStatus(t, c, slow, lb.Healthy)
				w.hang(a1, true)
				advance(11*slow.Check.Interval/10 + max(11*slow.Check.Interval/10, timeout+maxRecheckInterval) + timeout)
				expectStatus(t, c, slow, lb.Unhealthy)
				w.hang(a1, false)
			}
		})
	}
}

func TestSuspectDetectsFailureRegardlessOfInterval(t *testing.T) {
	for _, fall := range []int{1, 2, 5, 10} {
		t.Run(fmt.Sprint(fall), func(t *testing.T) {
			withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
				slow := p1
				slow.Check.Interval, slow.Check.Fall = time.Hour, fall
				c.SetProbes(singleTenant(slow))
				advance(time.Minute)
				w.set(a1, true)
				c.Suspect(a1)
				advance(300 * time.Millisecond)
				expectStatus(t, c, slow, lb.Unhealthy)
			})
		})
	}
}

func TestSuspectRechecksAllProbesOfAddress(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		other := p1
		other.Check.Port = 81
		c.SetProbes(singleTenant(p1, other, p2))
		advance(time.Millisecond)
		w.set(a1, true)
		w.set(a2, true)
		c.Suspect(a1)
		advance(300 * time.Millisecond)
		expectStatus(t, c, p1, lb.Unhealthy)
		expectStatus(t, c, other, lb.Unhealthy)
		expectStatus(t, c, p2, lb.Healthy)
	})
}

func TestSuspectDuringCheckTriggersRecheck(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		w.latency = 100 * time.Millisecond
		c.SetProbes(singleTenant(p1))
		advance(50 * time.Millisecond)
		c.Suspect(a1) // Report a failure during a check. That check may miss it, so another must follow.
		advance(60 * time.Millisecond)
		expectStatus(t, c, p1, lb.Healthy)
		w.set(a1, true)
		advance(500 * time.Millisecond)
		expectStatus(t, c, p1, lb.Unhealthy)
	})
}

func TestSuspectIsRateLimited(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		c.SetProbes(singleTenant(p1))
		advance(time.Second)
		before := w.count(p1)
		for range 10_000 { // 1,000 calls per second for 10 seconds
			c.Suspect(a1)
			advance(time.Millisecond)
		}
		if n := w.count(p1) - before; n > 12 {
			t.Errorf("got %d checks in 10s with a 2s interval, want at most 12", n)
		}
		expectStatus(t, c, p1, lb.Healthy)
		advance(10 * time.Second)
		w.set(a1, true)
		c.Suspect(a1)
		advance(300 * time.Millisecond)
		expectStatus(t, c, p1, lb.Unhealthy)
	})
}

func TestSetProbesKeepsExistingSchedule(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		c.SetProbes(singleTenant(p1, p2, lb.Probe{Check: lb.Check{Kind: lb.CheckNone}, Address: a1}))
		synctest.Wait()
		for range 100 {
			c.SetProbes(singleTenant(p1, p1))
			synctest.Wait()
		}
		if n := w.count(p1); n != 1 {
			t.Errorf("got %d checks, want 1", n)
		}
		expectStatus(t, c, p2, lb.Unchecked)
		if _, ok := c.Detail(p2); ok {
			t.Error("Detail found a removed probe")
		}
		advance(10 * time.Second)
		if n := w.count(p2); n != 1 {
			t.Errorf("got %d checks of the removed probe, want 1", n)
		}
		if n := w.count(p1); n < 5 || n > 7 {
			t.Errorf("got %d checks in 10s, want 5 to 7", n)
		}
	})
}

func TestResultOfRemovedProbeIsDropped(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		w.latency = 100 * time.Millisecond
		c.SetProbes(singleTenant(p1))
		advance(50 * time.Millisecond)
		c.SetProbes(nil)
		advance(time.Second)
		if h := c.Statuses(); len(h) != 0 {
			t.Errorf("got statuses %v, want none", h)
		}
	})
}

func TestStatusesAreSharedAndImmutable(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		other := lb.Probe{Check: check, Address: a1}
		other.Check.Port = 81
		c.SetProbes(singleTenant(p1, p2, other))
		synctest.Wait()
		<-c.Changed()
		before := c.Statuses()
		if same := c.Statuses(); fmt.Sprintf("%p", same) != fmt.Sprintf("%p", before) {
			t.Error("Statuses returned a new map although nothing changed")
		}
		c.SetProbes(singleTenant(p1, p2))
		w.set(a1, true)
		c.Suspect(a1)
		advance(time.Second)
		<-c.Changed()
		after := c.Statuses()
		if before[check][a1] != lb.Healthy || len(before) != 2 {
			t.Errorf("an earlier snapshot was modified: %v", before)
		}
		if after[check][a1] != lb.Unhealthy || after[check][a2] != lb.Healthy || len(after) != 1 {
			t.Errorf("got %v, want a1 Unhealthy and a2 Healthy under a single check", after)
		}
	})
}

func TestCloseEndsChecking(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		c.SetProbes(singleTenant(p1))
		synctest.Wait()
		c.Close()
		c.Suspect(a1)
		c.SetProbes(singleTenant(p2))
		advance(time.Hour)
		if w.count(p1) != 1 || w.count(p2) != 0 {
			t.Errorf("got check counts %v, want no checks after Close", w.calls)
		}
	})
}

func TestLocalErrorIsNotAFailedCheck(t *testing.T) {
	for _, cause := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, syscall.EADDRNOTAVAIL, syscall.EAGAIN, errTimedOut} {
		t.Run(cause.Error(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var calls atomic.Int32
				c := newChecker(Options{}, func(lb.Probe) error {
					if calls.Add(1) == 1 {
						return nil
					}
					if errors.Is(cause, errTimedOut) {
						time.Sleep(3 * check.Timeout) // The proxy stalls.
					}
					return fmt.Errorf("connecting: %w", simplifyError(cause))
				})
				defer closeAndWait(c)
				c.SetProbes(singleTenant(p1))
				advance(time.Minute)
				expectStatus(t, c, p1, lb.Healthy)
				if n := calls.Load(); n < 10 || n > 35 {
					t.Errorf("got %d checks in a minute, want 10 to 35", n)
				}
			})
		})
	}
}

// A Pod moves from a1 to a2, where kube-proxy lags. Then it moves back without a hint.
func TestHintSpeedsUpChecksWithoutOverridingThem(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		expect := func(after time.Duration, first, second lb.HealthStatus) {
			t.Helper()
			advance(after)
			expectStatus(t, c, p1, first)
			expectStatus(t, c, p2, second)
		}
		w.set(a2, true)
		c.SetProbes(singleTenant(p1, p2))
		advance(time.Minute)
		w.set(a1, true)
		c.Hint(check, []netip.Addr{a2}, []netip.Addr{a1})
		expect(time.Second, lb.Healthy, lb.Unhealthy)
		w.set(a2, false)
		expect(2*hintInterval, lb.Unhealthy, lb.Healthy)

		w.set(a1, false)
		w.set(a2, true)
		expect(5*time.Second, lb.Healthy, lb.Unhealthy)

		c.Hint(check, []netip.Addr{a2}, []netip.Addr{a1}) // This hint is wrong.
		expect(hintWindow+time.Second, lb.Healthy, lb.Unhealthy)
		w.set(a1, true)
		expect(5*time.Second, lb.Unhealthy, lb.Unhealthy)
	})
}

func TestRecheckRecoversMatchingTargetsAtOnce(t *testing.T) {
	withChecker(t, Options{}, func(t *testing.T, c *Checker, w *fakeNetwork) {
		w.set(a1, true)
		w.set(a2, true)
		c.SetProbes(singleTenant(p1, p2))
		advance(time.Minute)

		w.set(a1, false)
		w.set(a2, false)
		c.Recheck(func(a netip.Addr) bool { return a == a1 })
		synctest.Wait()
		expectStatus(t, c, p1, lb.Healthy)
		expectStatus(t, c, p2, lb.Unhealthy)
	})
}
