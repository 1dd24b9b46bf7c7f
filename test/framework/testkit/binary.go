package testkit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// KubeBinaryEnv names the environment variable with the path of the kube binary.
const KubeBinaryEnv = "FAIRLEAD_KUBE"

// ErrNoKubeBinary indicates that the kube binary has not been built.
var ErrNoKubeBinary = errors.New("no kube binary; run `make kube`")

// KubeBinary returns the absolute path of the kube binary. An empty path defaults to
// $FAIRLEAD_KUBE, and then to bin/kube in the module root.
func KubeBinary(path string) (string, error) {
	if path == "" {
		path = os.Getenv(KubeBinaryEnv)
	}
	if path == "" {
		root, err := ModuleRoot()
		if err != nil {
			return "", fmt.Errorf("%w (%w)", ErrNoKubeBinary, err)
		}
		path = filepath.Join(root, "bin", "kube")
	}
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w (%w)", ErrNoKubeBinary, err)
	}
	return path, nil
}

// ModuleRoot returns the root directory of the main module, searching upward from the working
// directory.
func ModuleRoot() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		mod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
		if err == nil && bytes.HasPrefix(mod, []byte("module fairlead.dev/fairlead\n")) {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("%s is not inside the module fairlead.dev/fairlead", start)
		}
	}
}

// Build builds a program of this module, such as "cmd/fairlead", into bin and returns its path.
// All test packages share the result, so the program is linked only when it is out of date.
func Build(ctx context.Context, pkg string) (string, error) {
	root, err := ModuleRoot()
	if err != nil {
		return "", err
	}
	// The lock keeps parallel test packages from writing the same file.
	lock, err := os.Open(filepath.Join(root, pkg))
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", fmt.Errorf("locking %s: %w", pkg, err)
	}
	path := filepath.Join(root, "bin", filepath.Base(pkg))
	cmd := exec.CommandContext(ctx, "go", "build", "-tags=grpcnotrace", "-ldflags=-s", "-o", path, "./"+pkg)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return path, nil
}
