//go:build long

package capi_test

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"fairlead.dev/fairlead/test/framework/poll"
)

const (
	// requestTimeout is long so that a slow response on a busy host does not count as lost.
	requestTimeout = 10 * time.Second
	// numWatches is the number of watches that each client keeps open.
	numWatches = 2
	// outageGap is the minimum time between failures that are reported as separate outages.
	outageGap  = time.Second
	timeFormat = "15:04:05.000"
)

var requestInterval = flag.Duration("every", 40*time.Millisecond, "`time` between two requests to a control plane")

// trafficClient sends requests to an API server at a fixed rate, each on a new connection and
// without retries. It also keeps watches open, and reopens them when they end.
type trafficClient struct {
	t      testing.TB
	url    string
	client *tls.Config
	plan   requestPlan
	cancel context.CancelFunc
	all    sync.WaitGroup

	mu           sync.Mutex
	sent         int
	answered     []time.Time    // start times of successful requests
	responses    map[string]int // response count by Machine
	watched      map[string]int // open watches by Machine
	failures     []failure
	ignoreBefore time.Time      // requests started before this time may fail
	ends         map[string]int // number of watches that were interrupted ("cut") or finished normally ("ended")
}

// failure is a failed request or a watch that could not be opened.
type failure struct {
	at     time.Time
	reason string
}

// startTrafficClient sends traffic to a fake API server at url until stop is called or the test ends.
func startTrafficClient(t testing.TB, url string, client *tls.Config) *trafficClient {
	return startTrafficClientWith(t, url, client, defaultRequestPlan())
}

// requestPlan describes a client's requests. It requests the paths in turn.
type requestPlan struct {
	paths             []string
	interval, timeout time.Duration
	// dial opens the connections. If it is nil, the kernel chooses their source.
	dial dialFunc
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func defaultRequestPlan() requestPlan {
	return requestPlan{
		paths:    []string{"/readyz", "/api"},
		interval: *requestInterval,
		timeout:  requestTimeout,
	}
}

// startTrafficClientWith is like startTrafficClient with other requests.
func startTrafficClientWith(t testing.TB, url string, client *tls.Config, plan requestPlan) *trafficClient {
	ctx, cancel := context.WithCancel(context.Background())
	v := &trafficClient{t: t, url: url, client: client, plan: plan, cancel: cancel, responses: map[string]int{}, watched: map[string]int{}, ends: map[string]int{}}
	v.all.Go(func() { v.requestLoop(ctx) })
	for range numWatches {
		v.all.Go(func() { v.watchLoop(ctx) })
	}
	t.Cleanup(v.stop)
	return v
}

// stop stops sending and waits for requests in flight.
func (v *trafficClient) stop() {
	v.cancel()
	v.all.Wait()
}

// requestLoop starts requests on a fixed schedule. Slow responses do not delay it, and it catches
// up if it falls behind.
func (v *trafficClient) requestLoop(ctx context.Context) {
	paths := v.plan.paths
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		v.all.Go(func() { v.request(context.WithoutCancel(ctx), paths[n%len(paths)]) })
		next = next.Add(v.plan.interval)
		timer.Reset(time.Until(next))
	}
}

func (v *trafficClient) request(ctx context.Context, path string) {
	ctx, cancel := context.WithTimeout(ctx, v.plan.timeout)
	defer cancel()
	start := time.Now()
	machine, err := sendRequest(ctx, v.plan.dial, v.client, v.url+path)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sent++
	if err != nil {
		v.failures = append(v.failures, failure{start, err.Error()})
		return
	}
	v.answered = append(v.answered, start)
	v.responses[machine]++
}

// watchLoop keeps a watch on Nodes open until ctx is done.
func (v *trafficClient) watchLoop(ctx context.Context) {
	for ctx.Err() == nil {
		start := time.Now()
		machine, end := v.watch(ctx)
		if ctx.Err() != nil {
			return
		}
		v.mu.Lock()
		if machine == "" {
			v.failures = append(v.failures, failure{start, "opening a watch: " + end})
		} else {
			v.ends[end]++
		}
		v.mu.Unlock()
		if machine != "" {
			continue
		}
		select { // Back off after a failure.
		case <-ctx.Done():
		case <-time.After(v.plan.interval):
		}
	}
}

// watch runs one watch and returns the Machine that served it and how it ended. If the watch cannot
// be opened, it returns "" and the error text.
func (v *trafficClient) watch(ctx context.Context) (machine, end string) {
	transport := &http.Transport{
		DialContext: v.plan.dial, TLSClientConfig: v.client, DisableKeepAlives: true,
		ResponseHeaderTimeout: v.plan.timeout, TLSHandshakeTimeout: v.plan.timeout,
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.url+"/api/v1/nodes?watch=true", nil)
	if err != nil {
		return "", err.Error()
	}
	res, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return "", err.Error()
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return "", res.Status
	}
	machine = responder(res)
	v.addWatches(machine, 1)
	defer v.addWatches(machine, -1)
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return machine, "cut"
	}
	return machine, "ended"
}

func (v *trafficClient) addWatches(machine string, more int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.watched[machine] += more
}

// trafficStats summarizes a client's requests.
type trafficStats struct {
	sent, failed int // failed includes watches that could not be opened
	// longest is the longest gap between the starts of two successful requests.
	longest time.Duration
}

// lostTime estimates the total downtime as the number of failed requests times the request
// interval.
func (l trafficStats) lostTime() time.Duration { return time.Duration(l.failed) * *requestInterval }

func (v *trafficClient) stats() trafficStats {
	v.mu.Lock()
	defer v.mu.Unlock()
	l := trafficStats{sent: v.sent, failed: len(v.failures)}
	slices.SortFunc(v.answered, time.Time.Compare)
	for i, at := range v.answered {
		if i > 0 {
			l.longest = max(l.longest, at.Sub(v.answered[i-1]))
		}
	}
	return l
}

// ignoreFailuresSoFar allows all requests started before now to fail.
func (v *trafficClient) ignoreFailuresSoFar() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.ignoreBefore = time.Now()
}

// unexpectedFailures counts the failed requests and watches started after the last call to
// ignoreFailuresSoFar.
func (v *trafficClient) unexpectedFailures() (n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.failures {
		if f.at.After(v.ignoreBefore) {
			n++
		}
	}
	return n
}

// failed returns the total number of failed requests and watches.
func (v *trafficClient) failed() int { return v.stats().failed }

// waitForRequests waits until the given number of additional requests have succeeded or failed.
func (v *trafficClient) waitForRequests(requests int) {
	v.t.Helper()
	until := v.stats().sent + requests
	poll.Eventually(v.t, time.Duration(requests)*v.plan.interval+waitTimeout, fmt.Sprintf("%d more requests", requests), func(context.Context) error {
		if sent := v.stats().sent; sent < until {
			return fmt.Errorf("got %d", sent-until+requests)
		}
		return nil
	})
}

// watchedMachine waits for an open watch and returns the Machine that serves it.
func (v *trafficClient) watchedMachine() string {
	v.t.Helper()
	with := ""
	poll.Every(v.t, 50*time.Millisecond, waitTimeout, "a watch", func(context.Context) error {
		v.mu.Lock()
		defer v.mu.Unlock()
		for machine, n := range v.watched {
			if n > 0 {
				with = machine
				return nil
			}
		}
		return errors.New("no watch is open")
	})
	return with
}

// ended returns the number of watches that finished with the given outcome.
func (v *trafficClient) ended(how string) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.ends[how]
}

func (v *trafficClient) responsesFrom(machine string) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.responses[machine]
}

// String summarizes the outages, finished watches and responses per Machine.
func (v *trafficClient) String() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := &strings.Builder{}
	fmt.Fprintf(b, "%d requests, %d failed; watches ended: %v", v.sent, len(v.failures), v.ends)
	slices.SortFunc(v.failures, func(a, b failure) int { return a.at.Compare(b.at) })
	for i := 0; i < len(v.failures); {
		last := i
		for last+1 < len(v.failures) && v.failures[last+1].at.Sub(v.failures[last].at) < outageGap {
			last++
		}
		first := v.failures[i]
		fmt.Fprintf(b, "\n  %s: %d failed within %s: %s", first.at.Format(timeFormat), last-i+1,
			v.failures[last].at.Sub(first.at).Round(time.Millisecond), first.reason)
		i = last + 1
	}
	for _, m := range slices.Sorted(maps.Keys(v.responses)) {
		fmt.Fprintf(b, "\n  %d responses from %s", v.responses[m], m)
	}
	return b.String()
}
