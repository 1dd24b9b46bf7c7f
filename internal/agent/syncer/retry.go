package syncer

import (
	"maps"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/diagnostic"
)

// Retry says how to proceed after a failed write to the hub.
type Retry struct {
	// Problem is what to tell the user. It is nil while the failure may be transient.
	Problem *diagnostic.Problem
	// After is the delay before the next attempt. If it is 0, the reconciler returns the error, and its
	// controller retries with exponential backoff.
	After time.Duration
}

// Retries tracks the failing writes to the hub, and decides when to repeat and when to report them. The
// zero value is ready for concurrent use.
type Retries[K comparable] struct {
	mu       sync.Mutex
	failures map[K]failure
}

type failure struct {
	// since is the time of the first failure. rejectedSince excludes the time in which the hub was
	// unreachable, and is zero while it is.
	since, rejectedSince time.Time
	// attempted is the last change that failed, or nil.
	attempted *Change
	problem   *diagnostic.Problem
	retryAt   time.Time
}

// Record records a failed write for key, and returns when to retry and what to tell the user. The time in
// which the hub was unreachable does not count toward reporting a rejection, because an API server can
// briefly reject requests after a restart. attempted is the change that failed, for use by Remaining, and may
// be nil.
func (r *Retries[K]) Record(key K, attempted *Change, err error) Retry {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	f, failedBefore := r.failures[key]
	if !failedBefore {
		f.since = now
	}

	failingFor := now.Sub(f.since)
	if isUnreachable(err) {
		f.rejectedSince = time.Time{}
	} else {
		if f.rejectedSince.IsZero() {
			f.rejectedSince = now
		}
		failingFor = now.Sub(f.rejectedSince)
	}

	var retry Retry
	problem, after, visible := HubProblem(err, failingFor)
	if visible {
		retry = Retry{Problem: &problem, After: after}
	}

	f.attempted = attempted
	f.problem = retry.Problem
	f.retryAt = now.Add(retry.After)
	if r.failures == nil {
		r.failures = map[K]failure{}
	}
	r.failures[key] = f
	return retry
}

// Remaining returns what is left of the last Retry.After for key, or 0 if next differs from the change
// that failed. A reconciler that handles many keys at once needs it, because it also runs for the others.
func (r *Retries[K]) Remaining(key K, next Change) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := r.failures[key]
	if f.attempted == nil || !sameIntent(*f.attempted, next) {
		return 0
	}
	return max(0, time.Until(f.retryAt))
}

// sameIntent reports whether two changes write the same content, or are both deletions.
func sameIntent(a, b Change) bool {
	if exists(a.Desired) && exists(b.Desired) {
		return Matches(a.Desired, b.Desired)
	}
	return exists(a.Desired) == exists(b.Desired)
}

// Problem returns the last Retry.Problem for key, or nil.
func (r *Retries[K]) Problem(key K) *diagnostic.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failures[key].problem
}

// Forget records that the write for key has succeeded or is no longer needed.
func (r *Retries[K]) Forget(key K) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.failures, key)
}

// Retain forgets all keys but those for which needed returns true.
func (r *Retries[K]) Retain(needed func(K) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.failures, func(key K, _ failure) bool { return !needed(key) })
}
