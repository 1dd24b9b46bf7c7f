package leader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/tools/leaderelection/resourcelock"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// ErrHubChanged means that the manager's caches no longer match the hub, so the manager must
// restart.
var ErrHubChanged = errors.New("the hub cluster was restored from a backup or replaced")

// ErrNotLeading rejects a write because another manager may have become the leader.
var ErrNotLeading = errors.New("the leader election Lease was not renewed in time; another manager may be the leader")

// Options configures a WriteFence.
type Options struct {
	// Lock is the leader election lock, or nil if leader election is disabled.
	Lock resourcelock.Interface
	// ReadLock is a second lock on the same Lease, used only for reading. A lock bases its updates on
	// its last read, so only the leader elector may read through Lock.
	Read resourcelock.Interface
	// RenewDeadline is how long writes are allowed after a Lease renewal.
	RenewDeadline time.Duration
	// HubUID reads the UID of the kube-system namespace, bypassing the cache.
	HubUID func(context.Context) (string, error)
	// Now returns the current time from a monotonic clock.
	Now func() time.Time
}

// WriteFence wraps a leader election lock and tracks its reads and writes to decide whether the
// manager may write. It is safe for concurrent use and must not be reused after the manager
// restarts.
type Guard struct {
	Options

	mu      sync.Mutex
	seen    record
	renewed time.Time // when the last successful renewal was sent, or zero if not leading
	opened  int       // number of lists and watches so far
	changed error
	end     func(error)

	confirming sync.Mutex
	confirmed  int    // value of listWatches at the last verification
	uid        string // UID of the hub's kube-system namespace
}

// leaseVersion orders the states of a Lease by leader transitions and then by renew time. Times are
// thus compared only within one leader's term, where they come from the same clock.
type record struct {
	there       bool
	transitions int
	renewal     time.Time
}

func (r record) compare(o record) int {
	return cmp.Or(cmp.Compare(r.transitions, o.transitions), r.renewal.Compare(o.renewal))
}

// New returns a WriteFence.
func New(o Options) *Guard { return &Guard{Options: o, end: func(error) {}} }

// OnChange registers f to be called once when a hub change is detected. The error wraps
// ErrHubChanged.
func (g *Guard) OnChange(f func(error)) {
	g.mu.Lock()
	g.end = f
	changed := g.changed
	g.mu.Unlock()
	if changed != nil {
		f(changed)
	}
}

// markChanged records a hub change and returns the error of the first one that was detected.
func (g *Guard) change(how string, args ...any) error {
	g.mu.Lock()
	first, end := g.changed == nil, g.end
	if first {
		g.changed = fmt.Errorf("%w: %s", ErrHubChanged, fmt.Sprintf(how, args...))
	}
	err := g.changed
	g.mu.Unlock()
	if first {
		end(err)
	}
	return err
}

// RecordBaseline records the hub's identity and Lease for later comparison. Call it before filling
// any cache. It is not an error if kube-system or the Lease does not exist yet.
func (g *Guard) Meet(ctx context.Context) error {
	if err := g.confirm(ctx, 0); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

// RecordListOrWatch makes the next Check verify the hub again, because the new list or watch may
// have reached a restored hub.
func (g *Guard) Opened() {
	g.mu.Lock()
	g.opened++
	g.mu.Unlock()
}

// ObserveUpdate inspects an informer update and records a hub change if the resource version
// decreased. This detects restores that the Lease does not reveal, such as two restores in a row
// while there was no leader.
func (g *Guard) Follows(before, now client.Object) {
	if order, err := resourceversion.CompareResourceVersion(now.GetResourceVersion(), before.GetResourceVersion()); err == nil && order < 0 {
		g.WentBack(fmt.Sprintf("%T %s", now, client.ObjectKeyFromObject(now)), before.GetResourceVersion(), now.GetResourceVersion())
	}
}

// RecordRollback records a hub change because the resource version of an object or list decreased.
func (g *Guard) WentBack(what, before, now string) {
	_ = g.change("the resource version of %s decreased from %s to %s", what, before, now) // The next Check returns the error.
}

// Check returns an error if the manager must not write now.
func (g *Guard) Check(ctx context.Context) error {
	g.mu.Lock()
	changed, renewed, opened := g.changed, g.renewed, g.opened
	g.mu.Unlock()
	switch {
	case changed != nil:
		return changed
	case g.Lock != nil && (renewed.IsZero() || g.Now().Sub(renewed) >= g.RenewDeadline):
		return ErrNotLeading
	}
	return g.confirm(ctx, opened)
}

// verifyHub checks that the hub was not restored or replaced, unless an earlier check already
// covered the given number of lists and watches.
func (g *Guard) confirm(ctx context.Context, opened int) error {
	g.confirming.Lock()
	defer g.confirming.Unlock()
	if g.confirmed >= opened && g.uid != "" {
		return nil
	}
	g.mu.Lock()
	opened = g.opened
	g.mu.Unlock()
	uid, err := g.HubUID(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("reading the UID of the hub's kube-system namespace: %w", err)
	case g.uid != "" && uid != g.uid:
		return g.change("the UID of namespace kube-system changed from %s to %s", g.uid, uid)
	}
	if g.Lock != nil {
		// NotFound means that there has been no leader yet. If a known Lease disappears, read returns
		// ErrHubChanged instead.
		if _, _, err := g.read(ctx, g.Read); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("reading the leader election Lease: %w", err)
		}
	}
	g.uid, g.confirmed = uid, opened
	return nil
}

// observeLease remembers the newest Lease state that was read or written.
func (g *Guard) note(l *resourcelock.LeaderElectionRecord) {
	r := record{true, l.LeaderTransitions, l.RenewTime.Time.Truncate(time.Microsecond)} // The API server stores microseconds.
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.seen.there || r.compare(g.seen) > 0 {
		g.seen = r
	}
}

// Get reads the Lease. It returns ErrHubChanged if the Lease has disappeared or is older than
// before.
func (g *Guard) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	return g.read(ctx, g.Lock)
}

func (g *Guard) read(ctx context.Context, by resourcelock.Interface) (*resourcelock.LeaderElectionRecord, []byte, error) {
	g.mu.Lock()
	before, changed := g.seen, g.changed
	g.mu.Unlock()
	if changed != nil {
		return nil, nil, changed
	}
	l, raw, err := by.Get(ctx)
	switch {
	case apierrors.IsNotFound(err) && before.there:
		return nil, nil, g.change("the leader election Lease no longer exists")
	case err != nil:
		return nil, nil, err
	}
	if r := (record{true, l.LeaderTransitions, l.RenewTime.Time.Truncate(time.Microsecond)}); before.there && r.compare(before) < 0 {
		return nil, nil, g.change("the leader election Lease went back from renew time %s (term %d) to %s (term %d)",
			before.renewal.UTC().Format(time.RFC3339), before.transitions, r.renewal.UTC().Format(time.RFC3339), r.transitions)
	}
	g.note(l)
	return l, raw, nil
}

// Create creates the Lease.
func (g *Guard) Create(ctx context.Context, l resourcelock.LeaderElectionRecord) error {
	return g.write(ctx, l, g.Lock.Create)
}

// Update writes the Lease.
func (g *Guard) Update(ctx context.Context, l resourcelock.LeaderElectionRecord) error {
	return g.write(ctx, l, g.Lock.Update)
}

func (g *Guard) write(ctx context.Context, l resourcelock.LeaderElectionRecord, to func(context.Context, resourcelock.LeaderElectionRecord) error) error {
	sent := g.Now()
	if err := to(ctx, l); err != nil {
		return err
	}
	g.note(&l)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.renewed = sent; l.HolderIdentity == "" {
		g.renewed = time.Time{} // The leader released the Lease.
	}
	return nil
}

// RecordEvent implements resourcelock.Interface.
func (g *Guard) RecordEvent(s string) { g.Lock.RecordEvent(s) }

// Identity implements resourcelock.Interface.
func (g *Guard) Identity() string { return g.Lock.Identity() }

// Describe implements resourcelock.Interface.
func (g *Guard) Describe() string { return g.Lock.Describe() }
