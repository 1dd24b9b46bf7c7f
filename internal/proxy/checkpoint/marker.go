package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"fairlead.dev/fairlead/internal/proxy/watch"
)

// A proxy detects a hub restore by finding an outdated Proxy status. Updating the status destroys
// that evidence, so the proxy must first record the restore on disk. The marker file makes this
// possible on a full disk: it is preallocated and overwritten in place. Unless blank, it overrides
// the checkpoint's HubIdentity.

// markerSize is the size of the file that records hub restores: one file system block. The content
// fits in the first disk sector, which is written atomically.
const markerSize = 4096

// MarkerPath returns the path of the file in which a proxy records a hub restore if its disk is
// full.
func MarkerPath(dir, proxy string) string { return filepath.Join(dir, proxy+".marker") }

// WriteMarker saves the identity of the current hub, and whether the checkpoint is out of date, in
// a small preallocated file (the marker). It works even if the disk is too full to write the
// checkpoint. It does nothing if neither file exists.
func (f *Writer) WriteMarker() error {
	m := f.identity
	m.Stale = m.Stale || f.dirty
	if f.marked == m {
		return nil
	}
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	err = f.overwriteMarker(b)
	if errors.Is(err, fs.ErrNotExist) {
		if _, none := f.disk.Size(f.path); errors.Is(none, fs.ErrNotExist) {
			return nil
		}
	}
	if err != nil {
		return fmt.Errorf("writing the file that records hub restores: %w", err)
	}
	f.marked = m
	return nil
}

// clearMarker blanks the file that records hub restores, so that the hub identity in the checkpoint
// applies again. It creates the file if needed. The checkpoint must already be flushed to disk.
func (f *Writer) clearMarker() error {
	if f.markerBlank {
		return nil
	}
	err := f.overwriteMarker(nil)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errMarkerSize) {
		err = f.createMarker()
	}
	if err != nil {
		return fmt.Errorf("writing the file that records hub restores: %w", err)
	}
	f.markerBlank, f.marked = true, watch.HubIdentity{}
	return nil
}

var errMarkerSize = errors.New("the file has an unexpected size")

// overwriteMarker writes text to the file that records hub restores. It overwrites the file in
// place, which works even on a full disk.
func (f *Writer) overwriteMarker(text []byte) (err error) {
	path := MarkerPath(filepath.Dir(f.path), f.header.Proxy)
	out, err := f.disk.OpenFile(path, os.O_WRONLY)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if size, err := f.disk.Size(path); err != nil {
		return err
	} else if size != markerSize || len(text) > markerSize {
		return errMarkerSize
	}
	f.markerBlank, f.marked = false, watch.HubIdentity{} // Forget the cached file content, in case the write fails partway.
	if _, err := out.Write(padded(text)); err != nil {
		return err
	}
	return out.Sync()
}

func padded(text []byte) []byte {
	return append(text, bytes.Repeat([]byte(" "), markerSize-len(text))...)
}

func (f *Writer) createMarker() error {
	return ReplaceFile(f.disk, MarkerPath(filepath.Dir(f.path), f.header.Proxy), padded(nil), Synced)
}

func (f *Writer) removeMarker() error {
	f.markerBlank, f.marked = false, watch.HubIdentity{}
	err := f.disk.Remove(MarkerPath(filepath.Dir(f.path), f.header.Proxy))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// readMarker reads the file that records hub restores. It returns the hub identity saved there, or
// nil if the file is blank or missing.
func readMarker(disk FS, dir, proxy string) (*watch.HubIdentity, error) {
	path := MarkerPath(dir, proxy)
	b, err := disk.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the file that records hub restores: %w", err)
	}
	if len(bytes.TrimSpace(b)) == 0 {
		return nil, nil
	}
	m := &watch.HubIdentity{}
	if err := json.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("decoding %s, the file that records hub restores: %w", path, err)
	}
	return m, nil
}
