package proxy

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"fairlead.dev/fairlead/internal/proxy/checkpoint"
)

// DataplaneFile returns the path of the file that names the layer 4 data plane that a proxy last used.
// Proxies can share a network namespace, so the rules on the host do not show which proxy left them.
func DataplaneFile(dir, proxy string) string { return filepath.Join(dir, proxy+".dataplane") }

// purgePreviousDataplane removes the kernel rules of this proxy's previous data plane, if it used a
// different one. They would keep forwarding to outdated targets. The caller must hold the lock.
func (o *Options) purgePreviousDataplane(ctx context.Context) error {
	if o.StateDir == "" || o.NewDataplane == nil {
		return nil
	}
	file := DataplaneFile(o.StateDir, o.Name)
	content, err := os.ReadFile(file)
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			o.Logger.Warn("failed to read the name of the previous data plane; assuming that it is unchanged", "err", err)
		}
		return nil
	}
	previous := string(content)
	if previous == o.Dataplane.Name() {
		return nil
	}

	o.Logger.Info("the data plane has changed; cleaning up the previous one", "previous", previous)
	dp, err := o.NewDataplane(previous)
	if err == nil {
		err = errors.Join(purge(dp), dp.Close(ctx))
	}
	if err != nil {
		const fix = "run `fairlead proxy cleanup --dataplane %s` as root, and delete %s"
		return fmt.Errorf("cleaning up the previous data plane: %w; "+fix, err, previous, file)
	}
	return nil
}

// recordDataplane saves the name of the data plane for the next process. Call it only once the data
// plane has shown that it works on this host, because the next process may have to purge it.
func (o *Options) recordDataplane() {
	if o.StateDir == "" || o.NewDataplane == nil {
		return
	}
	err := checkpoint.ReplaceFile(o.env.Disk, DataplaneFile(o.StateDir, o.Name), []byte(o.Dataplane.Name()), checkpoint.Synced)
	if err != nil {
		o.Logger.Warn("failed to save the name of the data plane; run `fairlead proxy cleanup` before you change it", "err", err)
	}
}
