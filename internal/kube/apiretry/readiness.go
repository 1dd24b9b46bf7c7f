package apiretry

import (
	"context"
	"io"
	"net/http"
	"path"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
	"k8s.io/client-go/rest"
)

// readinessTimeout limits the wait for an API server that responds. It may serve requests although
// one of its checks keeps failing, or although the client may not read /readyz.
const readinessTimeout = 30 * time.Second

// readinessProber polls /readyz on behalf of all informers that have lost their API server. An API
// server listens before it has initialized, and a fleet's watches would delay that by minutes.
type readinessProber struct {
	path string
	// turn is held by the one request that polls. It protects finished.
	turn     chan struct{}
	finished time.Time
}

func newReadinessProber(cfg *rest.Config) *readinessProber {
	prefix := ""
	if server, _, err := rest.DefaultServerUrlFor(cfg); err == nil { // Creating a client reports the error.
		prefix = server.Path
	}
	return &readinessProber{path: path.Join("/", prefix, "readyz"), turn: make(chan struct{}, 1)}
}

// await blocks until r is worth repeating. It returns false if r is canceled first.
func (p *readinessProber) await(transport http.RoundTripper, r *http.Request) bool {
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

// poll returns nil when the API server is ready or readinessTimeout has passed, and an error as soon as
// a probe gets no response. The probes have the credentials of r.
func (p *readinessProber) poll(transport http.RoundTripper, r *http.Request) error {
	ctx, cancel := context.WithTimeout(r.Context(), readinessTimeout)
	defer cancel()
	probe := r.Clone(ctx)
	probe.URL.Path = p.path
	probe.URL.RawQuery = ""

	for retries := 0; ctx.Err() == nil; retries++ {
		res, err := transport.RoundTrip(probe)
		if err != nil && ctx.Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		_, _ = io.Copy(io.Discard, res.Body) // Keep the connection.
		_ = res.Body.Close()

		// A proxy in front of the API server may not know the path.
		if res.StatusCode == http.StatusOK || res.StatusCode == http.StatusNotFound {
			break
		}
		pause(probe, backoff.Exponential(initialStartupDelay, maxStartupDelay, retries))
	}
	return nil
}
