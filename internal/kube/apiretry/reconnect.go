package apiretry

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

const (
	// initialDelay and maxDelay bound the backoff between attempts.
	initialDelay = 50 * time.Millisecond
	maxDelay     = time.Second
	// startupGracePeriod is how long to retry error responses after an API server becomes reachable
	// again. An API server starts listening before it has loaded the RBAC roles, so it may reject
	// valid requests at first.
	startupGracePeriod = 5 * time.Second
)

// WithReconnect returns a copy of cfg that retries informer lists and watches until the API server
// is reachable. Other requests are not affected.
func WithReconnect(cfg *rest.Config) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &reconnectTransport{rt} })
	return cfg
}

type reconnectTransport struct{ next http.RoundTripper }

// WrappedRoundTripper exposes the underlying transport to client-go.
func (p *reconnectTransport) WrappedRoundTripper() http.RoundTripper { return p.next }

func (p *reconnectTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet || !isInformerRequest(r) {
		return p.next.RoundTrip(r)
	}
	reachableSince := time.Time{} // time of the first response after the outage
	wasUnreachable := false
	for wait := initialDelay; ; wait = min(2*wait, maxDelay) {
		res, err := p.next.RoundTrip(r)
		switch {
		case err != nil && isUnreachable(err):
			wasUnreachable, reachableSince = true, time.Time{}
		case err == nil && wasUnreachable && isStartupStatus(res.StatusCode):
			if reachableSince.IsZero() {
				reachableSince, wait = time.Now(), initialDelay
			}
			if time.Since(reachableSince) > startupGracePeriod {
				return res, err
			}
		default:
			return res, err
		}
		if !backoff.Sleep(r.Context(), backoff.Jitter(wait, 0.75, 1)) {
			return res, err
		}
		if err == nil {
			_ = res.Body.Close() // Discard the error response before retrying.
		}
	}
}

// isInformerRequest reports whether r looks like an informer's list or watch.
func isInformerRequest(r *http.Request) bool {
	q := r.URL.Query()
	return q.Has("watch") || q.Has("resourceVersion")
}

// isUnreachable reports whether err means that the request did not reach an API server. This
// includes resets and EOF, because a load balancer without backends accepts connections and then
// closes them.
func isUnreachable(err error) bool {
	return !errors.Is(err, context.Canceled) && !errors.Is(err, context.DeadlineExceeded) &&
		(utilnet.IsConnectionRefused(err) || utilnet.IsConnectionReset(err) || errors.Is(err, io.EOF))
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
