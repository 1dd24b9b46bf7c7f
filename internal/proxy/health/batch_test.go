package health

import (
	"net/netip"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// Checks that are due at nearly the same time must start together, on time, and on reused
// goroutines.
func TestChecksAreBatched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const numProbes, minutes = 150, 1
		var mu sync.Mutex
		begins, before := map[time.Time]int{}, map[netip.Addr]time.Time{}
		var longest time.Duration
		c := newChecker(Options{}, func(p lb.Probe) error {
			mu.Lock()
			defer mu.Unlock()
			now := time.Now()
			begins[now]++
			if last, ok := before[p.Address]; ok {
				longest = max(longest, now.Sub(last))
			}
			before[p.Address] = now
			return nil
		})
		defer closeAndWait(c)
		var probes []lb.Probe
		for i := range numProbes {
			probes = append(probes, lb.Probe{Check: check, Address: netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})})
		}
		c.SetProbes(singleTenant(probes...))
		time.Sleep(minutes * time.Minute)
		goroutines := runtime.NumGoroutine()
		mu.Lock()
		defer mu.Unlock()
		checks := 0
		for _, n := range begins {
			checks += n
		}
		if least := numProbes * int(minutes*time.Minute/check.Interval) * 9 / 10; checks < least {
			t.Errorf("got %d checks, want at least %d", checks, least)
		}
		if most := int(minutes * time.Minute / batchWindow); len(begins) > most {
			t.Errorf("%d checks started in %d batches, want at most %d", checks, len(begins), most)
		}
		if most := check.Interval * 11 / 10; longest > most {
			t.Errorf("got %s between two checks, want at most %s", longest, most)
		}
		if goroutines > numProbes+20 {
			t.Errorf("got %d goroutines, want about one for each of %d probes", goroutines, numProbes)
		}
	})
}
