package upgrade

import (
	_ "embed"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"fairlead.dev/fairlead/test/framework/testkit"
)

//go:embed baseline
var baseline string

// Baseline returns the commit that stands for the previous release.
func Baseline() string { return strings.TrimSpace(baseline) }

// Build returns the path of a program, such as "cmd/fairlead", as it was at a commit. It keeps the result in bin.
func Build(commit, pkg string) (string, error) {
	root, err := testkit.ModuleRoot()
	if err != nil {
		return "", err
	}
	commit, err = resolve(root, commit)
	if err != nil {
		return "", err
	}
	program := filepath.Join(root, "bin", path.Base(pkg)+"-"+commit[:12])
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}

	source, err := os.MkdirTemp("", "fairlead-baseline")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(source)
	if _, err := run(root, "git", "archive", "--output="+filepath.Join(source, "source.tar"), commit); err != nil {
		return "", err
	}
	if _, err := run(source, "tar", "-xf", "source.tar"); err != nil {
		return "", err
	}

	// The temporary name keeps a partial program from being reused.
	if err := goBuild(source, "-o", program+".new", "./"+pkg); err != nil {
		return "", err
	}
	return program, os.Rename(program+".new", program)
}

// IsUnchanged reports whether a file has the same content as in the baseline. Its path is relative to the repository.
func IsUnchanged(file string) (bool, error) {
	root, err := testkit.ModuleRoot()
	if err != nil {
		return false, err
	}
	before, err := run(root, "git", "ls-tree", "--object-only", Baseline(), "--", file)
	if err != nil {
		return false, err
	}
	now, err := run(root, "git", "hash-object", "--", file)
	return before == now, err
}

// resolve returns the full hash of a commit.
func resolve(root, commit string) (string, error) {
	out, err := run(root, "git", "rev-parse", "--verify", "--quiet", commit+"^{commit}")
	if err != nil {
		return "", fmt.Errorf("baseline commit %s is not in this clone; run `git fetch --unshallow`, or clone without --depth: %w", commit, err)
	}
	return strings.TrimSpace(out), nil
}

// goBuild uses the flags of "make build", so that it shares the compiled dependencies.
func goBuild(dir string, args ...string) error {
	_, err := run(dir, "go", append([]string{"build", "-tags=grpcnotrace", "-ldflags=-s"}, args...)...)
	return err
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
