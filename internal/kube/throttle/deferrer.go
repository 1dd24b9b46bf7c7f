package throttle

import (
	"maps"
	"sync"
	"time"
)

const (
	// Low-priority writes are postponed after burstSize urgent writes within burstWindow.
	burstSize   = 8
	burstWindow = 500 * time.Millisecond
	// maxDeferral is the longest time that a write is deferred.
	maxDeferral = 3 * time.Second
	// pollInterval is how often the Deferrer checks whether a burst of urgent writes has ended.
	pollInterval = 100 * time.Millisecond
)

// Deferrer postpones low-priority writes during a burst of urgent writes. Keys are grouped into
// lanes, typically one per tenant, and a burst defers only the keys in its own lane. It is safe for
// concurrent use.
type Deferrer[K comparable] struct {
	lane    func(K) string
	enqueue func(K)

	mu            sync.Mutex
	lanes         map[string]*recentWrites
	deferred      map[K]deferral
	pollScheduled bool
}

// recentWrites is a ring buffer with the times of the latest urgent writes.
type recentWrites struct {
	at     [burstSize]time.Time
	oldest int
}

// deferral records when the Deferrer began to postpone a key's non-urgent writes.
type deferral struct {
	since    time.Time
	enqueued bool
}

// NewDeferrer returns a Deferrer. lane returns a key's group, such as its tenant. enqueue is called
// when a key's postponed writes may proceed.
func NewDeferrer[K comparable](lane func(K) string, enqueue func(K)) *Deferrer[K] {
	return &Deferrer[K]{lane: lane, enqueue: enqueue, lanes: map[string]*recentWrites{}, deferred: map[K]deferral{}}
}

// RecordUrgent records a write for k that affects traffic, such as creating a LoadBalancer.
func (w *Deferrer[K]) RecordUrgent(k K) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, lane := time.Now(), w.lane(k)
	r := w.lanes[lane]
	if r == nil {
		maps.DeleteFunc(w.lanes, func(_ string, r *recentWrites) bool { return now.Sub(r.newest()) >= burstWindow })
		r = &recentWrites{}
		w.lanes[lane] = r
	}
	r.at[r.oldest] = now
	r.oldest = (r.oldest + 1) % burstSize
}

func (r *recentWrites) newest() time.Time { return r.at[(r.oldest+burstSize-1)%burstSize] }

// ShouldDefer reports whether the caller should postpone low-priority writes for k. If so, the
// Deferrer enqueues k later.
func (w *Deferrer[K]) ShouldDefer(k K) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.inBurst(k, now) {
		return false
	}
	h, ok := w.deferred[k]
	if !ok {
		w.deferred[k] = deferral{since: now}
		w.schedulePoll()
	}
	return !h.enqueued
}

// inBurst reports whether k's group had burstSize urgent writes within burstWindow. The caller must
// hold w.mu.
func (w *Deferrer[K]) inBurst(k K, now time.Time) bool {
	r := w.lanes[w.lane(k)]
	return r != nil && now.Sub(r.at[r.oldest]) < burstWindow
}

// schedulePoll starts the poll timer unless it is running. The caller must hold w.mu.
func (w *Deferrer[K]) schedulePoll() {
	if !w.pollScheduled {
		w.pollScheduled = true
		time.AfterFunc(pollInterval, w.poll)
	}
}

// poll enqueues each deferred key once the burst of urgent writes in its group has ended, or the
// key has waited for maxDeferral.
func (w *Deferrer[K]) poll() {
	var ready []K
	w.mu.Lock()
	now := time.Now()
	for k, h := range w.deferred {
		burst := w.inBurst(k, now)
		switch {
		case h.enqueued && !burst:
			delete(w.deferred, k)
		case !h.enqueued && (!burst || now.Sub(h.since) >= maxDeferral):
			w.deferred[k] = deferral{h.since, true}
			ready = append(ready, k)
		}
	}
	w.pollScheduled = false
	if len(w.deferred) > 0 {
		w.schedulePoll()
	}
	w.mu.Unlock()
	for _, k := range ready {
		w.enqueue(k)
	}
}
