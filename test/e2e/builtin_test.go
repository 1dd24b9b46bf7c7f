//go:build e2e

package e2e

import "testing"

func TestTourBuiltin(t *testing.T) { runTour(t, "builtin") }
