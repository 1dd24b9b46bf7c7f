package resolve

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"time"
)

// saveDelay is how long changes are batched before the cache file is written.
const saveDelay = time.Second

// readFile reads the cache file. It returns nil if path is empty or does not exist.
func readFile(path string) (map[string][]netip.Addr, error) {
	if path == "" {
		return nil, nil
	}
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out map[string][]netip.Addr
	if err := json.Unmarshal(text, &out); err != nil {
		return nil, fmt.Errorf("reading %s: %w", path, err)
	}
	return out, nil
}

// writeFile atomically replaces the cache file, which preserves the resolved addresses of targets' DNS names
// across restarts of the proxy.
func writeFile(path string, names map[string][]netip.Addr) error {
	text, err := json.Marshal(names)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

// scheduleSave writes the cache file after saveDelay. The caller must hold r.mu.
func (r *Resolver) scheduleSave() {
	if r.opts.File == "" || r.savePending {
		return
	}
	r.savePending = true
	time.AfterFunc(saveDelay, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.savePending && !r.closed {
			r.write()
		}
	})
}

// write writes the cache file immediately. The caller must hold r.mu.
func (r *Resolver) write() {
	r.savePending = false
	if err := writeFile(r.opts.File, r.snapshot()); err != nil {
		r.opts.Logger.Warn("failed to write DNS cache file", "err", err)
	}
}
