package syncer

import (
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/util/resourceversion"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// CacheTimeout is the longest time to wait for a write to appear in the informer cache. The limit
// is needed because a watch that restarts can miss the write.
const CacheTimeout = 10 * time.Second

// Expectations tracks writes of a value V that may not have reached the cache yet. The zero value
// is ready for concurrent use.
type Expectations[K comparable, V any] struct{ writes sync.Map }

type expectation[V any] struct {
	value   V
	version string
	at      time.Time
}

// Expect records a write and the resource version that it produced.
func (e *Expectations[K, V]) Expect(key K, value V, version string) {
	e.writes.Store(key, &expectation[V]{value, version, time.Now()})
}

// Pending reports whether the last write for key has yet to reach the cache. If so, it returns the written
// value and how much longer to wait. cached is the cached object, or nil. Callers use it to avoid acting on a
// stale object, for example by repeating the write. It gives up after CacheTimeout.
func (e *Expectations[K, V]) Pending(key K, cached client.Object) (value V, wait time.Duration, ok bool) {
	stored, ok := e.writes.Load(key)
	if !ok {
		return value, 0, false
	}
	last := stored.(*expectation[V])
	wait = CacheTimeout - time.Since(last.at)
	if wait <= 0 || exists(cached) && !Older(cached.GetResourceVersion(), last.version) {
		e.writes.CompareAndDelete(key, last)
		return value, 0, false
	}
	return last.value, wait, true
}

// Forget stops waiting for the last write of key to reach the cache.
func (e *Expectations[K, V]) Forget(key K) { e.writes.Delete(key) }

// Older reports whether resource version a precedes b. It returns false if either is invalid.
func Older(a, b string) bool {
	c, err := resourceversion.CompareResourceVersion(a, b)
	return err == nil && c < 0
}

// Timers is a set of stopwatches, one for each Key. The zero value is ready for concurrent use.
type Timers struct{ started sync.Map }

// Start starts the timer unless it is running, and returns the elapsed time.
func (t *Timers) Start(key Key) time.Duration {
	start, _ := t.started.LoadOrStore(key, time.Now())
	return time.Since(start.(time.Time))
}

// Stop removes the timer, and returns the elapsed time if it was running.
func (t *Timers) Stop(key Key) (time.Duration, bool) {
	if start, ok := t.started.LoadAndDelete(key); ok {
		return time.Since(start.(time.Time)), true
	}
	return 0, false
}

// deletionTTL is how long the agent remembers that it saw an object being deleted. It must exceed
// the lag of the hub cache.
const deletionTTL = 10 * time.Minute

// Deletions remembers which objects the agent saw being deleted. Other missing objects may have
// been lost in a restore from backup. The zero value is ready for concurrent use.
type Deletions[K comparable] struct {
	mu     sync.Mutex
	at     map[K]time.Time
	pruned time.Time
}

// Add records that the agent saw k being deleted, which tells it apart from an object that is merely missing,
// for example after a restore from a backup. At most once per deletionTTL, it also drops the expired records.
func (o *Deletions[K]) Add(k K) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.at == nil {
		o.at = map[K]time.Time{}
	}
	now := time.Now()
	if now.Sub(o.pruned) > deletionTTL {
		for k, at := range o.at {
			if now.Sub(at) > deletionTTL {
				delete(o.at, k)
			}
		}
		o.pruned = now
	}
	o.at[k] = now
}

// Has reports whether the deletion of k was observed.
func (o *Deletions[K]) Has(k K) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, ok := o.at[k]
	return ok
}

// cacheWait returns how much longer the deletion of k may take to reach the cache, or 0.
func (o *Deletions[K]) cacheWait(k K) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	at, ok := o.at[k]
	if !ok {
		return 0
	}
	return max(CacheTimeout-time.Since(at), 0)
}

// Forget records that k exists again.
func (o *Deletions[K]) Forget(k K) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.at, k)
}
