// Package backoff computes retry delays. It imports only the standard library, so that data
// planes can use it.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Exponential returns initial doubled once per retry, but at most limit. Retries count from 0.
func Exponential(initial, limit time.Duration, retries int) time.Duration {
	retries = max(retries, 0)
	if initial > limit>>retries {
		return limit
	}
	return initial << retries
}

// Jitter multiplies d by a random factor between low and high, so that clients that failed
// together do not retry together.
func Jitter(d time.Duration, low, high float64) time.Duration {
	return time.Duration((low + (high-low)*rand.Float64()) * float64(d))
}

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
