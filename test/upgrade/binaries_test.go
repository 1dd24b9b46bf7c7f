//go:build long

package upgrade

import (
	"fmt"
	"os"
	"os/exec"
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
	before = filepath.Join(root, "bin", "fairlead-"+commit[:12])
	if _, err := os.Stat(before); err != nil {
		source := t.TempDir()
		archive := filepath.Join(source, "source.tar")
		mustRun(t, root, "git", "archive", "--format=tar", "--output="+archive, commit)
		mustRun(t, source, "tar", "-xf", archive)
		// Build under a temporary name so that a partial binary is never cached.
		mustRun(t, source, "go", "build", "-o", before+".new", "./cmd/fairlead")
		kubetest.Must(t, os.Rename(before+".new", before))
	}
	return commit, before, kubetest.Build(t, "cmd/fairlead")
}

// candidates returns the commits that the test may upgrade from, newest first.
func candidates(t *testing.T) []string {
	t.Helper()
	if commit := os.Getenv(fromEnv); commit != "" {
		return []string{commit}
	}
	b, err := os.ReadFile("baseline")
	kubetest.Must(t, err)
	return strings.Fields(string(b))
}

// chooseBaseline returns the full hash of the first commit whose code differs from the working
// tree.
func chooseBaseline(root string, commits []string) (string, error) {
	for _, commit := range commits {
		out, err := run(root, "git", "rev-parse", "--verify", "--quiet", commit+"^{commit}")
		if err != nil {
			return "", fmt.Errorf("baseline commit %s is not in this clone; run `git fetch --unshallow`, or clone without --depth: %w", commit, err)
		}
		commit = strings.TrimSpace(out)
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

func run(dir, name string, args ...string) (string, error) {
	c := exec.Command(name, args...)
	c.Dir, c.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	out, err := c.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, out)
	}
	return string(out), nil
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
