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

// fixture wraps a Deferrer and records when it enqueues each key.
type world struct {
	*throttle.Deferrer[string]
	began time.Time
	mu    sync.Mutex
	woken map[string]time.Duration
}

func newWorld() *world {
	w := &world{began: time.Now(), woken: map[string]time.Duration{}}
	w.Deferrer = throttle.NewDeferrer(func(k string) string {
		lane, _, _ := strings.Cut(k, "/")
		return lane
	}, func(k string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		if _, twice := w.woken[k]; twice {
			panic(k + " was enqueued twice")
		}
		w.woken[k] = time.Since(w.began)
	})
	return w
}

// urgent records urgent writes at the given rate for the given duration.
func (w *world) urgent(perSecond int, during time.Duration) {
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(time.Second / time.Duration(perSecond)) {
		w.Urgent("shop/urgent")
	}
}

func (w *world) wokenAt(k string) (time.Duration, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	d, ok := w.woken[k]
	return d, ok
}

func (w *world) forget() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.woken)
}

func TestNothingYieldsToAFew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		if w.Yields("shop/idle") {
			t.Error("write was deferred without any urgent writes")
		}
		for range 7 {
			w.Urgent("shop/urgent")
		}
		if w.Yields("shop/few") {
			t.Error("write was deferred after only 7 urgent writes")
		}
		w.urgent(10, 3*time.Second)
		if w.Yields("shop/slow") {
			t.Error("write was deferred at only 10 urgent writes per second")
		}
	})
}

func TestAShortBurstIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.urgent(100, 500*time.Millisecond)
		for _, k := range []string{"shop/a", "shop/b", "shop/a", "shop/b"} { // Repeated calls must give the same result.
			if !w.Yields(k) {
				t.Errorf("%s was not deferred during the burst", k)
			}
		}
		w.urgent(100, 500*time.Millisecond)
		time.Sleep(time.Second)
		for _, k := range []string{"shop/a", "shop/b"} {
			if at, ok := w.wokenAt(k); !ok || at < 1400*time.Millisecond || at > 1600*time.Millisecond {
				t.Errorf("%s: enqueued = %v after %s, want true after about 1.5s", k, ok, at)
			}
			if w.Yields(k) {
				t.Errorf("%s was deferred after the burst ended", k)
			}
		}
	})
}

func TestALongBurstIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.urgent(100, 500*time.Millisecond)
		if !w.Yields("shop/a") {
			t.Error("write was not deferred during the burst")
		}
		w.urgent(100, 5*time.Second)
		if at, ok := w.wokenAt("shop/a"); !ok || at < 3500*time.Millisecond || at > 3700*time.Millisecond {
			t.Errorf("enqueued = %v after %s, want true after about 3.6s", ok, at)
		}
		// A key is deferred at most once per burst.
		if w.Yields("shop/a") {
			t.Error("key was deferred twice in one burst")
		}
		if !w.Yields("shop/b") {
			t.Error("second key was not deferred")
		}
		time.Sleep(2 * time.Second)
		w.forget()
		w.urgent(100, 500*time.Millisecond)
		if got := []bool{w.Yields("shop/a"), w.Yields("shop/b")}; !slices.Equal(got, []bool{true, true}) {
			t.Errorf("deferred in the next burst = %v, want both", got)
		}
		time.Sleep(5 * time.Second)
	})
}

func TestNobodyYieldsToAnothersBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld()
		w.Urgent("bank/urgent")
		w.urgent(100, 5*time.Second)
		if w.Yields("bank/a") {
			t.Error("lane bank was deferred by a burst in lane shop")
		}
		if !w.Yields("shop/a") {
			t.Error("lane shop was not deferred by its own burst")
		}
		time.Sleep(5 * time.Second)
	})
}
