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
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	var last error
	for {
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
		case <-ticker.C:
		}
	}
}

// Eventually calls check until it returns nil, and fails the test after timeout.
func Eventually(t testing.TB, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	Every(t, 50*time.Millisecond, timeout, description, check)
}

// Every is like Eventually with a custom interval.
func Every(t testing.TB, interval, timeout time.Duration, description string, check func(context.Context) error) {
	t.Helper()
	// Cleanup functions also poll, and they run after the test's context is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), timeout)
	defer cancel()
	if err := Until(ctx, interval, description, check); err != nil {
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
