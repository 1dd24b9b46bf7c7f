package throttle

import (
	"maps"
	"sync"
	"time"
)

const (
	// A burst is burstSize urgent writes within burstWindow.
	many   = 8
	window = 500 * time.Millisecond
	// maxDeferral is the longest time that a write is deferred.
	most = 3 * time.Second
	// pollInterval is how often the Deferrer checks whether a burst has ended.
	look = 100 * time.Millisecond
)

// Deferrer postpones low-priority writes during a burst of urgent writes. Keys are grouped into
// lanes, typically one per tenant, and a burst defers only the keys in its own lane. It is safe for
// concurrent use.
type Deferrer[K comparable] struct {
	lane func(K) string
	wake func(K)

	mu    sync.Mutex
	lanes map[string]*recent
	held  map[K]hold
	armed bool
}

// recentWrites is a ring buffer with the times of a lane's latest urgent writes.
type recent struct {
	at     [many]time.Time
	oldest int
}

// deferral records when a key was deferred. Once it has been enqueued again, the key is not
// deferred for the rest of the burst.
type hold struct {
	since time.Time
	woken bool
}

// NewDeferrer returns a Deferrer. lane maps a key to its lane. enqueue is called once for each
// deferred key when its deferral ends.
func NewDeferrer[K comparable](lane func(K) string, wake func(K)) *Deferrer[K] {
	return &Deferrer[K]{lane: lane, wake: wake, lanes: map[string]*recent{}, held: map[K]hold{}}
}

// RecordUrgent records a write for k that traffic depends on.
func (w *Deferrer[K]) Urgent(k K) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, lane := time.Now(), w.lane(k)
	r := w.lanes[lane]
	if r == nil {
		maps.DeleteFunc(w.lanes, func(_ string, r *recent) bool { return now.Sub(r.newest()) >= window })
		r = &recent{}
		w.lanes[lane] = r
	}
	r.at[r.oldest] = now
	r.oldest = (r.oldest + 1) % many
}

func (r *recent) newest() time.Time { return r.at[(r.oldest+many-1)%many] }

// ShouldDefer reports whether the caller should postpone low-priority writes for k. If so, the
// Deferrer enqueues k later.
func (w *Deferrer[K]) Yields(k K) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if !w.burst(k, now) {
		return false
	}
	h, ok := w.held[k]
	if !ok {
		w.held[k] = hold{since: now}
		w.arm()
	}
	return !h.woken
}

// inBurst reports whether k's lane is in a burst. The caller must hold w.mu.
func (w *Deferrer[K]) burst(k K, now time.Time) bool {
	r := w.lanes[w.lane(k)]
	return r != nil && now.Sub(r.at[r.oldest]) < window
}

// schedulePoll starts the poll timer unless it is running. The caller must hold w.mu.
func (w *Deferrer[K]) arm() {
	if !w.armed {
		w.armed = true
		time.AfterFunc(look, w.look)
	}
}

// poll enqueues the deferred keys whose burst has ended or that have waited for maxDeferral.
func (w *Deferrer[K]) look() {
	var woken []K
	w.mu.Lock()
	now := time.Now()
	for k, h := range w.held {
		burst := w.burst(k, now)
		switch {
		case h.woken && !burst:
			delete(w.held, k)
		case !h.woken && (!burst || now.Sub(h.since) >= most):
			w.held[k] = hold{h.since, true}
			woken = append(woken, k)
		}
	}
	w.armed = false
	if len(w.held) > 0 {
		w.arm()
	}
	w.mu.Unlock()
	for _, k := range woken {
		w.wake(k)
	}
}
