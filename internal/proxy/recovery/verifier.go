package recovery

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// MinVerifyDelay and MaxVerifyDelay bound the backoff between attempts to check whether the hub
	// was restored or replaced.
	MinVerifyDelay = 50 * time.Millisecond
	MaxVerifyDelay = 2 * time.Second
)

// Verifier checks whether the hub was restored from a backup or replaced, for example after a watch
// reconnects.
type Verifier struct {
	Name   string
	Hub    watch.Hub
	Inbox  *watch.Inbox
	Self   *watch.Self
	Logger *slog.Logger
	// Jitter randomizes retry delays, like backoff.Jitter.
	Jitter func(d time.Duration, low, high float64) time.Duration

	failures int
	lastErr  error
	retryAt  time.Time
}

// Run checks for a hub restore or replacement whenever the Inbox requests it, until ctx is done.
func (v *Verifier) Run(ctx context.Context) {
	for ctx.Err() == nil {
		if v.Step(ctx) {
			continue
		}
		select {
		case <-ctx.Done():
		case <-v.Inbox.Unverified():
		case <-wake.At(v.retryAt):
		}
	}
}

// Step checks whether the hub was restored or replaced, if such a check is due. It returns true if
// it ran the check.
func (v *Verifier) Step(ctx context.Context) bool {
	if time.Now().Before(v.retryAt) {
		return false
	}
	v.retryAt = time.Time{}
	q, unverified := v.Inbox.BeginVerification()
	if !unverified {
		v.failures = 0
		return false
	}
	switch a, err := watch.ReadHub(ctx, v.Hub, v.Name); {
	case err == nil:
		resolved := v.Inbox.FinishVerification(q, a)
		generation, _ := v.Inbox.Generation() // Only this goroutine changes the Inbox's generation, so the value cannot be stale.
		v.Self.ObserveFence(generation, a.Proxy)
		v.lastErr = nil
		if v.Inbox.Verified() {
			return true
		}
		if resolved {
			v.failures = 0 // Reset the backoff: the hub is still unverified only because another check was requested.
		}
	case errors.Is(err, proxystate.ErrUnorderedVersions) && !errors.Is(v.lastErr, proxystate.ErrUnorderedVersions):
		v.lastErr = err
		v.Logger.Error("the hub's API server is not supported; keeping the last known configuration", "err", err)
	default:
		v.lastErr = err
		if v.failures == 0 && ctx.Err() == nil {
			v.Logger.Warn("failed to check whether the hub was restored or replaced; keeping the last known configuration", "err", err)
		}
	}
	v.retryAt = time.Now().Add(v.Jitter(backoff.Exponential(MinVerifyDelay, MaxVerifyDelay, v.failures), 0.75, 1))
	v.failures++
	return true
}
