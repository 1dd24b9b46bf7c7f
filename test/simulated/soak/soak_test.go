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

// Without `make soak`, the test runs the first round of this seed, in which a proxy loses the hub. CI has no time for
// a second round, so the long parts soak and random-soak run the others.
const defaultSeed, defaultDuration = "111", "30s"

func TestSoak(t *testing.T) {
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("FAIRLEAD_SOAK_SEED"), defaultSeed), 10, 64)
	kubetest.Must(t, err)
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("FAIRLEAD_SOAK_DURATION"), defaultDuration))
	kubetest.Must(t, err)
	soak(t, seed, duration)
}
