package simulation_test

import (
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/test/fast/simulation"
)

// steps is the number of random actions in each run.
const steps = 1200

func run(t *testing.T, o simulation.Options) (r simulation.Result) {
	t.Helper()
	o.Steps = steps
	synctest.Test(t, func(*testing.T) { r = simulation.Run(o) })
	return r
}

// This is a quick check with a few seeds. `make test-long` runs hundreds.
func TestInvariantsHoldInFirstSchedules(t *testing.T) {
	for seed := range uint64(3) {
		for _, o := range []simulation.Options{{}, {HubChanges: true}, {Machines: true, Checks: true}} {
			o.Seed = seed + 1
			if r := run(t, o); r.Violation != "" {
				t.Errorf("%+v: %s", o, r.Violation)
			}
		}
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
