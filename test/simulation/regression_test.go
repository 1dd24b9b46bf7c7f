package simulation_test

import (
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/test/simulation"
)

// steps is the length of a schedule.
const steps = 1200

// run simulates one schedule on its own fake clock.
func run(t *testing.T, o simulation.Options) (r simulation.Result) {
	t.Helper()
	o.Steps = steps
	synctest.Test(t, func(*testing.T) { r = simulation.Run(o) })
	return r
}

// TestRegressionSeeds replays seeds that once violated an invariant. A seed reproduces its scenario
// only as long as the sequence of random choices is unchanged.
func TestRegressionSeeds(t *testing.T) {
	for seed, why := range map[uint64]string{
		199:  "a new leader has not yet observed a proxy that the backup lacks in a namespace",
		2469: "the hub changes twice before a proxy with a pending frontend removal verifies it",
		3238: "the response is lost when an Address is adopted for a missing LoadBalancer",
		3321: "a namespace is terminating in the backup",
		3356: "a namespace is terminating in the backup, and recovery waits for its agent",
		4549: "the hub administrator's namespace is terminating in the backup",
		4967: "a namespace that rejected ProxyReports is recreated",
	} {
		if r := run(t, simulation.Options{Seed: seed, HubChanges: true}); r.Violation != "" {
			t.Errorf("seed %d (%s): %s", seed, why, r.Violation)
		}
	}
}

// TestOrphanedTargetsConverge replays a seed that ends with serving targets whose Machines are
// gone, while the only remaining Machine is not selected. The operator must add a Machine to
// unblock the manager. The scenario depends on the sequence of random choices.
func TestOrphanedTargetsConverge(t *testing.T) {
	if r := run(t, simulation.Options{Seed: 992, Machines: true}); r.Violation != "" {
		t.Error(r.Violation)
	}
}

func TestSeedIsDeterministic(t *testing.T) {
	var traces [2]string
	for i := range traces {
		run(t, simulation.Options{Seed: 12, Machines: true, Log: func(format string, args ...any) {
			for _, a := range args {
				if s, ok := a.(string); ok {
					traces[i] += s
				}
			}
			traces[i] += format
		}})
	}
	if traces[0] != traces[1] || traces[0] == "" {
		t.Error("two runs with the same seed produced different or empty traces")
	}
}
