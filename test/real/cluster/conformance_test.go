//go:build long

package cluster_test

import (
	"os"
	"strings"
	"testing"
)

// TestConformance runs the Gateway API conformance suite. `make conformance` sets these variables:
//   - FAIRLEAD_CONFORMANCE_RUN is a pattern that selects tests.
//   - FAIRLEAD_CONFORMANCE_FLAGS holds additional flags for the suite.
func TestConformance(t *testing.T) {
	runSelectedTests(t, "standard")
}

// TestExperimentalConformance is like TestConformance, with the CRDs of the experimental channel. It needs
// its own clusters, because those CRDs cannot replace the standard ones.
func TestExperimentalConformance(t *testing.T) {
	runSelectedTests(t, "experimental")
}

func runSelectedTests(t *testing.T, channel string) {
	t.Helper()
	runSuite(t, channel, os.Getenv("FAIRLEAD_CONFORMANCE_RUN"), strings.Fields(os.Getenv("FAIRLEAD_CONFORMANCE_FLAGS"))...)
}
