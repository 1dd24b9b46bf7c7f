//go:build long

package simulation_test

import (
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/fast/simulation"
)

const (
	// schedules is the default number of seeds per test. FAIRLEAD_SIM_SCHEDULES overrides it.
	schedules = 500
	// The default numbers of seeds for tests with Machines, and for those that also simulate health
	// checks.
	machineSchedules, healthCheckSchedules = 150, 100
	// shards is the number of simulations that run in parallel.
	shards = 4
	// maxSeedsPerBug is the number of simulation runs within which an injected bug must be detected.
	maxSeedsPerBug = 600
)

func envUint(t *testing.T, name string, fallback uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return fallback
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// Environment variables control this test:
//   - FAIRLEAD_SIM_SEED=n runs the simulation with seed n and logs its trace.
//   - FAIRLEAD_SIM_SCHEDULES=n runs n simulations, starting at seed FAIRLEAD_SIM_FROM.
//   - FAIRLEAD_SIM_BUG injects a bug.

func TestInvariantsHoldUnderFaults(t *testing.T) {
	sum := runSchedules(t, simulation.Options{}, schedules)
	if n := sum.schedules; n >= 100 && (sum.Programmed < n || sum.Freed < n/2 || sum.Drained < n/10) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestFrontendsSurviveHubChanges(t *testing.T) {
	sum := runSchedules(t, simulation.Options{HubChanges: true}, schedules)
	if n := sum.schedules; n >= 100 && (sum.Changed < n/3 || sum.Resynced < n/2 || sum.Kept < n/2 || sum.Programmed < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachineDeletionWaitsForDrain(t *testing.T) {
	sum := runSchedules(t, simulation.Options{Machines: true}, machineSchedules)
	if n := sum.schedules; n >= 100 && (sum.HooksRemoved < n/2 || sum.Gone < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachineSyncPausesDuringHubChanges(t *testing.T) {
	sum := runSchedules(t, simulation.Options{Machines: true, Checks: true, HubChanges: true}, healthCheckSchedules)
	if n := sum.schedules; n >= 100 && (sum.Changed < n/3 || sum.HooksRemoved < n/4 || sum.Gone < n/2) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

func TestMachineInvariantsHoldWithHealthChecks(t *testing.T) {
	sum := runSchedules(t, simulation.Options{Machines: true, Checks: true}, healthCheckSchedules)
	if n := sum.schedules; n >= 100 && (sum.HooksRemoved < n/4 || sum.Gone < n) {
		t.Error("the schedules produced too few events to exercise the invariants")
	}
}

type summary struct {
	sync.Mutex
	simulation.Result
	schedules, failed int
}

func (s *summary) add(r simulation.Result) {
	s.Lock()
	defer s.Unlock()
	s.schedules++
	s.Programmed += r.Programmed
	s.Freed += r.Freed
	s.Drained += r.Drained
	s.Changed += r.Changed
	s.Resynced += r.Resynced
	s.Kept += r.Kept
	s.Duplicates += r.Duplicates
	s.Gone += r.Gone
	s.HooksRemoved += r.HooksRemoved
	if r.Violation != "" {
		s.failed++
	}
}

// enough reports whether so many simulation runs have failed that the test should stop.
func (s *summary) enough() bool {
	s.Lock()
	defer s.Unlock()
	return s.failed >= 10
}

func runSchedules(t *testing.T, o simulation.Options, schedules uint64) *summary {
	t.Helper()
	o.Bug = simulation.Bug(os.Getenv("FAIRLEAD_SIM_BUG"))
	sum := &summary{}
	if os.Getenv("FAIRLEAD_SIM_SEED") != "" {
		o.Seed, o.Log = envUint(t, "FAIRLEAD_SIM_SEED", 0), t.Logf
		if r := run(t, o); r.Violation != "" {
			t.Errorf("seed %d: %s", o.Seed, r.Violation)
		}
		return sum
	}
	from, n := envUint(t, "FAIRLEAD_SIM_FROM", 0), envUint(t, "FAIRLEAD_SIM_SCHEDULES", schedules)
	name, began := t.Name(), time.Now()
	t.Run("shards", func(t *testing.T) {
		for shard := range uint64(shards) {
			t.Run(strconv.FormatUint(shard, 10), func(t *testing.T) {
				t.Parallel()
				o := o
				for o.Seed = from + shard; o.Seed < from+n && !sum.enough(); o.Seed += shards {
					r := run(t, o)
					sum.add(r)
					if r.Violation != "" {
						t.Errorf("%s\n\treplay: FAIRLEAD_SIM_SEED=%d go test -tags long ./test/fast/simulation -v -run %s", r.Violation, o.Seed, name)
					}
				}
			})
		}
	})
	t.Logf("%d schedules: Programmed %d times, %d addresses released, %d targets drained, %d hub changes, %d proxies resynced, %d frontends kept, %d duplicate proxies, %d Machines deleted, %d hooks removed; %.0f schedules per minute",
		sum.schedules, sum.Programmed, sum.Freed, sum.Drained, sum.Changed, sum.Resynced, sum.Kept, sum.Duplicates, sum.Gone, sum.HooksRemoved, float64(sum.schedules)/time.Since(began).Minutes())
	return sum
}

// injectedBugs lists each deliberately injected Bug with the simulation options that expose it. If
// want is set, the message of the resulting invariant violation must contain that text.
var injectedBugs = []struct {
	simulation.Options
	want string
}{
	{Options: simulation.Options{Bug: simulation.CheckpointNotSynced}},
	{Options: simulation.Options{Bug: simulation.IncompleteView, Stress: simulation.Stress{Restarts: true}}},
	{Options: simulation.Options{Bug: simulation.NoPreconditions}},
	{Options: simulation.Options{Bug: simulation.UnreachableProxyIgnored, Stress: simulation.Stress{Partition: true}}},
	{Options: simulation.Options{Bug: simulation.AckBeforeApply}},
	{Options: simulation.Options{Bug: simulation.InstanceIDReused}},
	{Options: simulation.Options{Bug: simulation.OpenConnectionsForgotten}},
	{Options: simulation.Options{Bug: simulation.ReportTimeoutIgnored, Stress: simulation.Stress{LostReports: true}}},
	{Options: simulation.Options{Bug: simulation.PortReusedEarly}},
	{Options: simulation.Options{Bug: simulation.ErrorsForgotten, Stress: simulation.Stress{Failures: true}}},
	{Options: simulation.Options{Bug: simulation.OldCaches, HubChanges: true, Stress: simulation.Stress{Restores: true}}},
	{Options: simulation.Options{Bug: simulation.AllocateWhileFrozen, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.CheckpointUnreadable, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.HubChangeNotReported, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.ClaimsNotReported, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.OrphanedClaimsNotReported, HubChanges: true, Stress: simulation.Stress{NamespaceDeletions: true}}},
	{Options: simulation.Options{Bug: simulation.NothingAdopted, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.ReportsNotAwaited, Stress: simulation.Stress{Late: "proxyreports"}}},
	{Options: simulation.Options{Bug: simulation.OldLeaderWrites, Stress: simulation.Stress{Stalls: true}}},
	{Options: simulation.Options{Bug: simulation.NoVersionOnUpdate}},
	{Options: simulation.Options{Bug: simulation.OneProxyConfirms, Machines: true}},
	{Options: simulation.Options{Bug: simulation.OpenToMachinesForgotten, Machines: true}},
	{Options: simulation.Options{Bug: simulation.StaleReportAccepted, Machines: true, Stress: simulation.Stress{Flapping: true}}},
	{Options: simulation.Options{Bug: simulation.ChecksIgnored, Machines: true, Checks: true}},
	{Options: simulation.Options{Bug: simulation.FailuresNotReported, Machines: true, Checks: true}},
	{Options: simulation.Options{Bug: simulation.FrozenIgnored, Machines: true, HubChanges: true}, want: "is frozen after a hub change"},
	{Options: simulation.Options{Bug: simulation.VersionsRunAhead}},
	{Options: simulation.Options{Bug: simulation.ReportRejectionIgnored, Stress: simulation.Stress{RejectedReports: true}}},
	{Options: simulation.Options{Bug: simulation.LeaseExpiryFromCache, Stress: simulation.Stress{Late: "leases"}}},
	{Options: simulation.Options{Bug: simulation.LeaseBeforeStatus, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.StaleVersionsReported, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.FrozenNamespacesNotReported, HubChanges: true}},
	{Options: simulation.Options{Bug: simulation.ReopenedUnconfirmed, HubChanges: true}},
}

func TestInjectedBugsAreDetected(t *testing.T) {
	for _, o := range injectedBugs {
		t.Run(string(o.Bug), func(t *testing.T) {
			t.Parallel()
			for o.Seed = range envUint(t, "FAIRLEAD_SIM_WITHIN", maxSeedsPerBug) {
				r := run(t, o.Options)
				if r.Violation == "" || !strings.Contains(r.Violation, o.want) {
					continue
				}
				withoutBug := o.Options
				withoutBug.Bug = simulation.None
				if run(t, withoutBug).Violation == "" { // The seed must pass without the bug.
					t.Logf("seed %d: %s", o.Seed, r.Violation)
					return
				}
			}
			t.Error("no schedule detected the injected bug")
		})
	}
}
