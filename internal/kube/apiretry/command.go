package apiretry

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
)

const (
	initialRetryDelay = 200 * time.Millisecond
	maxRetryDelay     = 4 * time.Second
	// The timeout of an attempt grows, so that a large response can arrive over a slow network.
	initialAttemptTimeout = 20 * time.Second
	maxAttemptTimeout     = time.Minute
	// quietRetries is the number of failures of a request that are not worth a message.
	quietRetries = 2
	// firstContactTimeout is how long a server that has never answered may refuse connections.
	firstContactTimeout = 6 * time.Second
)

// errTruncated means that the connection failed during a response.
var errTruncated = errors.New("incomplete response")

// Command describes a program that runs once, and so has no reconcile loop to repeat its requests.
type Command struct {
	// Context limits a request that has no context of its own, such as one for API discovery.
	Context func() (context.Context, context.CancelFunc)
	// OnRetry receives the errors of requests that keep failing. It is called concurrently.
	OnRetry func(error)
	// Contact, if set, ends the retries early if the server refuses connections and has never answered.
	Contact *Contact
}

// LoggedCommand returns a Command for one server that ends with ctx and logs its retries.
func LoggedCommand(ctx context.Context, log *slog.Logger) Command {
	return Command{
		Context: func() (context.Context, context.CancelFunc) { return context.WithCancel(ctx) },
		OnRetry: func(err error) { log.Warn("waiting for the API server", "err", err) },
		Contact: &Contact{},
	}
}

// Contact distinguishes a wrong address from a restarting API server. All clients of a server share one.
type Contact struct {
	mu           sync.Mutex
	answered     bool
	firstRefusal time.Time
}

// record notes the result of a request, and reports whether to stop retrying. That is the case if the server has
// never answered and has refused connections for firstContactTimeout, which suggests a wrong kubeconfig. c may be
// nil.
func (c *Contact) record(err error) (giveUp bool) {
	if c == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	if err == nil {
		c.answered = true
	}
	if c.answered || !utilnet.IsConnectionRefused(err) {
		return false
	}
	if c.firstRefusal.IsZero() {
		c.firstRefusal = time.Now()
	}
	return time.Since(c.firstRefusal) >= firstContactTimeout
}

// WithRetries returns a copy of cfg that repeats each request after a temporary failure, until the
// request's context is done. It does not support watches.
//
// A write that fails may have been applied. If a repeated create finds its object, it returns that
// object, so callers must create only names that they know to be free. A repeated delete can return
// NotFound, and a repeated write with a resourceVersion can return Conflict.
func WithRetries(cfg *rest.Config, command Command) *rest.Config {
	cfg = rest.CopyConfig(cfg)
	cfg.Wrap(func(rt http.RoundTripper) http.RoundTripper { return &commandTransport{next: rt, command: command} })
	return cfg
}

type commandTransport struct {
	next    http.RoundTripper
	command Command
}

// WrappedRoundTripper exposes the underlying transport to client-go.
func (t *commandTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// RoundTrip sends a command's request with retries. Protocol upgrades, and requests whose body cannot be read again,
// are sent only once.
func (t *commandTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Upgrade") != "" || (r.Body != nil && r.GetBody == nil) {
		return t.next.RoundTrip(r)
	}
	if r.Body != nil {
		defer r.Body.Close()
	}
	if r.Context().Done() == nil {
		ctx, cancel := t.command.Context()
		defer cancel()
		r = r.WithContext(ctx)
	}
	return t.repeat(r)
}

// repeat sends r until it gets a final response or its context ends, so that a command such as join survives a
// restart of the API server. If a create may have been applied before it failed, and the retry gets AlreadyExists,
// repeat returns the existing object instead of that error.
func (t *commandTransport) repeat(r *http.Request) (*http.Response, error) {
	failure := errors.New("no response")
	maybeApplied := false
	// A restarted API server denies requests until it has loaded its roles and CRDs.
	denialsToIgnore := 0

	for retries := 0; r.Context().Err() == nil; retries++ {
		res, status, err := t.attempt(r, backoff.Exponential(initialAttemptTimeout, maxAttemptTimeout, retries))
		delay := backoff.Exponential(initialRetryDelay, maxRetryDelay, retries)
		giveUp := t.command.Contact.record(err)

		switch {
		case err != nil && r.Context().Err() != nil:
			continue // Report the previous failure, which is the cause.
		case giveUp, isUnknownHost(err):
			return nil, permanentError{fmt.Errorf("%w; check the kubeconfig and its context", err)}
		case utilnet.IsConnectionRefused(err):
			denialsToIgnore = maxDeniedProbes
		case IsTemporary(err):
			maybeApplied = true
		case err != nil:
			return nil, permanentError{err}
		case res.StatusCode == http.StatusTooManyRequests:
		case isTemporaryStatus(res.StatusCode):
			maybeApplied = true
		case denialsToIgnore > 0 && isStartupStatus(res.StatusCode):
			denialsToIgnore--
		case maybeApplied && r.Method == http.MethodPost && status.Reason == metav1.StatusReasonAlreadyExists && status.Details != nil:
			return t.repeat(requestForCreated(r, status.Details.Name))
		default:
			return res, nil
		}

		failure = err
		if err == nil {
			failure = fmt.Errorf("status %d: %q", res.StatusCode, status.Message)
			delay = max(delay, 2*retryAfter(res)) // pause waits for at least half of the delay.
		}
		if retries >= quietRetries {
			t.command.OnRetry(failure)
		}
		pause(r, delay)
	}
	return nil, fmt.Errorf("%w: %w", r.Context().Err(), failure)
}

// attempt sends r once and reads the whole response. The Status is empty unless the response is an error. A
// connection that breaks during the body thus becomes an error that repeat can retry.
func (t *commandTransport) attempt(r *http.Request, timeout time.Duration) (*http.Response, *metav1.Status, error) {
	ctx, cancel := context.WithTimeout(r.Context(), timeout)
	defer cancel()
	r = r.Clone(ctx)
	if r.GetBody != nil {
		body, err := r.GetBody()
		if err != nil {
			return nil, nil, err
		}
		r.Body = body
	}

	res, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(res.Body)
	_ = res.Body.Close() // Only the read can lose data.
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errTruncated, err)
	}
	res.Body = io.NopCloser(bytes.NewReader(body))

	status := &metav1.Status{}
	if res.StatusCode >= http.StatusBadRequest {
		if _, _, err := scheme.Codecs.UniversalDeserializer().Decode(body, nil, status); err != nil {
			status.Message = http.StatusText(res.StatusCode) // A gateway has responded.
		}
	}
	return res, status, nil
}

func isUnknownHost(err error) bool {
	lookup, ok := errors.AsType[*net.DNSError](err)
	return ok && lookup.IsNotFound
}

// requestForCreated returns a request that reads the object that create has created.
func requestForCreated(create *http.Request, name string) *http.Request {
	get := create.Clone(create.Context())
	get.Method = http.MethodGet
	get.URL = create.URL.JoinPath(name)
	get.URL.RawQuery = ""
	get.Body, get.GetBody, get.ContentLength = nil, nil, 0
	return get
}
