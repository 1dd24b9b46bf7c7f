package testkit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

// Snapshot is a copy of a control plane's etcd data. It is stored in the control plane's directory
// and removed with it.
type Snapshot struct{ dir string }

// SaveSnapshot copies the data of a running control plane. etcd is paused during the copy.
func (c *ControlPlane) SaveSnapshot() (_ Snapshot, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dir, err := os.MkdirTemp(c.dir, "copy-")
	if err != nil {
		return Snapshot{}, fmt.Errorf("saving a snapshot of %s: %w", c.options.Name, err)
	}
	if err := c.etcd.Pause(); err != nil {
		return Snapshot{}, fmt.Errorf("saving a snapshot of %s: %w", c.options.Name, err)
	}
	// The copy is crash-consistent, so etcd can recover from it.
	err = copyData(dir, c.path("etcd"))
	if err := errors.Join(err, c.etcd.Resume()); err != nil {
		return Snapshot{}, fmt.Errorf("saving a snapshot of %s: %w", c.options.Name, err)
	}
	return Snapshot{dir}, nil
}

// Restore restarts the control plane from a snapshot, with the same addresses and keys, and waits
// until it is ready. It raises the etcd revision by bump, as recommended for restores, so that
// resource versions are not reused. It does not restart the nodes.
func (c *ControlPlane) Restore(ctx context.Context, from Snapshot, bump int) error {
	return c.restartWithData(ctx, "restoring a snapshot of", func() error { return copyData(c.path("etcd"), from.dir) }, bump)
}

// Wipe restarts the control plane with an empty etcd and waits until it is ready. This simulates a
// new cluster with the same addresses and keys. Existing ServiceAccount tokens become invalid. It
// does not restart the nodes.
func (c *ControlPlane) Wipe(ctx context.Context) error {
	return c.restartWithData(ctx, "wiping", func() error { return nil }, 0)
}

// restartWithData stops the control plane, deletes the etcd data, calls writeData and starts the
// control plane again.
func (c *ControlPlane) restartWithData(ctx context.Context, operation string, writeData func() error, bump int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("not ready after %s", readyTimeout))
	defer cancel()
	steps := []func() error{
		c.controllers.Kill, c.apiServer.Kill, c.etcd.Kill,
		func() error { return os.RemoveAll(c.path("etcd")) },
		writeData,
		c.etcd.Start,
		func() error { return c.bumpRevision(ctx, bump) },
		c.apiServer.Start, c.controllers.Start,
		func() error { return c.waitReady(ctx) },
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("%s %s: %w", operation, c.options.Name, err)
		}
	}
	return nil
}

// bumpRevision raises the etcd revision by n.
func (c *ControlPlane) bumpRevision(ctx context.Context, n int) error {
	put := func(ctx context.Context) error {
		body := bytes.NewReader([]byte(`{"key":"YnVtcA==","value":""}`)) // The key is "bump", which the API server does not use.
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url("http", c.ports.etcd)+"/v3/kv/put", body)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err == nil && resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: %s", resp.Status, text)
		}
		return err
	}
	for i := range n {
		err := error(nil)
		if i == 0 { // etcd may still be starting.
			err = poll.Until(ctx, 20*time.Millisecond, "etcd", put)
		} else {
			err = put(ctx)
		}
		if err != nil {
			return fmt.Errorf("raising etcd's revision: %w", err)
		}
	}
	return nil
}

// copyData copies an etcd data directory. etcd must be stopped or paused.
func copyData(to, from string) error {
	return filepath.WalkDir(from, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		switch {
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, rel), 0o700)
		case strings.HasSuffix(rel, ".tmp"):
			return nil // Skip the empty preallocated WAL segment.
		}
		return copyFile(filepath.Join(to, rel), path)
	})
}

func copyFile(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}
