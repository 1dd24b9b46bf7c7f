package externalcontrolplane

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	controlplanev1 "fairlead.dev/fairlead/api/controlplane/v1beta1"
	"k8s.io/apimachinery/pkg/types"
)

// proberFixture drives a prober as the controller does: it reads the result after each probe and
// after each requeue delay.
type proberFixture struct {
	t         *testing.T
	prober    *prober
	mu        sync.Mutex
	answer    map[string]func(context.Context) *ProbeResult
	probes    map[string]int
	subjects  map[string]probedObject
	available map[string]bool // The initial Available condition of each control plane.
}

func newProberFixture(t *testing.T) *proberFixture {
	x := &proberFixture{t: t, answer: map[string]func(context.Context) *ProbeResult{}, probes: map[string]int{}, subjects: map[string]probedObject{}, available: map[string]bool{}}
	x.prober = newProber(func(key types.NamespacedName) { x.poll(key.Name) })
	return x
}

func (x *proberFixture) poll(name string) *ProbeResult {
	x.mu.Lock()
	object, shown := x.subjects[name], x.available[name]
	x.mu.Unlock()
	result, again := x.prober.poll(types.NamespacedName{Name: name}, object, shown, func(ctx context.Context) *ProbeResult {
		x.mu.Lock()
		x.probes[name]++
		answer := x.answer[name]
		x.mu.Unlock()
		return answer(ctx)
	})
	if again > 0 {
		time.AfterFunc(again, func() { x.poll(name) })
	}
	return result
}

func (x *proberFixture) set(name string, answer func(context.Context) *ProbeResult) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.answer[name] = answer
}

// count returns the number of probes of a control plane since the previous call.
func (x *proberFixture) count(name string) int {
	synctest.Wait()
	x.mu.Lock()
	defer x.mu.Unlock()
	n := x.probes[name]
	x.probes[name] = 0
	return n
}

// expectAfter advances time by d and checks the reason that the prober reports for the named
// control plane. An empty want expects no result.
func (x *proberFixture) expectAfter(d time.Duration, name, want string) {
	x.t.Helper()
	time.Sleep(d) // This uses synctest's fake clock.
	synctest.Wait()
	x.prober.mu.Lock()
	defer x.prober.mu.Unlock()
	got := ""
	if r := x.prober.states[types.NamespacedName{Name: name}]; r != nil && r.result != nil {
		got = r.result.Reason
	}
	if got != want {
		x.t.Errorf("%s: reason = %q, want %q", name, got, want)
	}
}

func returns(reason string) func(context.Context) *ProbeResult {
	return func(context.Context) *ProbeResult { return &ProbeResult{Reason: reason} }
}

func hangs(ctx context.Context) *ProbeResult {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	<-ctx.Done()
	return &ProbeResult{Reason: controlplanev1.ReasonUnreachable}
}

const reasonAvailable, reasonUnreachable = controlplanev1.ReasonAvailable, controlplanev1.ReasonUnreachable

func TestProber(t *testing.T) {
	longest := time.Duration(float64(availableInterval) * (1 + jitter))
	for name, run := range map[string]func(*proberFixture){
		"probes an available control plane every 10 to 12 seconds": func(x *proberFixture) {
			x.set("a", returns(reasonAvailable))
			x.poll("a")
			x.expectAfter(time.Minute*10, "a", reasonAvailable)
			if n := x.count("a"); n < 50 || n > 61 {
				x.t.Errorf("got %d probes in ten minutes, want 50 to 61", n)
			}
		},
		"hanging probes do not block others": func(x *proberFixture) {
			x.set("good", returns(reasonAvailable))
			for i := range 100 {
				x.set(fmt.Sprint("frozen", i), hangs)
				x.poll(fmt.Sprint("frozen", i))
			}
			x.poll("good")
			x.expectAfter(0, "good", reasonAvailable)
			x.expectAfter(probeTimeout, "frozen0", reasonUnreachable)
			x.expectAfter(time.Minute, "frozen99", reasonUnreachable)
			if n := x.count("good"); n < 6 {
				x.t.Errorf("got %d probes of the healthy control plane, want at least 6", n)
			}
			if n := x.count("frozen0"); n < 5 || n > 8 {
				x.t.Errorf("got %d probes of a hanging control plane, want 5 to 8", n)
			}
		},
		"ignores a single failure": func(x *proberFixture) {
			n := 0 // Probes do not overlap, so no lock is needed.
			x.set("a", func(context.Context) *ProbeResult {
				n++
				if n == 3 {
					return &ProbeResult{Reason: reasonUnreachable}
				}
				return &ProbeResult{Reason: reasonAvailable}
			})
			x.poll("a")
			for range 60 {
				x.expectAfter(time.Second, "a", reasonAvailable)
			}
			if x.count("a") < 4 {
				x.t.Error("too few probes to get past the injected failure")
			}
		},
		"reports two failures and the recovery": func(x *proberFixture) {
			x.set("a", returns(reasonAvailable))
			x.poll("a")
			x.expectAfter(0, "a", reasonAvailable)
			x.set("a", returns(reasonUnreachable))
			x.expectAfter(longest+2*retryInterval, "a", reasonUnreachable)
			x.set("a", returns(reasonAvailable))
			x.expectAfter(2*unavailableInterval, "a", reasonAvailable)
		},
		"reports a permanent failure immediately": func(x *proberFixture) {
			x.set("a", returns(reasonAvailable))
			x.poll("a")
			x.expectAfter(0, "a", reasonAvailable)
			x.set("a", returns(controlplanev1.ReasonKubeconfigMissing))
			x.expectAfter(longest, "a", controlplanev1.ReasonKubeconfigMissing)
		},
		"ignores a single failure after a restart": func(x *proberFixture) {
			x.available["a"] = true
			x.set("a", returns(reasonUnreachable))
			x.poll("a")
			x.expectAfter(0, "a", "")
			x.expectAfter(2*retryInterval, "a", reasonUnreachable)
		},
		"reports the first failure if never available": func(x *proberFixture) {
			x.set("a", returns(reasonUnreachable))
			x.poll("a")
			x.expectAfter(0, "a", reasonUnreachable)
		},
		"keeps the result if the Secret cannot be read": func(x *proberFixture) {
			x.set("a", returns(reasonAvailable))
			x.poll("a")
			x.expectAfter(0, "a", reasonAvailable)
			x.set("a", func(context.Context) *ProbeResult { return nil })
			x.expectAfter(time.Hour, "a", reasonAvailable)
		},
		"restarts probing after a spec change": func(x *proberFixture) {
			x.set("a", hangs)
			x.poll("a")
			x.count("a")
			x.subjects["a"] = probedObject{generation: 2}
			x.set("a", returns(reasonAvailable))
			x.poll("a")
			x.expectAfter(0, "a", reasonAvailable)
			if n := x.count("a"); n != 1 {
				x.t.Errorf("got %d probes, want 1", n)
			}
		},
		"forget stops probing": func(x *proberFixture) {
			x.set("a", hangs)
			x.poll("a")
			x.prober.forget(types.NamespacedName{Name: "a"})
			x.count("a")
			x.expectAfter(time.Hour, "a", "")
			if n := x.count("a"); n != 0 {
				x.t.Errorf("got %d probes, want 0", n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newProberFixture(t)
				run(x)
				x.prober.stop()
			})
		})
	}
}

func TestProberStopCancelsProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newProberFixture(t)
		x.set("a", hangs)
		x.poll("a")
		if x.count("a") != 1 {
			t.Error("want exactly one probe before stop")
		}
		began := time.Now()
		x.prober.stop()
		if time.Since(began) > 0 {
			t.Error("stop waited for the probe instead of canceling it")
		}
		x.poll("a")
		if n := x.count("a"); n != 0 {
			t.Errorf("got %d probes after stop, want 0", n)
		}
	})
}
