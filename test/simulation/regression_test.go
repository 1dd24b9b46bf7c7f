package simulation_test

import (
	"testing"
	"testing/synctest"

	"fairlead.dev/fairlead/test/simulation"
)

// steps is the length of a schedule.
const steps = 1200

// run plays one schedule on a clock of its own.
func run(t *testing.T, o simulation.Options) (r simulation.Result) {
	t.Helper()
	o.Steps = steps
	synctest.Test(t, func(*testing.T) { r = simulation.Run(o) })
	return r
}

// TestWhatOnceBrokeHolds plays schedules in which something was taken away, or was Programmed and not served, before it was mended. They are
// the same schedules for as long as nobody draws otherwise.
func TestWhatOnceBrokeHolds(t *testing.T) {
	for seed, why := range map[uint64]string{
		199:  "a new leader has not heard yet of a proxy that the copy doesn't know in a namespace",
		2469: "the hub changes twice before a proxy asks, that has heard of the one before that a frontend ends",
		3238: "an Address is adopted for a LoadBalancer that is missing, and the answer is lost",
		3321: "a namespace was ending when the copy was made",
		3356: "a namespace was ending when the copy was made, and its Tenant's agent is awaited",
		4549: "the hub operator's own namespace was ending when the copy was made",
		4967: "a namespace that took no report is made anew",
	} {
		if r := run(t, simulation.Options{Seed: seed, Changes: true}); r.Broken != "" {
			t.Errorf("seed %d (%s): %s", seed, why, r.Broken)
		}
	}
}

// TestPeopleBringMachinesThatAreWaitedFor plays a schedule at whose end targets serve whose Machine, without its hooks, is gone, and the only one
// that stays isn't selected: all stands still until another one comes. It is the same schedule for as long as nobody draws otherwise.
func TestPeopleBringMachinesThatAreWaitedFor(t *testing.T) {
	if r := run(t, simulation.Options{Seed: 992, Machines: true}); r.Broken != "" {
		t.Error(r.Broken)
	}
}

func TestASeedReplays(t *testing.T) {
	var told [2]string
	for i := range told {
		run(t, simulation.Options{Seed: 12, Machines: true, Log: func(format string, args ...any) {
			for _, a := range args {
				if s, ok := a.(string); ok {
					told[i] += s
				}
			}
			told[i] += format
		}})
	}
	if told[0] != told[1] || told[0] == "" {
		t.Error("the same seed made two schedules")
	}
}
