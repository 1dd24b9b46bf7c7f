//go:build long

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"fairlead.dev/fairlead/test/framework/kubetest"
	"fairlead.dev/fairlead/test/framework/testkit"
)

// fromEnv is the environment variable that overrides the commit to upgrade from.
const fromEnv = "FAIRLEAD_UPGRADE_FROM"

// sourceDirs lists the directories that are compared to decide whether two versions differ.
var sourceDirs = []string{"api", "cmd", "internal", "config"}

// buildBinaries builds the old version from one of the commits, and the new one from the working tree.
func buildBinaries(t *testing.T, commits []string) (commit, before, now string) {
	t.Helper()
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	if commit, err = chooseBaseline(root, commits); err != nil {
		t.Fatal(err)
	}
	before, err = Build(commit, "cmd/fairlead")
	kubetest.Must(t, err)
	return commit, before, kubetest.Build(t, "cmd/fairlead")
}

// candidates returns the commits that the test may upgrade from, newest first.
func candidates(t *testing.T) []string {
	t.Helper()
	if commit := os.Getenv(fromEnv); commit != "" {
		return []string{commit}
	}
	return []string{Baseline()}
}

// chooseBaseline returns the full hash of the first commit whose code differs from the working
// tree.
func chooseBaseline(root string, commits []string) (string, error) {
	for _, commit := range commits {
		commit, err := resolve(root, commit)
		if err != nil {
			return "", err
		}
		if _, err := run(root, "git", append([]string{"diff", "--quiet", commit, "--"}, sourceDirs...)...); err != nil {
			return commit, nil
		}
	}
	return "", fmt.Errorf("commits %v have the same code as the working tree; choose an older baseline", commits)
}

func mustRun(t *testing.T, dir, name string, args ...string) {
	t.Helper()
	if _, err := run(dir, name, args...); err != nil {
		t.Fatal(err)
	}
}

func TestChooseBaseline(t *testing.T) {
	root, err := testkit.ModuleRoot()
	kubetest.Must(t, err)
	dir := t.TempDir()
	mustRun(t, dir, "git", "clone", "--quiet", "--depth=1", "file://"+root, "shallow")
	shallow := filepath.Join(dir, "shallow")
	if _, err := chooseBaseline(shallow, candidates(t)); err == nil || !strings.Contains(err.Error(), "git fetch --unshallow") {
		t.Errorf("shallow clone: got %v, want advice to fetch the history", err)
	}
	if _, err := chooseBaseline(shallow, []string{"HEAD"}); err == nil || !strings.Contains(err.Error(), "same code") {
		t.Errorf("identical baseline: got %v, want an error about the same code", err)
	}
	mustRun(t, shallow, "git", "rm", "-q", "-r", "cmd")
	mustRun(t, shallow, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-q", "-m", "next")
	head, err := run(shallow, "git", "rev-parse", "HEAD~1")
	kubetest.Must(t, err)
	if got, err := chooseBaseline(shallow, []string{"HEAD", "HEAD~1"}); err != nil || got != strings.TrimSpace(head) {
		t.Errorf("got baseline %q (error: %v), want HEAD~1", got, err)
	}
}
