package apiretry

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// RequestTimeout is the timeout for one request whose caller retries. It allows for an API server
// that takes 5 seconds to answer.
const RequestTimeout = 7 * time.Second

// permanentError marks a failure that WithRetries has given up on, so that Do does not repeat it.
type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// IsTemporary reports whether err is a timeout, a network error or a server error. Such an error says
// nothing about the object, and a write that returns it may have been applied.
func IsTemporary(err error) bool {
	var answer apierrors.APIStatus
	var certificate *tls.CertificateVerificationError
	var network *url.Error
	switch {
	case err == nil, errors.As(err, &certificate), errors.As(err, &permanentError{}):
		return false
	case errors.As(err, &answer):
		return isTemporaryStatus(int(answer.Status().Code))
	}
	return errors.As(err, &network) || errors.Is(err, context.DeadlineExceeded) || isNetworkFailure(err)
}

func isNetworkFailure(err error) bool {
	if operation, ok := errors.AsType[*net.OpError](err); ok && operation.Op != "remote error" {
		return true
	}
	// net/http does not export the errors for a reset HTTP/2 stream and for a closed idle connection.
	interrupted := strings.Contains(err.Error(), "stream error") || strings.Contains(err.Error(), "server closed idle connection")
	return interrupted || isConnectionFailure(err) || errors.Is(err, errTruncated) || errors.Is(err, io.ErrUnexpectedEOF)
}

func isTemporaryStatus(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}

// Do repeats an idempotent step while it fails with a temporary error or a conflict, until ctx is done. It
// returns the last result. It is for steps that no work queue runs again, such as a Helm hook or the drain of
// a terminating proxy.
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
