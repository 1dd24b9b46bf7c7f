//go:build e2e

package soak

import (
	"cmp"
	"os"
	"strconv"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/kubetest"
)

// Without `make soak`, the test runs the first rounds of this seed.
const defaultSeed, defaultDuration = "3", "30s"

// TestSoak starts rounds until its duration has passed.
func TestSoak(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("FAIRLEAD_SOAK_SEED"), defaultSeed), 10, 64)
	kubetest.Must(t, err)
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("FAIRLEAD_SOAK_DURATION"), defaultDuration))
	kubetest.Must(t, err)
	t.Logf("seed %d: %s", seed, TopologyOf(seed))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("repeat this with: make soak SEED=%d DURATION=%s", seed, duration)
		}
	})

	w := startWorld(t, TopologyOf(seed))
	end := time.Now().Add(duration)
	for round := range Rounds(seed) {
		if !w.play(round) {
			return
		}
		if time.Now().After(end) {
			break
		}
	}
	w.checkLeaks()
	w.checkLogs()
}
