package throttle

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// After one of a tenant's changes is processed, its next change waits cooldownFactor times the
	// processing time, up to maxCooldown.
	cooldownFactor = 3
	maxCooldown    = 2 * time.Second
	// RequeueAfter is the longest time that a caller should wait before retrying a failed TryAcquire.
	RequeueAfter = 2 * time.Second
)

// FairQueue keeps frequently changing objects from monopolizing a controller. Keys are grouped into
// lanes, typically one per tenant. Each lane processes one change at a time and then pauses in
// proportion to the processing time, so a busy tenant delays only itself. Changes to a waiting key
// are coalesced. It is safe for concurrent use.
type FairQueue[K comparable] struct {
	enqueue func(K)

	mu        sync.Mutex
	processed map[K]string // fingerprint of each object when it was last processed
	lanes     map[string]*lane[K]
}

// lane is a group of keys whose changes are processed one at a time.
type lane[K comparable] struct {
	busy        bool
	availableAt time.Time // earliest time at which the tenant's next change may be processed
	waiting     []K       // keys that wait for their turn, in arrival order
}

// NewFairQueue returns an empty FairQueue. It calls enqueue when a waiting key should try again.
func NewFairQueue[K comparable](enqueue func(K)) *FairQueue[K] {
	return &FairQueue[K]{enqueue: enqueue, processed: map[K]string{}, lanes: map[string]*lane[K]{}}
}

// TryAcquire asks for a turn to process key in the named group, typically a tenant. On success, the
// caller must call release when done. Otherwise release is nil, and key is enqueued later. content
// is a fingerprint of the object. A key never waits if it is new or its content is unchanged.
func (t *FairQueue[K]) TryAcquire(name string, key K, content string) (release func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	previous, known := t.processed[key]
	l := t.lanes[name]
	if !known || previous == content {
		t.processed[key] = content
		t.removeWaiter(l, key)
		return func() {}
	}
	now := time.Now()
	if l == nil {
		maps.DeleteFunc(t.lanes, func(_ string, l *lane[K]) bool { return !l.busy && len(l.waiting) == 0 && l.availableAt.Before(now) })
		l = &lane[K]{}
		t.lanes[name] = l
	}
	first := len(l.waiting) == 0 || l.waiting[0] == key
	if l.busy || now.Before(l.availableAt) || !first && now.Before(l.availableAt.Add(RequeueAfter)) {
		if !slices.Contains(l.waiting, key) {
			l.waiting = append(l.waiting, key)
		}
		return nil
	}
	l.waiting = slices.DeleteFunc(l.waiting, func(k K) bool { return k == key })
	l.busy, t.processed[key] = true, content
	return func() { t.release(l, now) }
}

func (t *FairQueue[K]) release(l *lane[K], began time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	delay := min(cooldownFactor*now.Sub(began), maxCooldown)
	l.busy, l.availableAt = false, now.Add(delay)
	time.AfterFunc(delay, func() { t.enqueueNext(l) })
}

// enqueueNext asks the controller to retry the key that has waited longest in a group, unless the group is still
// processing a change or pausing after one.
func (t *FairQueue[K]) enqueueNext(l *lane[K]) {
	t.mu.Lock()
	if l.busy || len(l.waiting) == 0 || time.Now().Before(l.availableAt) {
		t.mu.Unlock()
		return
	}
	next := l.waiting[0]
	t.mu.Unlock()
	t.enqueue(next)
}

// MarkProcessed records the caller's own update of an object, so that TryAcquire does not throttle
// the reconcile that the update triggers.
func (t *FairQueue[K]) MarkProcessed(key K, content string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.processed[key] = content
}

// Forget drops the state of a key whose object was deleted. name is the key's group, typically a
// tenant.
func (t *FairQueue[K]) Forget(name string, key K) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.processed, key)
	t.removeWaiter(t.lanes[name], key)
}

// removeWaiter removes key from the waiting list of l, and enqueues the next waiting key. l may be
// nil. The caller must hold t.mu.
func (t *FairQueue[K]) removeWaiter(l *lane[K], key K) {
	if l == nil {
		return
	}
	if i := slices.Index(l.waiting, key); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		go t.enqueueNext(l)
	}
}
