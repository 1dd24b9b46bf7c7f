package envoytest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
)

const (
	// requestInterval is the time between two requests through one proxy. Each costs a TLS handshake,
	// and shares the machine with the test's layer 4 traffic.
	requestInterval = 100 * time.Millisecond
	// margin is how long requests are sent before and after an event.
	margin = 2 * time.Second
)

// Report counts the requests of a measurement. Half of them have the right password.
type Report struct {
	// Served counts the requests with the right password that succeeded, and Denied the others that got
	// status 401. Failed counts all the rest.
	Served, Denied, Failed int

	leaked                    int
	slowest                   time.Duration
	firstFailure, lastFailure string
}

func (r *Report) record(password string, started time.Time, err error) {
	r.slowest = max(r.slowest, time.Since(started))
	switch {
	case err != nil:
		r.recordFailure(started, err)
	case password == rightPassword:
		r.Served++
	default:
		r.Denied++
	}
}

func (r *Report) recordFailure(started time.Time, err error) {
	r.Failed++
	if errors.Is(err, errLeaked) {
		r.leaked++
	}
	r.lastFailure = fmt.Sprintf("%s %v", started.Format(time.StampMilli), err)
	if r.firstFailure == "" {
		r.firstFailure = r.lastFailure
	}
}

// ExpectNoDisruption is like Measure, and also fails the test if any request fails. Requests may wait
// for a proxy, which event must therefore not stop for 30 seconds.
func (i *Ingress) ExpectNoDisruption(t testing.TB, event func()) {
	t.Helper()
	if r := i.Measure(t, event); r.Failed > 0 {
		t.Errorf("%d requests to the Ingress failed; first: %s; last: %s", r.Failed, r.firstFailure, r.lastFailure)
	}
}

// Measure sends requests through every proxy while event runs. It fails the test if one without the
// right password reaches the backend, or if it could send only half of the planned requests.
func (i *Ingress) Measure(t testing.TB, event func()) Report {
	t.Helper()
	started := time.Now()
	stop := i.startRequests(t.Context())
	defer stop() // event may end the test.

	backoff.Sleep(t.Context(), margin)
	event()
	backoff.Sleep(t.Context(), margin)
	planned := len(i.routes) * int(time.Since(started)/requestInterval)
	r := stop()

	t.Logf("Ingress: %d requests served with the password, %d denied without it, %d failed; the slowest took %s",
		r.Served, r.Denied, r.Failed, r.slowest.Round(time.Millisecond))
	if r.leaked > 0 {
		t.Errorf("%d requests without the right password reached the backend", r.leaked)
	}
	if sent := r.Served + r.Denied + r.Failed; sent <= planned/2 {
		t.Errorf("sent only %d of %d requests to the Ingress; the machine is too busy", sent, planned)
	}
	return r
}

// startRequests sends requests at a fixed rate, however slow the responses are. stop waits for all of them.
func (i *Ingress) startRequests(ctx context.Context) (stop func() Report) {
	var mu sync.Mutex
	var report Report
	var running sync.WaitGroup
	send := func(password string) {
		for _, route := range i.routes {
			running.Go(func() {
				started := time.Now()
				err := i.request(ctx, route, measuredName, password)

				mu.Lock()
				defer mu.Unlock()
				report.record(password, started, err)
			})
		}
	}

	sending, cancel := context.WithCancel(ctx)
	running.Go(func() {
		passwords := []string{rightPassword, noPassword, rightPassword, wrongPassword}
		for n := 0; backoff.Sleep(sending, requestInterval); n++ {
			send(passwords[n%len(passwords)])
		}
	})
	return func() Report {
		cancel()
		running.Wait()
		return report
	}
}
