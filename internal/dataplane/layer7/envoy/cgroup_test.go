package envoy

import (
	"runtime"
	"slices"
	"strconv"
	"testing"
)

func TestSupervisorShedsLoadUntilSocketsHaveShrunk(t *testing.T) {
	var state memoryState
	for _, step := range []struct {
		stat     string
		shedding bool
	}{
		{"anon 3000\nsock 0\n", false}, // The overload manager sees the heap.
		{"anon 400\nfile 3000\nsock 2000\n", false},
		{"anon 400\nsock 2300\n", true},
		{"anon 400\nsock 2000\n", true},
		{"anon 400\nsock 1500\n", false},
	} {
		state = state.next(parseMemoryStat(step.stat), 3200)
		if state.shedding != step.shedding {
			t.Errorf("after %q, shedding is %v", step.stat, state.shedding)
		}
	}
}

func TestSupervisorBoundsWorkers(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(64))
	for want, s := range map[int]Supervisor{
		DefaultWorkers: {Command: []string{"envoy"}},
		16:             {Command: []string{"envoy"}, Workers: 16},
		2:              {Command: []string{"envoy", "--concurrency", "2"}, Workers: 16},
	} {
		args := s.command(t.Context(), "admin.sock").Args
		values := args[slices.Index(args, "--concurrency")+1:]
		if values[0] != strconv.Itoa(want) || slices.Contains(values, "--concurrency") {
			t.Errorf("got the arguments %q, want %d workers", args, want)
		}
	}
}
