// Package seeds runs the rounds of a randomized test so that a failure can be replayed.
package seeds

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"testing"
)

// Run calls round with consecutive seeds, each in a subtest that is named after its seed. FAIRLEAD_SEED replaces the
// first seed, which is 1, and FAIRLEAD_ROUNDS replaces rounds.
func Run(t *testing.T, rounds uint64, round func(t *testing.T, seed uint64)) {
	first := fromEnv(t, "FAIRLEAD_SEED", 1)
	for i := range fromEnv(t, "FAIRLEAD_ROUNDS", rounds) {
		t.Run(fmt.Sprint("seed=", first+i), func(t *testing.T) { round(t, first+i) })
	}
}

func fromEnv(t *testing.T, name string, fallback uint64) uint64 {
	number, err := strconv.ParseUint(cmp.Or(os.Getenv(name), fmt.Sprint(fallback)), 10, 64)
	if err != nil {
		t.Fatalf("%s is invalid: %v", name, err)
	}
	return number
}
