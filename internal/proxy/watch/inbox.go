package watch

import (
	"fmt"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Inbox buffers watch events for the reconcile loop. After a list or a reconnect, it holds them
// back until the proxy has checked that the hub was not restored or replaced. It is safe for
// concurrent use.
type Inbox struct {
	mu       sync.Mutex
	known    [NumResources]map[Key]Object
	versions Versions
	pending  []Change
	// earlier holds changes from before a hub restore or replacement that Take has not returned.
	earlier []Change
	since   time.Time
	changed chan struct{}
	events  func(Resource, string)
	// awaitsCertificates is true while a starting proxy lacks the certificates of its Routes.
	awaitsCertificates bool
	verifyState
	shardState
}

// NewInbox returns an empty Inbox. It calls events for each watch event, for metrics.
func NewInbox(events func(Resource, string)) *Inbox {
	in := &Inbox{changed: make(chan struct{}, 1), events: events, verifyState: newVerifyState()}
	for r := range in.known {
		in.known[r] = map[Key]Object{}
	}
	in.resetShard()
	return in
}

// Update holds the object changes since the previous call to Inbox.Take. Versions holds, for each
// kind, the resource version up to which all changes have been received.
type Update struct {
	Changes  []Change
	Versions Versions
	// Since is when the first of Changes arrived.
	Since time.Time
	// Complete is true once every kind has been listed from the current hub.
	Complete bool
	// Widened is true if Versions were held back until now, while the proxy's shard grew.
	Widened bool
	// Generation is incremented when the hub is restored from a backup or replaced. Earlier holds the
	// pending changes received before that happened, and Changes holds those received since.
	Generation int
	Earlier    []Change
	// Frozen is set while the proxy is recovering from a hub that was restored from a backup or
	// replaced. It describes what happened to the hub.
	Frozen *HubChange
	// Epoch is the latest hub epoch that the proxy has accepted. The epoch increases when the hub is
	// restored from a backup. ResyncedEpoch is the epoch in which the proxy last finished recovering
	// from such a restore.
	Epoch, ResyncedEpoch int64
	// Verified is false while a check for a hub restore or replacement is pending.
	Verified bool
}

// Changed is signaled when Take has something new to return.
func (in *Inbox) Changed() <-chan struct{} { return in.changed }

// Take returns and clears the pending changes.
func (in *Inbox) Take() Update {
	in.mu.Lock()
	defer in.mu.Unlock()
	d := Update{
		Changes: in.pending, Versions: in.coveredVersions, Since: in.since, Complete: !in.awaitsCertificates,
		Generation: in.generation, Earlier: in.earlier, Frozen: in.frozen, Epoch: in.identity.Epoch, ResyncedEpoch: in.identity.ResyncedEpoch, Verified: in.verified == in.requested,
	}
	for _, v := range d.Versions {
		d.Complete = d.Complete && v != ""
	}
	d.Widened = in.widened
	in.widened = false
	in.pending, in.earlier, in.since = nil, nil, time.Time{}
	return d
}

func (in *Inbox) setAwaitsCertificates(awaits bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.awaitsCertificates = awaits
	wake.Signal(in.changed)
}

// add queues a change for Take. The caller must hold in.mu.
func (in *Inbox) add(c Change) {
	if in.since.IsZero() {
		in.since = time.Now()
	}
	in.pending = append(in.pending, c)
}

// advance records version as the latest resource version of r, if it is newer. The caller must hold
// in.mu.
func (in *Inbox) advance(r Resource, version string) {
	if Newer(version, in.versions[r]) {
		in.versions[r] = version
	}
}

// Set handles an add or update event. The Inbox takes ownership of o.
func (in *Inbox) Set(r Resource, o Object) {
	b := batchOf(r, o)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.deliver(r, b)
}

// Delete handles a delete event with the given resource version.
func (in *Inbox) Delete(r Resource, k Key, version string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.deliver(r, batch{objects: map[Key]Object{k: nil}, version: version})
}

// Replace handles the result of listing all objects of resource r. Known objects that are absent
// from the list count as deleted. The Inbox takes ownership of the objects.
func (in *Inbox) Replace(r Resource, objects []Object, version string) {
	b := listBatch(r, objects, version)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.replace(r, b)
}

// replace implements Replace. The caller must hold in.mu.
func (in *Inbox) replace(r Resource, b batch) {
	in.events(r, "list")
	in.unlisted[r] = false
	in.open(r)
	in.deliver(r, b)
}

// Bookmark records that all events up to version have been delivered.
func (in *Inbox) Bookmark(r Resource, version string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bookmark(r, version)
}

// bookmark implements Bookmark. The caller must hold in.mu.
func (in *Inbox) bookmark(r Resource, version string) {
	in.events(r, "bookmark")
	in.deliver(r, batch{version: version})
}

func batchOf(r Resource, o Object) batch {
	version := o.GetResourceVersion()
	strip(r, o)
	return batch{objects: map[Key]Object{KeyOf(o): o}, version: version}
}

func listBatch(r Resource, objects []Object, version string) batch {
	b := batch{isList: true, objects: make(map[Key]Object, len(objects)), version: version}
	for _, o := range objects {
		strip(r, o)
		b.objects[KeyOf(o)] = o
	}
	return b
}

// applyBatch compares the objects in b with the known objects, and queues the differences for Take.
// The caller must hold in.mu.
func (in *Inbox) applyBatch(r Resource, b batch) {
	for k, o := range b.objects {
		old := in.known[r][k]
		switch {
		case o != nil && old != nil && isEquivalent(old, o):
			in.events(r, "unchanged")
		case o != nil:
			if t, ok := o.(*v1alpha1.Tenant); ok && in.frozen != nil {
				in.identity.ObservedEpoch = max(in.identity.ObservedEpoch, t.Status.HubEpoch)
			}
			in.events(r, "set")
			in.countUse(o, 1)
			in.countUse(old, -1)
			in.known[r][k] = o
			in.add(Change{r, k, o})
		case old != nil:
			in.forget(r, k)
		}
	}
	if b.isList {
		for k := range in.known[r] {
			if b.objects[k] == nil {
				in.forget(r, k)
			}
		}
	}
	if b.excluded != nil {
		in.missing[r] = b.excluded
		in.scopeOutdated = true
	}

	in.advance(r, b.version)
	in.updateScope()
	wake.Signal(in.changed)
}

func (in *Inbox) forget(r Resource, k Key) {
	in.events(r, "delete")
	in.countUse(in.known[r][k], -1)
	delete(in.known[r], k)
	in.add(Change{r, k, nil})
}

// store passes the events of one kind's reflector to the Inbox. It belongs to one generation, and drops all
// events once the hub has been restored from a backup or replaced.
type store struct {
	in         *Inbox
	resource   Resource
	generation int
}

func (s store) Add(o any) error { return s.Update(o) }
func (s store) Resync() error   { return nil }
func (s store) Update(o any) error {
	return s.with(o, func(o Object) { s.deliver(batchOf(s.resource, o)) })
}

func (s store) Delete(o any) error {
	return s.with(o, func(o Object) {
		s.deliver(batch{objects: map[Key]Object{KeyOf(o): nil}, version: o.GetResourceVersion()})
	})
}

func (s store) deliver(b batch) {
	s.in.ifGeneration(s.generation, func() { s.in.deliver(s.resource, b) })
}

func (s store) with(o any, do func(Object)) error {
	obj, ok := o.(Object)
	if !ok {
		return fmt.Errorf("watching %s: unexpected type %T", s.resource, o)
	}
	do(obj)
	return nil
}

func (s store) Bookmark(version string) error {
	s.in.ifGeneration(s.generation, func() { s.in.bookmark(s.resource, version) })
	return nil
}
