package command

import (
	"errors"
	"strings"
	"testing"

	"fairlead.dev/fairlead/internal/install"
)

// A cluster could otherwise hide the ranges that it was granted.
func TestJoinEscapesTextFromCluster(t *testing.T) {
	const hostile, escaped = "x\x1b[2J", `x\x1b[2J`

	var progress, failure strings.Builder
	progressTo(&progress)("Waiting for the agent: " + hostile)
	printError(&failure, errors.New(hostile+"\nadvice"))
	result := describeJoin(&install.Joined{Tenant: "a", PreviousImage: hostile, Image: "new"})

	for _, text := range []string{progress.String(), failure.String(), result} {
		if !strings.Contains(text, escaped) {
			t.Errorf("got %q, want it to contain %q", text, escaped)
		}
	}
	if !strings.HasSuffix(failure.String(), "\nadvice\n") {
		t.Errorf("the error %q has lost its lines", failure.String())
	}
}
