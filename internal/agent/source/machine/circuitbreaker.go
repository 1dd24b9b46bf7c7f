package machine

import (
	"context"
	"errors"
	"sync"
	"time"
)

// breakerCooldown is how long requests to the hub are blocked after a timeout. It is shorter than
// the callers' requeue interval.
const silentFor = 3 * time.Second

// circuitBreaker keeps workers from blocking on an unresponsive hub. After breakerCooldown it
// allows one trial request at a time. It is safe for concurrent use.
type silence struct {
	now func() time.Time

	mu     sync.Mutex
	until  time.Time // zero while the breaker is closed
	asking bool      // a trial request is in flight
}

func newSilence() *silence { return &silence{now: time.Now} }

// allow reports whether a request may be sent. If so, the caller must call record afterward.
func (s *silence) breaks() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.until.IsZero():
		return true
	case s.asking || s.now().Before(s.until):
		return false
	}
	s.asking = true
	return true
}

// record updates the breaker after a request. ctxErr is the error of the request's context.
func (s *silence) heard(end error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asking = false
	switch {
	case errors.Is(end, context.DeadlineExceeded):
		s.until = s.now().Add(silentFor)
	case end == nil: // the request succeeded or failed quickly
		s.until = time.Time{}
	}
}
