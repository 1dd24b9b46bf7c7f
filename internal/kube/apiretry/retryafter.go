package apiretry

import (
	"errors"
	"net/http"
	"strconv"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	"k8s.io/client-go/rest"
)

// maxRetryAfter caps the delay that an API server can request.
const maxRetryAfter = time.Minute

// WithRetryAfter returns a copy of cfg that honors Retry-After across requests. After a 429 or 5xx
// response, requests with the same method and path wait for the requested delay plus up to 10%
// jitter, or until their context is done. client-go honors the header only within one request.
func WithRetryAfter(cfg *rest.Config) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper {
		return &retryAfterTransport{next: rt, until: map[string]time.Time{}}
	})
	return cfg
}

type retryAfterTransport struct {
	next http.RoundTripper

	mu    sync.Mutex
	until map[string]time.Time // Earliest time to retry, keyed by HTTP method and path.
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *retryAfterTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip waits until an earlier Retry-After for the same method and path has passed, sends r once, and records
// any new Retry-After. That keeps new requests from adding load to an overloaded API server.
func (t *retryAfterTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	key := r.Method + " " + r.URL.Path
	for wait := t.wait(key); wait > 0; wait = t.wait(key) {
		if !backoff.Sleep(r.Context(), wait) {
			if r.Body != nil {
				_ = r.Body.Close() // A RoundTripper must close the request body, even on errors.
			}
			return nil, r.Context().Err()
		}
	}
	res, err := t.next.RoundTrip(r)
	if err == nil {
		if delay := retryAfter(res); delay > 0 {
			t.block(key, min(backoff.Jitter(delay, 1, 1.1), maxRetryAfter))
		}
	}
	return res, err
}

func (t *retryAfterTransport) wait(key string) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.until[key])
}

// block makes requests with the given method and path wait for delay. It also drops expired entries.
func (t *retryAfterTransport) block(key string, delay time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	for k, until := range t.until {
		if !until.After(now) {
			delete(t.until, k)
		}
	}
	t.until[key] = now.Add(delay)
}

// retryAfter returns the delay in the Retry-After header of a 429 or 5xx response, or 0.
func retryAfter(res *http.Response) time.Duration {
	if res.StatusCode != http.StatusTooManyRequests && res.StatusCode < http.StatusInternalServerError {
		return 0
	}
	seconds, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 16) // API servers always send Retry-After as seconds, never as a date.
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		return 0
	}
	return min(time.Duration(seconds)*time.Second, maxRetryAfter)
}
