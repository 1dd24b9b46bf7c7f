package machine

import (
	"context"
	"errors"
	"sync"
	"time"
)

// breakerCooldown is how long requests to the hub are blocked after a timeout. It is shorter than
// the callers' requeue interval.
const breakerCooldown = 3 * time.Second

// circuitBreaker keeps workers from blocking on an unresponsive hub. After breakerCooldown it
// allows one trial request at a time. It is safe for concurrent use.
type circuitBreaker struct {
	now func() time.Time

	mu        sync.Mutex
	openUntil time.Time // zero while the breaker is closed
	probing   bool      // a trial request is in flight
}

func newCircuitBreaker() *circuitBreaker { return &circuitBreaker{now: time.Now} }

// allow reports whether VerifyStatus may send a request to the hub. If so, it must call record
// afterward. VerifyStatus runs in a controller of the management cluster, whose workers would
// otherwise each wait for a timeout while the hub is unresponsive. After a timeout, allow refuses
// all requests for breakerCooldown, and then permits one trial request at a time.
func (s *circuitBreaker) allow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.openUntil.IsZero():
		return true
	case s.probing || s.now().Before(s.openUntil):
		return false
	}
	s.probing = true
	return true
}

// record updates the breaker after a request to the hub. ctxErr is the error of the request's
// context. Only a timeout blocks further requests, because a quick failure does not hold up a worker.
func (s *circuitBreaker) record(ctxErr error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.probing = false
	switch {
	case errors.Is(ctxErr, context.DeadlineExceeded):
		s.openUntil = s.now().Add(breakerCooldown)
	case ctxErr == nil: // the request succeeded or failed quickly
		s.openUntil = time.Time{}
	}
}
