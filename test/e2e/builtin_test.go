//go:build e2e

package e2e

import "testing"

// TestStory is `fairlead demo --check`: the same steps on the same code, with the hub away for a shorter time.
func TestStory(t *testing.T) { tell(t, "builtin") }
