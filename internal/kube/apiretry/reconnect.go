package apiretry

import (
	"context"
	"errors"
	"io"
	"net/http"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

const (
	// initialDelay and maxDelay bound the backoff between attempts.
	initialDelay = 50 * time.Millisecond
	maxDelay     = time.Second
	// startupGracePeriod is how long to retry error responses after an API server becomes reachable
	// again. Even a ready API server rejects the watches of a custom resource until it has cached it.
	startupGracePeriod = time.Minute
	// These retries are slower, because those of a whole fleet delay the API server's startup.
	initialStartupDelay = 400 * time.Millisecond
	maxStartupDelay     = 20 * time.Second
	// latencyFactor makes clients of an overloaded API server back off at once.
	latencyFactor = 8
)

// WithReconnect returns a copy of cfg that retries informer lists and watches until the API server
// is reachable and ready. Other requests are not retried, but wait while it is known to be starting.
func WithReconnect(cfg *rest.Config) *rest.Config {
	return NewProber(cfg).WithReconnect(cfg)
}

// WithReconnect is like the function of that name, for several configurations of one API server.
func (p *Prober) WithReconnect(cfg *rest.Config) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &reconnectTransport{next: rt, prober: p} })
	return cfg
}

type reconnectTransport struct {
	next   http.RoundTripper
	prober *Prober
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (p *reconnectTransport) WrappedRoundTripper() http.RoundTripper { return p.next }

// RoundTrip holds every request while the API server is known to be starting. It also retries an informer's list or
// watch during an outage, so that the informer sees no error and does not start its own long backoff.
func (p *reconnectTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := p.prober.WaitWhileStarting(r.Context()); err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // A RoundTripper must close the request body, even on errors.
		}
		return nil, err
	}
	if r.Method != http.MethodGet || !isInformerRequest(r) {
		return p.next.RoundTrip(r)
	}

	res, err := p.next.RoundTrip(r)
	for outages := 0; isUnreachable(r, err); outages++ {
		// The API server can be ready although this request keeps failing.
		if !pause(r, backoff.Exponential(initialDelay, maxDelay, outages)) || !p.prober.await(p.next, r) {
			return nil, r.Context().Err()
		}
		res, err = p.retryDuringStartup(r)
	}
	return res, err
}

// retryDuringStartup sends an informer's list or watch to an API server that is back after an
// outage. Such a server can still reject valid requests while it loads RBAC roles and CRDs, and the
// informer would react with its own long backoff, during which its cache is stale.
// retryDuringStartup therefore repeats r, and returns a rejection only after startupGracePeriod or
// if r is canceled.
func (p *reconnectTransport) retryDuringStartup(r *http.Request) (*http.Response, error) {
	started := time.Now()
	for retries := 0; ; retries++ {
		sent := time.Now()
		res, err := p.next.RoundTrip(r)
		if err != nil || !isStartupStatus(res.StatusCode) {
			return res, err
		}

		delay := startupDelay(retries, time.Since(sent))
		delay = max(delay, 2*retryAfter(res)) // pause waits for at least half of the delay.
		if time.Since(started) > startupGracePeriod || !pause(r, delay) {
			return res, nil
		}
		_ = res.Body.Close() // Discard the error response before retrying.
	}
}

// startupDelay returns the pause after a starting API server took latency to reject a request.
func startupDelay(retries int, latency time.Duration) time.Duration {
	delay := backoff.Exponential(initialStartupDelay, maxStartupDelay, retries)
	return min(max(delay, latencyFactor*latency), maxStartupDelay)
}

// pause waits for a random part of delay. It returns false if r is canceled first.
func pause(r *http.Request, delay time.Duration) bool {
	return backoff.Sleep(r.Context(), backoff.Jitter(delay, 0.5, 1))
}

type informerKey struct{}

// ForInformer returns a context for a list without a resource version that WithReconnect should retry.
func ForInformer(ctx context.Context) context.Context {
	return context.WithValue(ctx, informerKey{}, true)
}

// isInformerRequest reports whether r looks like an informer's list or watch.
func isInformerRequest(r *http.Request) bool {
	q := r.URL.Query()
	return q.Has("watch") || q.Has("resourceVersion") || r.Context().Value(informerKey{}) != nil
}

// isUnreachable reports whether err means that the request did not reach an API server. This
// includes resets and EOF, because a load balancer without backends accepts connections and then
// closes them, and the timeouts of a host that is down or overloaded.
func isUnreachable(r *http.Request, err error) bool {
	return err != nil && r.Context().Err() == nil && isConnectionFailure(err)
}

func isConnectionFailure(err error) bool {
	return utilnet.IsConnectionRefused(err) || utilnet.IsConnectionReset(err) || utilnet.IsTimeout(err) ||
		utilnet.IsProbableEOF(err) || utilnet.IsHTTP2ConnectionLost(err) ||
		errors.Is(err, io.EOF) || errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH)
}

// isStartupStatus reports whether an API server may return this status while it is still loading
// RBAC roles or CRDs.
func isStartupStatus(status int) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return true
	}
	return false
}
