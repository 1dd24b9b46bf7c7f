package envoy

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	livenessInterval = 5 * time.Second
	// hungIntervals is the number of intervals for which an Envoy without an update may leave a request
	// unanswered. Unlike a deadline, a count does not expire while the whole host is stalled.
	hungIntervals = 12
)

// followUntilHung is like follow, but also returns a timeout if Envoy hangs between updates. That covers
// an Envoy that no Supervisor can end, such as one in a frozen container.
func (s *Server) followUntilHung(ctx context.Context, current *session) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for backoff.Sleep(ctx, livenessInterval) {
			if s.isHung(ctx, current.admin) {
				cancel(fmt.Errorf("waiting for Envoy's admin interface: %w", context.DeadlineExceeded))
			}
		}
	}()

	err := s.follow(ctx, current)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// isHung sends one request to the admin interface, and reports whether Envoy leaves it unanswered. An update
// occupies the thread that answers, so only syncTimeout applies while one runs.
func (s *Server) isHung(ctx context.Context, a *admin) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		_, _ = a.call(ctx, http.MethodGet, "/ready", nil) // Only silence shows a hang.
	}()

	silent := 0
	for backoff.Sleep(ctx, livenessInterval) {
		if s.runningUpdates.Load() > 0 {
			silent = 0
		} else {
			silent++
		}
		if silent == hungIntervals {
			return true
		}
	}
	return false
}
