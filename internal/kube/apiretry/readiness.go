package apiretry

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/rest"
)

const (
	// startupTimeout limits the wait for an API server that responds. It may serve requests although
	// one of its checks keeps failing.
	startupTimeout = 5 * time.Minute
	// maxDeniedProbes allows for an API server that has not loaded its ServiceAccounts and roles yet. Unlike
	// a deadline, a count gives a slow API server more time than a gateway that always denies /livez.
	maxDeniedProbes = 5
)

// Prober polls /livez on behalf of all informers that have lost their API server. An API
// server listens before it has initialized, and a fleet's requests would delay that by minutes.
//
// Both /livez and /readyz fail until the post-start hooks have finished. But /readyz can keep failing
// on an API server that serves Fairlead's resources, for example while its KMS plugin is down.
type Prober struct {
	path string
	// turn is held by the one request that polls. It protects finished.
	turn     chan struct{}
	finished time.Time
	// started holds a channel that is closed unless the API server is known to be starting, or nil.
	started atomic.Pointer[<-chan struct{}]
}

// NewProber returns a Prober for the API server of cfg. It is safe for concurrent use.
func NewProber(cfg *rest.Config) *Prober {
	prefix := ""
	if server, _, err := rest.DefaultServerUrlFor(cfg); err == nil { // Creating a client reports the error.
		prefix = server.Path
	}
	return &Prober{path: path.Join("/", prefix, "livez"), turn: make(chan struct{}, 1)}
}

// WaitWhileStarting blocks while the API server is known to be starting after an outage, so that the requests
// of a whole fleet do not delay its startup. It fails if ctx is done first.
func (p *Prober) WaitWhileStarting(ctx context.Context) error {
	started := p.started.Load()
	if started == nil {
		return nil
	}

	select {
	case <-*started:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("waiting for the API server to become ready: %w", ctx.Err())
	}
}

// await blocks an informer's failed request r until the API server is reachable and has started. Only one caller
// polls at a time, and those that waited for it share its result. It returns false if r is canceled first.
func (p *Prober) await(transport http.RoundTripper, r *http.Request) bool {
	called := time.Now()
	select {
	case p.turn <- struct{}{}:
	case <-r.Context().Done():
		return false
	}
	defer func() { <-p.turn }()
	if p.finished.After(called) {
		return true
	}

	for retries := 0; isUnreachable(r, p.poll(transport, r)); retries++ {
		pause(r, backoff.Exponential(initialDelay, maxDelay, retries))
	}
	if r.Context().Err() != nil {
		return false
	}
	p.finished = time.Now()
	return true
}

// poll requests /livez until an API server that is back after an outage has finished starting. Meanwhile,
// WaitWhileStarting holds this process's other requests, which would delay the startup. poll returns nil when
// the API server has started or startupTimeout has passed, and an error if it is unreachable. The probes have
// the credentials of r.
func (p *Prober) poll(transport http.RoundTripper, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), startupTimeout)
	defer cancel()
	probe := r.Clone(ctx)
	probe.URL.Path = p.path
	probe.URL.RawQuery = ""

	for retries := 0; ctx.Err() == nil; retries++ {
		sent := time.Now()
		status, err := statusOf(transport, probe)
		switch {
		case ctx.Err() != nil:
			return nil
		case retries > 0 && utilnet.IsTimeout(err):
			// It has responded before, and is now too busy for a TLS handshake.
		case err != nil:
			return err
		case !isStarting(status, retries):
			return nil
		}

		p.started.Store(new(ctx.Done()))
		pause(probe, startupDelay(retries, time.Since(sent)))
	}
	return nil
}

func statusOf(transport http.RoundTripper, r *http.Request) (int, error) {
	res, err := transport.RoundTrip(r)
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body) // Keep the connection.
	return res.StatusCode, nil
}

// isStarting interprets the status of a probe. Other errors, such as those of a gateway that does not
// forward /livez, say nothing about the API server.
func isStarting(status int, retries int) bool {
	if status == http.StatusUnauthorized || status == http.StatusForbidden {
		return retries < maxDeniedProbes
	}
	return status == http.StatusTooManyRequests || status >= http.StatusInternalServerError
}
