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

// proberFixture drives a prober as the controller does: it polls after each probe and after each
// requeue delay.
type theatre struct {
	t      *testing.T
	rounds *rounds
	mu     sync.Mutex
	answer map[string]func(context.Context) *Found
	asked  map[string]int
	of     map[string]subject
	shown  map[string]bool // The initial Available condition of each control plane.
}

func newTheatre(t *testing.T) *theatre {
	x := &theatre{t: t, answer: map[string]func(context.Context) *Found{}, asked: map[string]int{}, of: map[string]subject{}, shown: map[string]bool{}}
	x.rounds = newRounds(func(key types.NamespacedName) { x.look(key.Name) })
	return x
}

func (x *theatre) look(name string) *Found {
	x.mu.Lock()
	of, shown := x.of[name], x.shown[name]
	x.mu.Unlock()
	held, again := x.rounds.look(types.NamespacedName{Name: name}, of, shown, func(ctx context.Context) *Found {
		x.mu.Lock()
		x.asked[name]++
		answer := x.answer[name]
		x.mu.Unlock()
		return answer(ctx)
	})
	if again > 0 {
		time.AfterFunc(again, func() { x.look(name) })
	}
	return held
}

func (x *theatre) set(name string, answer func(context.Context) *Found) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.answer[name] = answer
}

// count returns the number of probes of a control plane since the previous call.
func (x *theatre) count(name string) int {
	synctest.Wait()
	x.mu.Lock()
	defer x.mu.Unlock()
	n := x.asked[name]
	x.asked[name] = 0
	return n
}

// expectAfter advances time by d and checks the reason of the accepted result. An empty want means
// no result.
func (x *theatre) after(d time.Duration, name, want string) {
	x.t.Helper()
	time.Sleep(d) // This uses synctest's fake clock.
	synctest.Wait()
	x.rounds.mu.Lock()
	defer x.rounds.mu.Unlock()
	got := ""
	if r := x.rounds.all[types.NamespacedName{Name: name}]; r != nil && r.held != nil {
		got = r.held.Reason
	}
	if got != want {
		x.t.Errorf("%s: reason = %q, want %q", name, got, want)
	}
}

func says(reason string) func(context.Context) *Found {
	return func(context.Context) *Found { return &Found{Reason: reason} }
}

func hangs(ctx context.Context) *Found {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	<-ctx.Done()
	return &Found{Reason: controlplanev1.ReasonUnreachable}
}

const well, away = controlplanev1.ReasonAvailable, controlplanev1.ReasonUnreachable

func TestRounds(t *testing.T) {
	longest := time.Duration(float64(whileWell) * (1 + jitter))
	for name, play := range map[string]func(*theatre){
		"probes an available control plane every 10 to 12 seconds": func(x *theatre) {
			x.set("a", says(well))
			x.look("a")
			x.after(time.Minute*10, "a", well)
			if n := x.count("a"); n < 50 || n > 61 {
				x.t.Errorf("got %d probes in ten minutes, want 50 to 61", n)
			}
		},
		"hanging probes do not block others": func(x *theatre) {
			x.set("good", says(well))
			for i := range 100 {
				x.set(fmt.Sprint("frozen", i), hangs)
				x.look(fmt.Sprint("frozen", i))
			}
			x.look("good")
			x.after(0, "good", well)
			x.after(patience, "frozen0", away)
			x.after(time.Minute, "frozen99", away)
			if n := x.count("good"); n < 6 {
				x.t.Errorf("got %d probes of the healthy control plane, want at least 6", n)
			}
			if n := x.count("frozen0"); n < 5 || n > 8 {
				x.t.Errorf("got %d probes of a hanging control plane, want 5 to 8", n)
			}
		},
		"ignores a single failure": func(x *theatre) {
			n := 0 // Probes do not overlap, so no lock is needed.
			x.set("a", func(context.Context) *Found {
				if n++; n == 3 {
					return &Found{Reason: away}
				}
				return &Found{Reason: well}
			})
			x.look("a")
			for range 60 {
				x.after(time.Second, "a", well)
			}
			if x.count("a") < 4 {
				x.t.Error("too few probes to get past the injected failure")
			}
		},
		"reports two failures and the recovery": func(x *theatre) {
			x.set("a", says(well))
			x.look("a")
			x.after(0, "a", well)
			x.set("a", says(away))
			x.after(longest+2*repeat, "a", away)
			x.set("a", says(well))
			x.after(2*whileNot, "a", well)
		},
		"reports a permanent failure immediately": func(x *theatre) {
			x.set("a", says(well))
			x.look("a")
			x.after(0, "a", well)
			x.set("a", says(controlplanev1.ReasonKubeconfigMissing))
			x.after(longest, "a", controlplanev1.ReasonKubeconfigMissing)
		},
		"ignores a single failure after a restart": func(x *theatre) {
			x.shown["a"] = true
			x.set("a", says(away))
			x.look("a")
			x.after(0, "a", "")
			x.after(2*repeat, "a", away)
		},
		"reports the first failure if never available": func(x *theatre) {
			x.set("a", says(away))
			x.look("a")
			x.after(0, "a", away)
		},
		"keeps the result if the Secret cannot be read": func(x *theatre) {
			x.set("a", says(well))
			x.look("a")
			x.after(0, "a", well)
			x.set("a", func(context.Context) *Found { return nil })
			x.after(time.Hour, "a", well)
		},
		"restarts probing after a spec change": func(x *theatre) {
			x.set("a", hangs)
			x.look("a")
			x.count("a")
			x.of["a"] = subject{generation: 2}
			x.set("a", says(well))
			x.look("a")
			x.after(0, "a", well)
			if n := x.count("a"); n != 1 {
				x.t.Errorf("got %d probes, want 1", n)
			}
		},
		"forget stops probing": func(x *theatre) {
			x.set("a", hangs)
			x.look("a")
			x.rounds.forget(types.NamespacedName{Name: "a"})
			x.count("a")
			x.after(time.Hour, "a", "")
			if n := x.count("a"); n != 0 {
				x.t.Errorf("got %d probes, want 0", n)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newTheatre(t)
				play(x)
				x.rounds.stop()
			})
		})
	}
}

func TestRoundsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTheatre(t)
		x.set("a", hangs)
		x.look("a")
		if x.count("a") != 1 {
			t.Error("want exactly one probe before stop")
		}
		began := time.Now()
		x.rounds.stop()
		if time.Since(began) > 0 {
			t.Error("stop waited for the probe instead of canceling it")
		}
		x.look("a")
		if n := x.count("a"); n != 0 {
			t.Errorf("got %d probes after stop, want 0", n)
		}
	})
}
