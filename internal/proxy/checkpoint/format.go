package checkpoint

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/skewclient"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// fileFormat identifies the format in the header. Adding a record kind does not change it.
const fileFormat = "fairlead-checkpoint/1"

// commitKind is the kind of the record that ends a batch of changes in the checkpoint file.
const commitKind = "commit"

// record is one line of JSON after the header. Readers skip kinds that they do not know, so a
// proxy can be rolled back after a newer version has written the checkpoint.
type record struct {
	// Kind is commitKind or the name of a watched resource.
	Kind string `json:"kind"`
	// Data is a Kubernetes object, or a commit struct if the record ends a batch.
	Data    json.RawMessage `json:"data,omitempty"`
	Deleted *watch.Key      `json:"deleted,omitempty"`
	// Checksum is set on the record that ends a batch. It covers the batch's earlier lines, followed
	// by Data.
	Checksum uint32 `json:"crc32,omitempty"`
}

// commit is the last record of a batch of changes. It identifies the hub and the resource versions
// that the changes came from.
type commit struct {
	Versions v1alpha1.ResourceVersions `json:"versions"`
	Hub      watch.HubIdentity         `json:"hub"`
}

// encode writes a header and one batch with all objects. It returns the size of the batch.
func encode(out io.Writer, g *Checkpoint) (int, error) {
	w := bufio.NewWriterSize(out, 1<<16)
	if err := json.NewEncoder(w).Encode(g.Header); err != nil {
		return 0, err
	}
	size, err := encodeBatch(w, g.Objects.All, g.Versions, g.Hub)
	if err != nil {
		return 0, err
	}
	return size, w.Flush()
}

// encodeBatch writes one record per change, followed by the commit record that marks the batch as
// complete. It returns the number of bytes written.
func encodeBatch(w io.Writer, changes iter.Seq[watch.Change], versions watch.Versions, hub watch.HubIdentity) (size int, err error) {
	sum := crc32.NewIEEE()
	w = io.MultiWriter(w, sum)
	write := func(r record) error {
		line, err := json.Marshal(r)
		if err != nil {
			return err
		}
		n, err := w.Write(append(line, '\n'))
		size += n
		return err
	}
	for c := range changes {
		r := record{Kind: c.Resource.String()}
		if c.Object == nil {
			r.Deleted = &c.Key
		} else if r.Data, err = json.Marshal(c.Object); err != nil {
			return 0, fmt.Errorf("encoding %s %s/%s: %w", c.Resource, c.Key.Namespace, c.Key.Name, err)
		}
		if err := write(r); err != nil {
			return 0, err
		}
	}
	data, err := json.Marshal(commit{versions.ByName(), hub})
	if err != nil {
		return 0, err
	}
	sum.Write(data)
	err = write(record{Kind: commitKind, Data: data, Checksum: sum.Sum32()})
	return size, err
}

// parse decodes a checkpoint file by applying its batches of changes in order. It ignores an
// incomplete last batch, which was never synced to disk. It fails if a complete batch is corrupt.
func parse(b []byte) (*Checkpoint, error) {
	g := &Checkpoint{Objects: watch.NewObjects()}
	header, rest, _ := bytes.Cut(b, []byte("\n"))
	if json.Unmarshal(header, &g.Header) != nil || g.Format != fileFormat {
		return nil, fmt.Errorf("the first line is not a %s header", fileFormat)
	}
	var batch []record
	sum, batches := crc32.NewIEEE(), 0
	for line := range bytes.Lines(rest[:bytes.LastIndexByte(rest, '\n')+1]) {
		var r record
		if err := json.Unmarshal(line, &r); err != nil || r.Kind != commitKind {
			sum.Write(line) // A line that does not parse may be in a newer format. If it is corrupt, the checksum fails.
			batch = append(batch, r)
			continue
		}
		batches++
		if sum.Write(r.Data); sum.Sum32() != r.Checksum {
			return nil, fmt.Errorf("batch %d of saved changes: checksum mismatch", batches)
		}
		for _, r := range append(batch, r) {
			if err := g.replay(r); err != nil {
				return nil, fmt.Errorf("batch %d of saved changes: decoding %s: %w", batches, r.Kind, err)
			}
		}
		batch = nil
		sum.Reset()
	}
	if batches == 0 {
		return nil, errors.New("the checkpoint file is truncated: it contains no complete batch of saved changes")
	}
	return g, nil
}

// replay applies one record of the checkpoint file to g while the file is loaded. A record is a saved object,
// a deletion, or the commit that ends a batch with its resource versions. Unknown kinds are ignored.
func (g *Checkpoint) replay(r record) error {
	switch resource, known := watch.ParseResource(r.Kind); {
	case r.Kind == commitKind:
		var c commit
		if err := json.Unmarshal(r.Data, &c); err != nil {
			return err
		}
		g.Hub = c.Hub
		for resource := range watch.NumResources {
			g.Versions[resource] = c.Versions[resource.String()]
		}
	case known && r.Deleted != nil:
		delete(g.Objects[resource], *r.Deleted)
	case known:
		o := resource.New()
		if err := skewclient.Unmarshal(r.Data, o, "a proxy"); err != nil {
			return err
		}
		watch.Compact(o)
		g.Objects[resource][watch.KeyOf(o)] = o
	}
	return nil
}
