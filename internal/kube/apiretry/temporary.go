package apiretry

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/url"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

const (
	// RequestTimeout is the timeout for one request whose caller retries. It allows for an API server
	// that takes 5 seconds to answer.
	RequestTimeout = 7 * time.Second
	// maxRepeats limits how often WithRepeats sends a request again.
	maxRepeats = 3
)

// IsTemporary reports whether err is a timeout, a network error or a server error. Such an error says
// nothing about the object, and a write that returns it may have been applied.
func IsTemporary(err error) bool {
	var answer apierrors.APIStatus
	var certificate *tls.CertificateVerificationError
	var network *url.Error
	switch {
	case err == nil, errors.As(err, &certificate):
		return false
	case errors.As(err, &answer):
		return isTemporaryStatus(int(answer.Status().Code))
	}
	return errors.As(err, &network) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF) ||
		utilnet.IsConnectionReset(err) || utilnet.IsHTTP2ConnectionLost(err)
}

func isTemporaryStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// Do repeats an idempotent step while it fails with a temporary error or a conflict, until ctx is
// done. It returns the last result.
func Do(ctx context.Context, step func() error) error {
	for retries := 0; ; retries++ {
		err := step()
		if !IsTemporary(err) && !apierrors.IsConflict(err) {
			return err
		}

		delay := backoff.Exponential(initialDelay, maxDelay, retries)
		if !backoff.Sleep(ctx, backoff.Jitter(delay, 0.5, 1)) {
			return err
		}
	}
}

// WithRepeats returns a copy of cfg that repeats a failed request a few times, unless it is a POST. It is
// for steps with so many requests that Do alone would rarely complete them. Patches must be idempotent.
func WithRepeats(cfg *rest.Config) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &repeatTransport{next: rt} })
	return cfg
}

type repeatTransport struct{ next http.RoundTripper }

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *repeatTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

func (t *repeatTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPost || r.Body != nil && r.GetBody == nil {
		return t.next.RoundTrip(r)
	}

	for repeats := 0; ; repeats++ {
		res, err := t.next.RoundTrip(r)
		failed := isUnreachable(r, err)
		if err == nil {
			failed = isTemporaryStatus(res.StatusCode) && retryAfter(res) == 0 // client-go handles Retry-After.
		}
		if !failed || repeats == maxRepeats || !pause(r, maxDelay) {
			return res, err
		}
		if err == nil {
			_ = res.Body.Close() // Discard the error response before retrying.
		}

		if r.GetBody != nil {
			r = r.Clone(r.Context())
			r.Body, err = r.GetBody()
			if err != nil {
				return nil, err
			}
		}
	}
}
