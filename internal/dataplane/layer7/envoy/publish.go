package envoy

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
)

const (
	supervisorFile        = "envoy-supervisor"
	partialSupervisorFile = supervisorFile + ".new"
)

// PublishSupervisor atomically replaces the program in dir that Envoy's Pod mounts. Running copies are unaffected.
func PublishSupervisor(program, dir string) error {
	path, partial := filepath.Join(dir, supervisorFile), filepath.Join(dir, partialSupervisorFile)
	defer os.Remove(partial)
	if err := copyProgram(program, partial); err != nil {
		return err
	}

	_ = syscall.Rmdir(path) // A container runtime creates a directory if the source of a mount is missing.
	return os.Rename(partial, path)
}

// UnpublishSupervisor removes the files of PublishSupervisor.
func UnpublishSupervisor(dir string) error {
	return errors.Join(os.RemoveAll(filepath.Join(dir, partialSupervisorFile)), os.RemoveAll(filepath.Join(dir, supervisorFile)))
}

// copyProgram copies an executable and syncs it to disk. PublishSupervisor then renames the copy to the file
// that Envoy's Pod mounts as its supervisor.
func copyProgram(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Chmod(0o755), target.Sync(), target.Close())
}
