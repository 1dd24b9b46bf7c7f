package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/types"
)

// compactAfter is how many bytes may be appended before the file is written anew.
const compactAfter = 1 << 20

// Header is the first line of a last-good file: who wrote it, under which hub.
type Header struct {
	Format   string    `json:"format"`
	Proxy    string    `json:"proxy"`
	Pool     string    `json:"pool"`
	ProxyUID types.UID `json:"proxyUID,omitempty"`
	HubUID   string    `json:"hubUID,omitempty"`
	Boot     string    `json:"boot,omitempty"`
}

// Checkpoint is what a last-good file holds.
type Checkpoint struct {
	Header
	Hub      watch.HubIdentity
	Versions watch.Versions
	Objects  watch.Objects
}

// Identity is the one that the file holds.
func (g *Checkpoint) Identity() watch.HubIdentity {
	m := g.Hub
	m.Versions = g.Versions
	return m
}

// Writer is the last-good inputs on disk: a snapshot of the objects that the
// Program is built from, and after it what changed since, batch by batch. A
// batch counts once its last line is whole. It holds no Secrets. One goroutine uses it.
type Writer struct {
	disk          FS
	path          string
	header        Header
	memory        watch.HubIdentity
	through       watch.Versions
	objects       watch.Objects
	identityState identityState
	// resumed: it holds what another process wrote.
	resumed bool
	// lacks: something of objects is not written yet. blank: its mark is there, and is; else marked is what this process noted there.
	lacks, blank bool
	marked       watch.HubIdentity
	// found is what was kept last of the checks' findings; nil: nothing by this process.
	found    *[]lb.Probe
	appended int
	size     int
	out      File
}

// identityState describes how the hub identity in memory differs from the one on disk.
type identityState int

const (
	identitySaved identityState = iota
	// identityChanged needs a write.
	identityChanged
	// freezeChanged needs a synced write, because the proxy became frozen or resynchronized.
	freezeChanged
)

// NewWriter returns the file of that header's proxy in a directory. It is written anew at the first write.
func NewWriter(disk FS, dir string, h Header) *Writer {
	h.Format = fileFormat
	return &Writer{disk: disk, path: filepath.Join(dir, h.Proxy+".last-good"), header: h, objects: watch.NewObjects()}
}

// Resume has the next write keep what another process wrote.
func (f *Writer) Resume(g *Checkpoint) {
	for r := range g.Objects {
		f.objects[r] = maps.Clone(g.Objects[r])
	}
	f.memory, f.through, f.resumed = g.Identity(), g.Versions, true
	f.memory.Versions = watch.Versions{}
	f.header.HubUID, f.header.ProxyUID = f.memory.HubUID, f.memory.ProxyUID
}

// Resumed reports whether the Writer continues another process's checkpoint.
func (f *Writer) Resumed() bool { return f.resumed }

// Frozen reports whether the hub identity that was last set is frozen.
func (f *Writer) Frozen() bool { return f.memory.Frozen != "" }

// FreezeSaved reports whether the checkpoint on disk agrees with Frozen.
func (f *Writer) FreezeSaved() bool { return f.identityState != freezeChanged }

// SetIdentity says by what the hub is known, of which the next writes are.
func (f *Writer) SetIdentity(m watch.HubIdentity) {
	m.Versions = watch.Versions{}
	if m == f.memory {
		return
	}
	f.identityState = max(f.identityState, identityChanged)
	if f.memory.Frozen != m.Frozen {
		f.identityState = freezeChanged
	}
	f.memory = m
	if f.header.HubUID != m.HubUID || f.header.ProxyUID != m.ProxyUID {
		f.header.HubUID, f.header.ProxyUID = m.HubUID, m.ProxyUID
		f.Close()
	}
}

// SaveIdentity writes what identify said. It is no batch, and worth no rewriting of the whole file.
func (f *Writer) SaveIdentity() error {
	switch f.identityState {
	case identitySaved:
		return nil
	case freezeChanged:
		return f.Write(nil, f.through, Synced)
	}
	return f.Write(nil, f.through, Buffered)
}

func (f *Writer) Close() {
	if f.out != nil {
		f.out.Close()
		f.out = nil
	}
}

// Write adds a batch; synced: it returns once the batch would survive a power cut.
// After an error the whole file is written anew by the next write.
func (f *Writer) Write(changes []watch.Change, through watch.Versions, durable Durability) error {
	f.Stage(changes)
	f.through, f.lacks = through, f.lacks || len(changes) > 0
	if f.out == nil || f.appended > max(compactAfter, f.size) {
		f.Close()
		return f.rewrite(through)
	}
	var b bytes.Buffer
	if _, err := encodeBatch(&b, slices.Values(changes), through, f.memory); err != nil {
		return err
	}
	n, err := f.out.Write(b.Bytes())
	f.appended += n
	if err == nil && (durable == Synced || !f.blank) {
		err = f.out.Sync()
	}
	if err == nil {
		err = f.blankMark()
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("writing last-good file %s: %w", f.path, err)
	}
	f.identityState, f.lacks = identitySaved, false
	return nil
}

// Stage records changes without writing them.
func (f *Writer) Stage(changes []watch.Change) {
	for _, c := range changes {
		f.objects.Apply(c)
	}
}

// Durability of a write.
type Durability int

const (
	Buffered Durability = iota
	Synced
)

// rewrite writes the whole file beside the old one and puts it in its place, synced.
func (f *Writer) rewrite(through watch.Versions) (err error) {
	defer func() {
		if err != nil {
			f.Close()
			err = fmt.Errorf("writing last-good file %s: %w", f.path, err)
		}
	}()
	if err := f.disk.MkdirAll(filepath.Dir(f.path)); err != nil {
		return err
	}
	next := f.path + ".new"
	out, err := f.disk.OpenFile(next, os.O_CREATE|os.O_WRONLY|os.O_TRUNC)
	if err != nil {
		return err
	}
	f.out = out
	size, err := encode(out, &Checkpoint{f.header, f.memory, through, f.objects})
	if err != nil {
		return err
	}
	if err := out.Sync(); err != nil {
		return err
	}
	if err := f.disk.Rename(next, f.path); err != nil {
		return err
	}
	if err := f.disk.SyncDir(filepath.Dir(f.path)); err != nil {
		return err
	}
	if err := f.blankMark(); err != nil {
		return err
	}
	f.size, f.appended, f.identityState, f.lacks = size, 0, identitySaved, false
	return nil
}

// Remove takes the file away: what it says must not be served again.
func (f *Writer) Remove() error {
	f.Close()
	if err := f.disk.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing last-good file: %w", err)
	}
	if err := f.removeMark(); err != nil {
		return fmt.Errorf("removing the mark beside the last-good file: %w", err)
	}
	if err := f.forgetFindings(); err != nil {
		return fmt.Errorf("removing what checks found: %w", err)
	}
	if err := f.disk.SyncDir(filepath.Dir(f.path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing last-good file: %w", err)
	}
	return nil
}

// Read reads the last-good file of a proxy in a directory, and its mark; fs.ErrNotExist where there is no file.
func Read(disk FS, dir, proxy string) (*Checkpoint, error) {
	path := filepath.Join(dir, proxy+".last-good")
	b, err := disk.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading last-good file: %w", err)
	}
	g, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("reading last-good file %s: %w", path, err)
	}
	m, err := readMark(disk, dir, proxy)
	if err != nil {
		return nil, err
	}
	if m != nil {
		g.Hub = *m
	}
	return g, nil
}
