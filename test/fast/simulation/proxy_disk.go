package simulation

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
)

const stateDir = "state"

// disk is a checkpoint.FS with one directory. A power failure loses data that was not synced.
type disk struct {
	h             *host
	files, synced map[string]*inode
}

type inode struct{ data, synced []byte }

func newDisk(h *host) *disk { return &disk{h, map[string]*inode{}, map[string]*inode{}} }

// losePower simulates a power failure by reverting the directory to its last fsync. Each file keeps
// a random part of the data appended since its own last fsync.
func (d *disk) losePower() {
	d.files = maps.Clone(d.synced)
	keep := d.h.w.n(3) // Keep none, half or all of the unsynced data.
	for _, f := range d.files {
		if tail, appended := bytes.CutPrefix(f.data, f.synced); appended {
			f.synced = append(f.synced, tail[:len(tail)*keep/2]...)
		}
		f.data = slices.Clone(f.synced)
	}
}

// checkpoint returns the checkpoint that a new process would read, or nil.
func (d *disk) checkpoint() *checkpoint.Checkpoint {
	c, err := checkpoint.Read(d, stateDir, d.h.name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		d.h.w.failf("%s has an invalid checkpoint: %v", d.h.name, err)
	}
	return c
}

// serves reports whether the checkpoint contains a frontend.
func (d *disk) serves(f lb.FrontendID) bool { return slices.Contains(d.frontends(), f) }

// durable returns a read-only view of the data that survives any power failure.
func (d *disk) durable() *disk {
	out := newDisk(d.h)
	for name, f := range d.synced {
		out.files[name] = &inode{data: f.synced}
	}
	return out
}

// frontends returns the frontends that a new process would serve from the checkpoint.
func (d *disk) frontends() []lb.FrontendID {
	b := translate.New(translate.Options{ProxyPool: proxyPool})
	if c := d.checkpoint(); c != nil {
		for change := range c.Objects.All {
			b.Set(change.Object)
		}
	}
	return (&plane{config: b.Config()}).frontends()
}

func (d *disk) OpenFile(name string, flag int) (checkpoint.File, error) {
	if flag&os.O_TRUNC != 0 {
		d.files[name] = &inode{}
	}
	_, err := d.ReadFile(name)
	return &openFile{inode: d.files[name], w: d.h.w}, err
}

func (d *disk) ReadFile(name string) ([]byte, error) {
	if f := d.files[name]; f != nil {
		return f.data, nil
	}
	return nil, fs.ErrNotExist
}

func (d *disk) Size(name string) (int64, error) {
	data, err := d.ReadFile(name)
	return int64(len(data)), err
}

func (d *disk) Rename(from, to string) error { d.files[to] = d.files[from]; return d.Remove(from) }
func (d *disk) Remove(name string) error     { delete(d.files, name); return nil }
func (d *disk) MkdirAll(string) error        { return nil }
func (d *disk) SyncDir(string) error         { d.synced = maps.Clone(d.files); return nil }

type openFile struct {
	*inode
	w      *World
	offset int
}

func (f *openFile) Write(b []byte) (int, error) {
	overwritten := copy(f.data[f.offset:], b)
	f.data = append(f.data, b[overwritten:]...)
	f.offset += len(b)
	return len(b), nil
}

func (f *openFile) Sync() error {
	if f.synced == nil || !f.w.hasBug(CheckpointNotSynced) {
		f.synced = append(f.synced[:0], f.data...)
	}
	return nil
}

func (f *openFile) Close() error { return nil }

// unreadableDisk fails every read, so that a restarted proxy cannot load its checkpoint.
type unreadableDisk struct{ checkpoint.FS }

func (unreadableDisk) ReadFile(string) ([]byte, error) { return nil, fs.ErrPermission }
