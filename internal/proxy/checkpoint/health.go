package checkpoint

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"fairlead.dev/fairlead/internal/model/lb"
)

// The health file lists the failing health checks. A proxy sends traffic to targets that it has not
// checked yet, so without this file it would use dead nodes after a restart. The file is written
// without fsync.

// HealthPath returns the path of the file in which a proxy saves its failing health checks.
func HealthPath(dir, proxy string) string { return filepath.Join(dir, proxy+".unhealthy") }

// SaveHealth saves the failing health checks in h to disk, unless they are the same as in the
// previous call.
func (f *Writer) SaveHealth(h lb.Health) error {
	probes := h.Unhealthy()
	slices.SortFunc(probes, compareProbes)
	if f.savedHealth != nil && slices.Equal(*f.savedHealth, probes) {
		return nil
	}
	f.savedHealth = &probes // A failed write is not retried until the set of failing health checks changes.
	path := HealthPath(filepath.Dir(f.path), f.header.Proxy)
	b, err := json.Marshal(probes)
	if err == nil {
		err = ReplaceFile(f.disk, path, b, Buffered)
	}
	if errors.Is(err, fs.ErrNotExist) && len(probes) == 0 {
		return nil // The state directory does not exist yet, and there is nothing to save.
	}
	if err != nil {
		return fmt.Errorf("saving health check results: %w", err)
	}
	return nil
}

func (f *Writer) removeHealth() error {
	f.savedHealth = nil
	err := f.disk.Remove(HealthPath(filepath.Dir(f.path), f.header.Proxy))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// ReadHealth returns the saved failing probes. The error wraps fs.ErrNotExist if there is no health
// file.
func ReadHealth(disk FS, dir, proxy string) ([]lb.Probe, error) {
	b, err := disk.ReadFile(HealthPath(dir, proxy))
	if err != nil {
		return nil, err
	}
	var probes []lb.Probe
	if err := json.Unmarshal(b, &probes); err != nil {
		return nil, fmt.Errorf("decoding saved health check results: %w", err)
	}
	return probes, nil
}

func compareProbes(a, b lb.Probe) int {
	if c := a.Address.Compare(b.Address); c != 0 {
		return c
	}
	return strings.Compare(fmt.Sprintf("%#v", a.Check), fmt.Sprintf("%#v", b.Check))
}
