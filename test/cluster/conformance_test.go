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
	runSuite(t, os.Getenv("FAIRLEAD_CONFORMANCE_RUN"), strings.Fields(os.Getenv("FAIRLEAD_CONFORMANCE_FLAGS"))...)
}
