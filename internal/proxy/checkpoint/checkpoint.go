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

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/types"
)

// compactAfter is the minimum number of appended bytes that triggers a rewrite of the file.
const compactAfter = 1 << 20

// Header is the first line of a checkpoint. It identifies the proxy and its hub.
type Header struct {
	Format     string    `json:"format"`
	Proxy      string    `json:"proxy"`
	Pool       string    `json:"pool"`
	ProxyUID   types.UID `json:"proxyUID,omitempty"`
	HubUID     string    `json:"hubUID,omitempty"`
	InstanceID string    `json:"instanceID,omitempty"`
}

// Checkpoint is the decoded content of a checkpoint file.
type Checkpoint struct {
	Header
	Hub      watch.HubIdentity
	Versions watch.Versions
	Objects  watch.Objects
}

// Identity returns the saved hub identity, including its resource versions.
func (g *Checkpoint) Identity() watch.HubIdentity {
	m := g.Hub
	m.Versions = g.Versions
	return m
}

// Writer writes a checkpoint: a snapshot of the watched objects, followed by batches of changes. A
// batch is valid once its last line is complete. The file contains no Secrets. A Writer is not safe
// for concurrent use.
type Writer struct {
	disk          FS
	path          string
	header        Header
	identity      watch.HubIdentity
	versions      watch.Versions
	objects       watch.Objects
	identityState identityState
	resumed       bool
	// dirty is true if objects has unwritten changes. markerBlank is true if the marker file is known
	// to be empty, and marked is the hub identity last written to it. The marker file stores the hub
	// identity when the disk is too full for a checkpoint.
	dirty, markerBlank bool
	marked             watch.HubIdentity
	// savedHealth is the last list of failing probes that this process saved, or nil.
	savedHealth *[]lb.Probe
	appended    int
	size        int
	out         File
}

// identityState describes how the hub identity in memory differs from the one on disk.
type identityState int

const (
	identitySaved identityState = iota
	identityChanged
	// freezeChanged means that recovery from a hub restore or replacement began or ended, which
	// requires an fsync.
	freezeChanged
)

// NewWriter returns a Writer for the checkpoint of h.Proxy in dir. Its first write replaces the
// file.
func NewWriter(disk FS, dir string, h Header) *Writer {
	h.Format = fileFormat
	return &Writer{disk: disk, path: filepath.Join(dir, h.Proxy+".checkpoint"), header: h, objects: watch.NewObjects()}
}

// Resume loads another process's checkpoint, so that the next write preserves its content.
func (f *Writer) Resume(g *Checkpoint) {
	for r := range g.Objects {
		f.objects[r] = maps.Clone(g.Objects[r])
	}
	f.identity, f.versions, f.resumed = g.Identity(), g.Versions, true
	f.identity.Versions = watch.Versions{}
	f.header.HubUID, f.header.ProxyUID = f.identity.HubUID, f.identity.ProxyUID
}

// Resumed reports whether the Writer continues another process's checkpoint.
func (f *Writer) Resumed() bool { return f.resumed }

// Frozen reports whether, as of the last SetIdentity, the proxy is recovering from a hub restore or
// replacement.
func (f *Writer) Frozen() bool { return f.identity.Frozen != "" }

// SetIdentity sets the hub identity that later writes record: the values with which a restarted proxy detects
// that the hub was restored or replaced, and whether it was already recovering from that. If the hub's or the
// Proxy's UID has changed, the next write replaces the whole file, because the header holds them.
func (f *Writer) SetIdentity(m watch.HubIdentity) {
	m.Versions = watch.Versions{}
	if m == f.identity {
		return
	}
	f.identityState = max(f.identityState, identityChanged)
	if f.identity.Frozen != m.Frozen {
		f.identityState = freezeChanged
	}
	f.identity = m
	if f.header.HubUID != m.HubUID || f.header.ProxyUID != m.ProxyUID {
		f.header.HubUID, f.header.ProxyUID = m.HubUID, m.ProxyUID
		f.Close()
	}
}

// SaveIdentity writes the hub identity if it has changed.
func (f *Writer) SaveIdentity() error {
	switch f.identityState {
	case identitySaved:
		return nil
	case freezeChanged:
		return f.Write(nil, f.versions, Synced)
	}
	return f.Write(nil, f.versions, Buffered)
}

// Close closes the checkpoint file. A later Write rewrites the whole file.
func (f *Writer) Close() {
	if f.out != nil {
		f.out.Close()
		f.out = nil
	}
}

// Write appends a batch of changes to the checkpoint. If durable is Synced, Write returns only once
// the batch is on disk. After an error, the next call rewrites the whole file.
func (f *Writer) Write(changes []watch.Change, versions watch.Versions, durable Durability) error {
	f.Stage(changes)
	f.versions, f.dirty = versions, f.dirty || len(changes) > 0
	if f.out == nil || f.appended > max(compactAfter, f.size) {
		f.Close()
		return f.rewrite(versions)
	}
	var b bytes.Buffer
	if _, err := encodeBatch(&b, slices.Values(changes), versions, f.identity); err != nil {
		return err
	}
	n, err := f.out.Write(b.Bytes())
	f.appended += n
	if err == nil && (durable == Synced || !f.markerBlank) {
		err = f.out.Sync()
	}
	if err == nil {
		err = f.clearMarker()
	}
	if err != nil {
		f.Close()
		return fmt.Errorf("writing checkpoint %s: %w", f.path, err)
	}
	f.identityState, f.dirty = identitySaved, false
	return nil
}

// Stage records changes without writing them.
func (f *Writer) Stage(changes []watch.Change) {
	for _, c := range changes {
		f.objects.Apply(c)
	}
}

// Durability determines whether a write is followed by fsync.
type Durability int

const (
	Buffered Durability = iota
	Synced
)

// rewrite atomically replaces the checkpoint file with a full snapshot and syncs it. Write normally appends,
// and calls rewrite for its first batch, after an error, and to compact a file that has grown too much.
func (f *Writer) rewrite(versions watch.Versions) (err error) {
	defer func() {
		if err != nil {
			f.Close()
			err = fmt.Errorf("writing checkpoint %s: %w", f.path, err)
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
	size, err := encode(out, &Checkpoint{f.header, f.identity, versions, f.objects})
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
	if err := f.clearMarker(); err != nil {
		return err
	}
	f.size, f.appended, f.identityState, f.dirty = size, 0, identitySaved, false
	return nil
}

// Remove deletes the checkpoint, the saved hub identity and the saved health check results, so that
// a restarted proxy cannot serve the old configuration.
func (f *Writer) Remove() error {
	f.Close()
	if err := f.disk.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing checkpoint: %w", err)
	}
	if err := f.removeMarker(); err != nil {
		return fmt.Errorf("removing the file that records hub restores: %w", err)
	}
	if err := f.removeHealth(); err != nil {
		return fmt.Errorf("removing saved health check results: %w", err)
	}
	if err := f.disk.SyncDir(filepath.Dir(f.path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("removing checkpoint: %w", err)
	}
	return nil
}

// Read loads a proxy's checkpoint from dir, including any hub identity saved by WriteMarker. The
// error wraps fs.ErrNotExist if there is no checkpoint.
func Read(disk FS, dir, proxy string) (*Checkpoint, error) {
	path := filepath.Join(dir, proxy+".checkpoint")
	b, err := disk.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("reading checkpoint: %w", err)
	}
	g, err := parse(b)
	if err != nil {
		return nil, fmt.Errorf("reading checkpoint %s: %w", path, err)
	}
	m, err := readMarker(disk, dir, proxy)
	if err != nil {
		return nil, err
	}
	if m != nil {
		g.Hub = *m
	}
	return g, nil
}
