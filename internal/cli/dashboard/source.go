package dashboard

import (
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/cli/inspect"
)

const (
	// minPause is the shortest time between two reads of the hub.
	minPause = time.Second
	// pauseFactor scales the pause with the duration of a read, to limit the load on a large hub.
	pauseFactor = 4
	// maxWait is how long a request waits for a read before it is answered with older data.
	maxWait = time.Second
	// slowRead is how much longer than its predecessor a read can take before the page warns.
	slowRead = 5 * time.Second
)

// readFunc reads all objects from the hub. It must time out, and is never called concurrently.
type readFunc func() (*inspect.Objects, error)

// source shares reads of the hub between requests. Only a request starts a read.
type source struct {
	read readFunc

	mu       sync.Mutex
	last     *snapshot
	err      error
	took     time.Duration // Duration of the last successful read.
	started  time.Time
	notUntil time.Time
	done     chan struct{} // Non-nil while a read is running.
}

// get returns the hub's state for one page request. It starts a read if one is due, and waits up to maxWait for
// it, so that all tabs share the reads and a slow hub does not block the page. The result is the last good
// snapshot, which is nil before the first one, and a warning if that is out of date.
func (s *source) get() (_ *snapshot, warning string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done == nil && !time.Now().Before(s.notUntil) {
		s.done, s.started = make(chan struct{}), time.Now()
		go s.refresh()
	}
	if done := s.done; done != nil {
		timeout := time.After(maxWait - time.Since(s.started))
		s.mu.Unlock()
		select {
		case <-done:
		case <-timeout:
		}
		s.mu.Lock()
	}
	switch {
	case s.err != nil:
		warning = s.err.Error()
	case s.last != nil && s.done != nil && time.Since(s.started) > s.took+slowRead:
		warning = "no complete response after " + age(time.Since(s.started))
	}
	return s.last, warning
}

// refresh reads the hub and wakes the requests that wait in get. A failed read keeps the previous snapshot. The pause
// before the next read grows with the duration of a read, to limit the load on a large hub.
func (s *source) refresh() {
	objects, err := s.read()
	var next *snapshot
	if err == nil {
		next = newSnapshot(objects)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err = err; err == nil {
		s.last, s.took = next, time.Since(s.started)
	}
	s.notUntil = time.Now().Add(max(minPause, pauseFactor*s.took))
	close(s.done)
	s.done = nil
}
