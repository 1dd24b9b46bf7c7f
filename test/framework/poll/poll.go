// Package poll waits for conditions in tests. It imports only the standard library, so that any
// test can use it.
package poll

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Until calls f at the given interval until it returns nil. If ctx ends first, the error includes
// the description and f's last error. A success after ctx has ended is ignored, because a check
// that expects a request to fail would otherwise pass when the request is canceled.
func Until(ctx context.Context, interval time.Duration, description string, f func(context.Context) error) error {
	return until(ctx, func() time.Duration { return interval }, description, f)
}

func until(ctx context.Context, interval func() time.Duration, description string, f func(context.Context) error) error {
	var last error
	for {
		next := time.After(interval())
		err := f(ctx)
		if ctx.Err() == nil {
			if err == nil {
				return nil
			}
			last = err
		} else if last == nil {
			last = err
		}
		select {
		case <-ctx.Done():
			if last == nil {
				return fmt.Errorf("waiting for %s: %w", description, context.Cause(ctx))
			}
			return fmt.Errorf("waiting for %s: %w (last: %w)", description, context.Cause(ctx), last)
		case <-next:
		}
	}
}

// Eventually calls check until it returns nil, and fails the test after timeout. It slows down
// as the wait gets longer, because frequent checks take CPU time from the program under test. To
// measure a duration, or to catch a brief state, use Every.
func Eventually(t testing.TB, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	start := time.Now()
	interval := func() time.Duration { return min(30*time.Millisecond+time.Since(start)/5, 500*time.Millisecond) }
	wait(t, interval, timeout, description, check)
}

// Every is like Eventually with a fixed interval.
func Every(t testing.TB, interval, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	wait(t, func() time.Duration { return interval }, timeout, description, check)
}

func wait(t testing.TB, interval func() time.Duration, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	// Cleanup functions also poll, and they run after the test's context is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), timeout)
	defer cancel()
	if err := until(ctx, interval, description, check); err != nil {
		t.Fatal(err)
	}
}

// True is like Eventually for conditions that are cheap enough to check every millisecond.
func True(t testing.TB, timeout time.Duration, description string, condition func() bool) {
	t.Helper()
	Every(t, time.Millisecond, timeout, description, func(context.Context) error {
		if !condition() {
			return errors.New("condition is false")
		}
		return nil
	})
}
