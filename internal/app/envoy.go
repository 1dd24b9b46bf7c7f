package app

import (
	"errors"
	"io"
	"os"

	"fairlead.dev/fairlead/internal/dataplane/layer7/envoy"
)

// EnvoySupervisor implements `fairlead envoy`.
type EnvoySupervisor = envoy.Supervisor

// DefaultEnvoySocketDir returns the directory that a proxy with the default --runtime-dir shares with Envoy.
func DefaultEnvoySocketDir() string {
	return HTTPOptions{RuntimeDir: DefaultRuntimeDir}.envoySocketDir()
}

// CopyExecutable copies this program. Neither its image nor Envoy's has a tool for that.
func CopyExecutable(path string) error {
	source, err := os.Open("/proc/self/exe")
	if err != nil {
		return err
	}
	defer source.Close()

	temporary := path + ".new" // A running copy cannot be overwritten.
	target, err := os.OpenFile(temporary, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, copyErr := io.Copy(target, source)
	if err := errors.Join(copyErr, target.Close()); err != nil {
		return err
	}
	return os.Rename(temporary, path)
}
