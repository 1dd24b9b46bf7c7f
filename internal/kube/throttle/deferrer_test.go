package throttle_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/kube/throttle"
)

type fixture struct {
	*throttle.Deferrer[string]
	began    time.Time
	mu       sync.Mutex
	enqueued map[string]time.Duration
}

func newFixture() *fixture {
	w := &fixture{began: time.Now(), enqueued: map[string]time.Duration{}}
	w.Deferrer = throttle.NewDeferrer(func(k string) string {
		lane, _, _ := strings.Cut(k, "/")
		return lane
	}, func(k string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, twice := w.enqueued[k]; twice {
			panic(k + " was enqueued twice")
		}
		w.enqueued[k] = time.Since(w.began)
	})
	return w
}

// urgent records urgent writes at the given rate for the given duration.
func (w *fixture) urgent(perSecond int, during time.Duration) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
		w.RecordUrgent("shop/urgent")
	}
}

func (w *fixture) enqueuedAt(k string) (time.Duration, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d, ok := w.enqueued[k]
	return d, ok
}

func (w *fixture) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.enqueued)
}

func TestDeferrerIgnoresLowWriteRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture()
		if w.ShouldDefer("shop/idle") {
			t.Error("write was deferred without any urgent writes")
		}
		for range 7 {
			w.RecordUrgent("shop/urgent")
		}
		if w.ShouldDefer("shop/few") {
			t.Error("write was deferred after only 7 urgent writes")
		}
		w.urgent(10, 3*time.Second)
		if w.ShouldDefer("shop/slow") {
			t.Error("write was deferred at only 10 urgent writes per second")
		}
	})
}

func TestDeferrerWaitsForEndOfBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture()
		w.urgent(100, 500*time.Millisecond)
		for _, k := range []string{"shop/a", "shop/b", "shop/a", "shop/b"} { // Repeated calls must give the same result.
			if !w.ShouldDefer(k) {
				t.Errorf("%s was not deferred during the burst", k)
			}
		}
		w.urgent(100, 500*time.Millisecond)
		time.Sleep(time.Second)
		for _, k := range []string{"shop/a", "shop/b"} {
			if at, ok := w.enqueuedAt(k); !ok || at < 1400*time.Millisecond || at > 1600*time.Millisecond {
				t.Errorf("%s: enqueued = %v after %s, want true after about 1.5s", k, ok, at)
			}
			if w.ShouldDefer(k) {
				t.Errorf("%s was deferred after the burst ended", k)
			}
		}
	})
}

func TestDeferrerLimitsDeferral(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture()
		w.urgent(100, 500*time.Millisecond)
		if !w.ShouldDefer("shop/a") {
			t.Error("write was not deferred during the burst")
		}
		w.urgent(100, 5*time.Second)
		if at, ok := w.enqueuedAt("shop/a"); !ok || at < 3500*time.Millisecond || at > 3700*time.Millisecond {
			t.Errorf("enqueued = %v after %s, want true after about 3.6s", ok, at)
		}
		// A key's write is postponed at most once during a burst of urgent writes.
		if w.ShouldDefer("shop/a") {
			t.Error("key was deferred twice in one burst")
		}
		if !w.ShouldDefer("shop/b") {
			t.Error("second key was not deferred")
		}
		time.Sleep(2 * time.Second)
		w.forget()
		w.urgent(100, 500*time.Millisecond)
		if got := []bool{w.ShouldDefer("shop/a"), w.ShouldDefer("shop/b")}; !slices.Equal(got, []bool{true, true}) {
			t.Errorf("deferred in the next burst = %v, want both", got)
		}
		time.Sleep(5 * time.Second)
	})
}

func TestDeferrerIsolatesLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture()
		w.RecordUrgent("bank/urgent")
		w.urgent(100, 5*time.Second)
		if w.ShouldDefer("bank/a") {
			t.Error("lane bank was deferred by a burst in lane shop")
		}
		if !w.ShouldDefer("shop/a") {
			t.Error("lane shop was not deferred by its own burst")
		}
		time.Sleep(5 * time.Second)
	})
}
