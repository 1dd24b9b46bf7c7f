package dashboard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/telemetry"
)

const (
	// idleTimeout is how long the stream stays open after the last request for a page.
	idleTimeout = 6 * time.Second
	// staleAfter is the age at which rates no longer count as current.
	staleAfter = 5 * time.Second
	// stallTimeout is how long a stream can be silent before it is replaced.
	stallTimeout = 15 * time.Second
	// retryPause is the shortest time between a failed stream and the next one.
	retryPause = 3 * time.Second

	// maxSamples limits a history to an hour, at one sample per second.
	maxSamples = 3600
	// maxHistories limits the number of objects that have a history.
	maxHistories = 32
)

var (
	errIdle    = errors.New("no tab is visible")
	errStalled = errors.New("the manager is not responding")
	errClosed  = errors.New("the manager closed the stream")
)

// RatesFunc calls receive once a second, until ctx is canceled or the stream fails.
type RatesFunc func(ctx context.Context, selector telemetry.Selector, limit int, receive func(telemetry.Snapshot)) error

// sample is the traffic at one time.
type sample struct {
	at    time.Time
	rates telemetry.Rates
}

// history holds the samples of the fleet or of one object, oldest first.
type history struct {
	object  telemetry.Object
	samples []sample
}

// add records rates. It ignores nil, which leaves a gap.
func (h *history) add(at time.Time, rates *telemetry.Rates) {
	if rates == nil {
		return
	}
	if len(h.samples) == maxSamples {
		h.samples = h.samples[1:]
	}
	h.samples = append(h.samples, sample{at: at, rates: *rates})
}

// recorder shares one stream of the fleet's traffic between all tabs. It keeps the history of the
// fleet, and of the objects whose pages were opened.
type recorder struct {
	ctx   context.Context // Ends with the server.
	rates RatesFunc

	mu       sync.Mutex
	idle     *time.Timer // Ends the stream. Non-nil while one is running.
	notUntil time.Time
	err      error
	last     *traffic
	fleet    history
	objects  []*history // The least recently viewed is first.
}

// keepStreaming starts the stream if necessary, and keeps it open for idleTimeout. Every page request calls it, so
// traffic is streamed from the manager only while someone views the dashboard.
func (r *recorder) keepStreaming() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.idle != nil {
		r.idle.Reset(idleTimeout)
		return
	}
	if time.Now().Before(r.notUntil) {
		return
	}

	ctx, cancel := context.WithCancelCause(r.ctx)
	r.idle = time.AfterFunc(idleTimeout, func() { cancel(errIdle) })
	go func() {
		defer cancel(nil)
		r.finish(r.stream(ctx))
	}()
}

// stream records traffic, and returns the reason why the stream ended.
func (r *recorder) stream(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(errStalled) })
	defer stalled.Stop()

	const noLimit = 0
	err := r.rates(ctx, telemetry.Selector{}, noLimit, func(s telemetry.Snapshot) {
		stalled.Reset(stallTimeout)
		r.record(newTraffic(s))
	})
	return cmp.Or(context.Cause(ctx), err, errClosed)
}

// finish records that the traffic stream has ended, so that the next page request can start a new one. Unless
// it ended because the dashboard had no viewers (errIdle), pages show the cause and the restart waits for
// retryPause.
func (r *recorder) finish(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle.Stop()
	r.idle = nil
	if !errors.Is(cause, errIdle) {
		r.err = cause
		r.notUntil = time.Now().Add(retryPause)
	}
}

// record stores the latest traffic, and appends it to the histories that the charts draw.
func (r *recorder) record(t *traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = t
	r.err = nil

	r.fleet.add(t.at, t.ofFleet())
	for _, h := range r.objects {
		h.add(t.at, t.of(h.object))
	}
}

// current returns the latest traffic. If there is none, the result has only a Notice.
func (r *recorder) current() *traffic {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.err != nil:
		return &traffic{Notice: "Traffic data is unavailable: " + r.err.Error()}
	case r.last == nil || time.Since(r.last.at) > staleAfter:
		return &traffic{Notice: "Waiting for traffic data…", waiting: true}
	}
	return r.last
}

func (r *recorder) fleetHistory() []sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.fleet.samples)
}

// watch returns the samples for the charts on an object's page. Recording starts with the first call for that object.
// With maxHistories objects, the least recently viewed one loses its history.
func (r *recorder) watch(object telemetry.Object) []sample {
	r.mu.Lock()
	defer r.mu.Unlock()

	h := &history{object: object}
	i := slices.IndexFunc(r.objects, func(other *history) bool { return other.object == object })
	if i >= 0 {
		h = r.objects[i]
		r.objects = slices.Delete(r.objects, i, i+1)
	} else if len(r.objects) == maxHistories {
		r.objects = slices.Delete(r.objects, 0, 1)
	}
	r.objects = append(r.objects, h)
	return slices.Clone(h.samples)
}
