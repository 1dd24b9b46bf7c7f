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
	// ReadLock is a second client for the same Lease, used only for reading. Reading through Lock
	// would change the resource version that the leader elector uses for its next update.
	ReadLock resourcelock.Interface
	// RenewDeadline is how long writes are allowed after a Lease renewal.
	RenewDeadline time.Duration
	// HubUID reads the UID of the kube-system namespace, bypassing the cache.
	HubUID func(context.Context) (string, error)
	// Now returns the current time from a monotonic clock.
	Now func() time.Time
}

// WriteFence blocks the manager's API writes if it may have lost leadership, or if the hub was
// restored or replaced. It detects both by wrapping the leader election lock. It is safe for
// concurrent use and must not be reused after the manager restarts.
type WriteFence struct {
	Options

	mu          sync.Mutex
	seen        leaseVersion
	renewed     time.Time // when the last successful renewal was sent, or zero if not leading
	listWatches int       // number of list and watch requests so far
	changed     error
	onChange    func(error)

	verifyMu sync.Mutex
	verified int    // value of listWatches when the hub was last checked for a restore
	uid      string // UID of the hub's kube-system namespace
}

// leaseVersion orders the states of a Lease by leader transitions and then by renew time. Times are
// thus compared only within one leader's term, where they come from the same clock.
type leaseVersion struct {
	exists      bool
	transitions int
	renewal     time.Time
}

func (r leaseVersion) compare(o leaseVersion) int {
	return cmp.Or(cmp.Compare(r.transitions, o.transitions), r.renewal.Compare(o.renewal))
}

// New returns a WriteFence.
func New(o Options) *WriteFence { return &WriteFence{Options: o, onChange: func(error) {}} }

// OnChange registers f to be called once if the hub turns out to be restored or replaced. The error
// wraps ErrHubChanged.
func (g *WriteFence) OnChange(f func(error)) {
	g.mu.Lock()
	g.onChange = f
	changed := g.changed
	g.mu.Unlock()
	if changed != nil {
		f(changed)
	}
}

// markChanged records that the hub was restored or replaced, and returns an error that wraps
// ErrHubChanged. Later calls return the same error.
func (g *WriteFence) markChanged(format string, args ...any) error {
	g.mu.Lock()
	first, onChange := g.changed == nil, g.onChange
	if first {
		g.changed = fmt.Errorf("%w: %s", ErrHubChanged, fmt.Sprintf(format, args...))
	}
	err := g.changed
	g.mu.Unlock()
	if first {
		onChange(err)
	}
	return err
}

// RecordBaseline records the hub's UID and leader election Lease, so that a later restore or
// replacement of the hub can be detected. Call it before filling any cache. It is not an error if
// kube-system or the Lease does not exist yet.
func (g *WriteFence) RecordBaseline(ctx context.Context) error {
	if err := g.verifyHub(ctx, 0); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	return nil
}

// RecordListOrWatch records that the manager sent a list or watch request. The response could come
// from a restored or replaced hub, so the next call to Check tests for that again.
func (g *WriteFence) RecordListOrWatch() {
	g.mu.Lock()
	g.listWatches++
	g.mu.Unlock()
}

// ObserveUpdate blocks further writes if an object's resource version decreased, which means that
// the hub was restored. The leader election Lease alone does not reveal every restore.
func (g *WriteFence) ObserveUpdate(before, now client.Object) {
	if order, err := resourceversion.CompareResourceVersion(now.GetResourceVersion(), before.GetResourceVersion()); err == nil && order < 0 {
		g.RecordRollback(fmt.Sprintf("%T %s", now, client.ObjectKeyFromObject(now)), before.GetResourceVersion(), now.GetResourceVersion())
	}
}

// RecordRollback blocks further writes because a resource version decreased, which means that the
// hub was restored from a backup.
func (g *WriteFence) RecordRollback(resource, before, now string) {
	_ = g.markChanged("the resource version of %s decreased from %s to %s", resource, before, now) // The next Check returns the error.
}

// Check returns an error if the manager must not write now.
func (g *WriteFence) Check(ctx context.Context) error {
	g.mu.Lock()
	changed, renewed, listWatches := g.changed, g.renewed, g.listWatches
	g.mu.Unlock()
	switch {
	case changed != nil:
		return changed
	case g.Lock != nil && (renewed.IsZero() || g.Now().Sub(renewed) >= g.RenewDeadline):
		return ErrNotLeading
	}
	return g.verifyHub(ctx, listWatches)
}

// verifyHub checks that the hub was not restored or replaced. listWatches counts the list and watch
// requests so far. The check is skipped if there has been no such request since the last check.
func (g *WriteFence) verifyHub(ctx context.Context, listWatches int) error {
	g.verifyMu.Lock()
	defer g.verifyMu.Unlock()
	if g.verified >= listWatches && g.uid != "" {
		return nil
	}
	g.mu.Lock()
	listWatches = g.listWatches
	g.mu.Unlock()
	uid, err := g.HubUID(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("reading the UID of the hub's kube-system namespace: %w", err)
	case g.uid != "" && uid != g.uid:
		return g.markChanged("the UID of namespace kube-system changed from %s to %s", g.uid, uid)
	}
	if g.Lock != nil {
		// NotFound means that there has been no leader yet. If a known Lease disappears, read returns
		// ErrHubChanged instead.
		if _, _, err := g.read(ctx, g.ReadLock); err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("reading the leader election Lease: %w", err)
		}
	}
	g.uid, g.verified = uid, listWatches
	return nil
}

// observeLease remembers the newest Lease state that was read or written.
func (g *WriteFence) observeLease(l *resourcelock.LeaderElectionRecord) {
	r := leaseVersion{true, l.LeaderTransitions, l.RenewTime.Time.Truncate(time.Microsecond)} // The API server stores microseconds.
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.seen.exists || r.compare(g.seen) > 0 {
		g.seen = r
	}
}

// Get reads the Lease. It returns ErrHubChanged if the Lease has disappeared or is older than a
// version that this manager has already seen.
func (g *WriteFence) Get(ctx context.Context) (*resourcelock.LeaderElectionRecord, []byte, error) {
	return g.read(ctx, g.Lock)
}

// read reads the leader election Lease, and checks it for signs that the hub was restored or replaced: a
// Lease that has disappeared, or is older than one seen before. After such a sign, every call fails. The lock
// is a parameter so that verifyHub can use ReadLock.
func (g *WriteFence) read(ctx context.Context, lock resourcelock.Interface) (*resourcelock.LeaderElectionRecord, []byte, error) {
	g.mu.Lock()
	before, changed := g.seen, g.changed
	g.mu.Unlock()
	if changed != nil {
		return nil, nil, changed
	}
	l, raw, err := lock.Get(ctx)
	switch {
	case apierrors.IsNotFound(err) && before.exists:
		return nil, nil, g.markChanged("the leader election Lease no longer exists")
	case err != nil:
		return nil, nil, err
	}
	if r := (leaseVersion{true, l.LeaderTransitions, l.RenewTime.Time.Truncate(time.Microsecond)}); before.exists && r.compare(before) < 0 {
		return nil, nil, g.markChanged("the renew time of the leader election Lease moved backward from %s (leaseTransitions %d) to %s (leaseTransitions %d)",
			before.renewal.UTC().Format(time.RFC3339), before.transitions, r.renewal.UTC().Format(time.RFC3339), r.transitions)
	}
	g.observeLease(l)
	return l, raw, nil
}

// Create creates the Lease.
func (g *WriteFence) Create(ctx context.Context, l resourcelock.LeaderElectionRecord) error {
	return g.write(ctx, l, g.Lock.Create)
}

// Update writes the Lease.
func (g *WriteFence) Update(ctx context.Context, l resourcelock.LeaderElectionRecord) error {
	return g.write(ctx, l, g.Lock.Update)
}

// write sends a Lease and, on success, records the renewal that Check requires. It uses the time before the
// request, so that a slow response cannot extend the period in which writes are allowed.
func (g *WriteFence) write(ctx context.Context, l resourcelock.LeaderElectionRecord, send func(context.Context, resourcelock.LeaderElectionRecord) error) error {
	sent := g.Now()
	if err := send(ctx, l); err != nil {
		return err
	}
	g.observeLease(&l)
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.HolderIdentity == "" {
		g.renewed = time.Time{} // The leader released the Lease.
	} else {
		g.renewed = sent
	}
	return nil
}

// RecordEvent implements resourcelock.Interface.
func (g *WriteFence) RecordEvent(s string) { g.Lock.RecordEvent(s) }

// Identity implements resourcelock.Interface.
func (g *WriteFence) Identity() string { return g.Lock.Identity() }

// Describe implements resourcelock.Interface.
func (g *WriteFence) Describe() string { return g.Lock.Describe() }
