//go:build long

package simulation_test

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/simulation"
)

const (
	// schedules is the default number of schedules per test. FAIRLEAD_SIM_SCHEDULES overrides it.
	schedules = 500
	// The default numbers of schedules for tests with Machines, without and with health checks.
	ofMachines, more = 150, 100
	// shards is the number of schedules that run in parallel.
	shards = 4
	// maxSeedsPerBug is the number of schedules within which an injected bug must be detected.
	within = 600
)

// envUint returns the value of an environment variable, or fallback if it is not set.
func number(t *testing.T, name string, otherwise uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// FAIRLEAD_SIM_SEED=n runs one schedule and logs its trace. FAIRLEAD_SIM_BUG injects a bug.
// FAIRLEAD_SIM_SCHEDULES=n runs n schedules, starting at seed FAIRLEAD_SIM_FROM.

func TestNothingIsLostInAnySchedule(t *testing.T) {
	sum := play(t, simulation.Options{}, schedules)
	if n := sum.schedules; n >= 100 && (sum.Programmed < n || sum.Freed < n/2 || sum.Drained < n/10) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestAHubThatChangesTakesNothingAway(t *testing.T) {
	sum := play(t, simulation.Options{Changes: true}, schedules)
	if n := sum.schedules; n >= 100 && (sum.Changed < n/3 || sum.Thawed < n/2 || sum.Kept < n/2 || sum.Programmed < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachinesAreHeldWhileAnybodySends(t *testing.T) {
	sum := play(t, simulation.Options{Machines: true}, ofMachines)
	if n := sum.schedules; n >= 100 && (sum.Lifted < n/2 || sum.Gone < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachinesStandStillWhileTheHubChanges(t *testing.T) {
	sum := play(t, simulation.Options{Machines: true, Checks: true, Changes: true}, more)
	if n := sum.schedules; n >= 100 && (sum.Changed < n/3 || sum.Lifted < n/4 || sum.Gone < n/2) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachinesAreCheckedWhileTheyComeAndGo(t *testing.T) {
	sum := play(t, simulation.Options{Machines: true, Checks: true}, more)
	if n := sum.schedules; n >= 100 && (sum.Lifted < n/4 || sum.Gone < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

// summary accumulates the results of all schedules.
type summary struct {
	sync.Mutex
	simulation.Result
	schedules, broken int
}

func (s *summary) add(r simulation.Result) {
	s.Lock()
	defer s.Unlock()
	s.schedules++
	s.Programmed += r.Programmed
	s.Freed += r.Freed
	s.Drained += r.Drained
	s.Changed += r.Changed
	s.Thawed += r.Thawed
	s.Kept += r.Kept
	s.Rivals += r.Rivals
	s.Gone += r.Gone
	s.Lifted += r.Lifted
	if r.Broken != "" {
		s.broken++
	}
}

// enough reports whether so many schedules have failed that the test should stop.
func (s *summary) enough() bool {
	s.Lock()
	defer s.Unlock()
	return s.broken >= 10
}

func play(t *testing.T, o simulation.Options, schedules uint64) *summary {
	t.Helper()
	o.Bug = simulation.Bug(os.Getenv("FAIRLEAD_SIM_BUG"))
	sum := &summary{}
	if os.Getenv("FAIRLEAD_SIM_SEED") != "" {
		o.Seed, o.Log = number(t, "FAIRLEAD_SIM_SEED", 0), t.Logf
		if r := run(t, o); r.Broken != "" {
			t.Errorf("seed %d: %s", o.Seed, r.Broken)
		}
		return sum
	}
	from, n := number(t, "FAIRLEAD_SIM_FROM", 0), number(t, "FAIRLEAD_SIM_SCHEDULES", schedules)
	name, began := t.Name(), time.Now()
	t.Run("shards", func(t *testing.T) {
		for shard := range uint64(shards) {
			t.Run(strconv.FormatUint(shard, 10), func(t *testing.T) {
				t.Parallel()
				o := o
				for o.Seed = from + shard; o.Seed < from+n && !sum.enough(); o.Seed += shards {
					r := run(t, o)
					sum.add(r)
					if r.Broken != "" {
						t.Errorf("%s\n\treplay: FAIRLEAD_SIM_SEED=%d go test -tags long ./test/simulation -v -run %s", r.Broken, o.Seed, name)
					}
				}
			})
		}
	})
	t.Logf("%d schedules: Programmed %d times, %d addresses released, %d targets drained, %d hub changes, %d proxies resynced, %d frontends kept, %d duplicate proxies, %d Machines deleted, %d hooks removed; %.0f schedules per minute",
		sum.schedules, sum.Programmed, sum.Freed, sum.Drained, sum.Changed, sum.Thawed, sum.Kept, sum.Rivals, sum.Gone, sum.Lifted, float64(sum.schedules)/time.Since(began).Minutes())
	return sum
}

// injectedBugs lists every Bug with the options that expose it. If want is set, the violation must
// contain it.
var planted = []struct {
	simulation.Options
	says string
}{
	{Options: simulation.Options{Bug: simulation.FileNotSynced}},
	{Options: simulation.Options{Bug: simulation.IncompleteView, Tempers: simulation.Tempers{Starts: true}}},
	{Options: simulation.Options{Bug: simulation.NoPreconditions}},
	{Options: simulation.Options{Bug: simulation.SilentLetGo, Tempers: simulation.Tempers{Partition: true}}},
	{Options: simulation.Options{Bug: simulation.SpeaksBeforeApply}},
	{Options: simulation.Options{Bug: simulation.SameBoot}},
	{Options: simulation.Options{Bug: simulation.OpenConnectionsForgotten}},
	{Options: simulation.Options{Bug: simulation.LostIsWritten}},
	{Options: simulation.Options{Bug: simulation.SettledAtOnce}},
	{Options: simulation.Options{Bug: simulation.ErrorsForgotten, Tempers: simulation.Tempers{Failures: true}}},
	{Options: simulation.Options{Bug: simulation.OldCaches, Changes: true, Tempers: simulation.Tempers{Restores: true}}},
	{Options: simulation.Options{Bug: simulation.FrozenGranted, Changes: true}},
	{Options: simulation.Options{Bug: simulation.CheckpointUnreadable, Changes: true}},
	{Options: simulation.Options{Bug: simulation.ChangeNotSaid, Changes: true}},
	{Options: simulation.Options{Bug: simulation.ServesNotSaid, Changes: true}},
	{Options: simulation.Options{Bug: simulation.MissingNotSaid, Changes: true, Tempers: simulation.Tempers{Endings: true}}},
	{Options: simulation.Options{Bug: simulation.NothingAdopted, Changes: true}},
	{Options: simulation.Options{Bug: simulation.ReportsNotAwaited, Tempers: simulation.Tempers{Late: "proxyreports"}}},
	{Options: simulation.Options{Bug: simulation.OldLeaderWrites, Tempers: simulation.Tempers{Standstills: true}}},
	{Options: simulation.Options{Bug: simulation.NoVersionOnUpdate}},
	{Options: simulation.Options{Bug: simulation.OneProxyAsked, Machines: true}},
	{Options: simulation.Options{Bug: simulation.OpenToMachinesForgotten, Machines: true}},
	{Options: simulation.Options{Bug: simulation.OldWordCounts, Machines: true, Tempers: simulation.Tempers{Swings: true}}},
	{Options: simulation.Options{Bug: simulation.ChecksIgnored, Machines: true, Checks: true}},
	{Options: simulation.Options{Bug: simulation.FailuresNotReported, Machines: true, Checks: true}},
	{Options: simulation.Options{Bug: simulation.FrozenUnheard, Machines: true, Changes: true}, says: "is frozen after a hub change"},
	{Options: simulation.Options{Bug: simulation.VersionsRunAhead}},
	{Options: simulation.Options{Bug: simulation.HeldNotSaid, Tempers: simulation.Tempers{Refusals: true}}},
	{Options: simulation.Options{Bug: simulation.SilentByCache, Tempers: simulation.Tempers{Late: "leases"}}},
	{Options: simulation.Options{Bug: simulation.LeaseBeforeWord, Changes: true}},
	{Options: simulation.Options{Bug: simulation.ThroughKept, Changes: true}},
	{Options: simulation.Options{Bug: simulation.FrozenNotHeld, Changes: true}},
	{Options: simulation.Options{Bug: simulation.ReopenedUnconfirmed, Changes: true}},
}

func TestPlantedBugsAreFound(t *testing.T) {
	for _, o := range planted {
		t.Run(string(o.Bug), func(t *testing.T) {
			t.Parallel()
			for o.Seed = range number(t, "FAIRLEAD_SIM_WITHIN", within) {
				r := run(t, o.Options)
				if r.Broken == "" || !strings.Contains(r.Broken, o.says) {
					continue
				}
				sound := o.Options
				if sound.Bug = simulation.None; run(t, sound).Broken == "" { // The seed must pass without the bug.
					t.Logf("seed %d: %s", o.Seed, r.Broken)
					return
				}
			}
			t.Error("no schedule detected the injected bug")
		})
	}
}
