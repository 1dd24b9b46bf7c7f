//go:build long

package soak

import (
	"testing"
	"time"
)

// TestRandomSoak tries a seed that no earlier run has tried.
func TestRandomSoak(t *testing.T) { soak(t, uint64(time.Now().Unix()), 10*time.Minute) }
