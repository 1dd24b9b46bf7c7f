//go:build e2e || long

package capi_test

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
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
	visitPatience = 10 * time.Second
	// numWatches is the number of watches that each client keeps open.
	holders = 2
	// outageGap is the minimum time between failures that are reported as separate outages.
	apart = time.Second
	clock = "15:04:05.000"
)

var visitEvery = flag.Duration("every", 40*time.Millisecond, "`time` between two requests to a control plane")

// trafficClient sends requests to an API server at a fixed rate, each on a new connection and
// without retries. It also keeps watches open, and reopens them when they end.
type visitor struct {
	t      testing.TB
	url    string
	client *tls.Config
	cancel context.CancelFunc
	all    sync.WaitGroup

	mu       sync.Mutex
	sent     int
	answered []time.Time    // start times of successful requests
	members  map[string]int // response count by Machine
	watched  map[string]int // open watches by Machine
	failures []failure
	excused  time.Time      // requests started before this time may fail
	ends     map[string]int // finished watches by outcome: "cut" or "ended"
}

// failure is a failed request or a watch that could not be opened.
type failure struct {
	at  time.Time
	why string
}

// startTrafficClient sends traffic to url until stop is called or the test ends.
func startVisitor(t testing.TB, url string, client *tls.Config) *visitor {
	ctx, cancel := context.WithCancel(context.Background())
	v := &visitor{t: t, url: url, client: client, cancel: cancel, members: map[string]int{}, watched: map[string]int{}, ends: map[string]int{}}
	v.all.Go(func() { v.pace(ctx) })
	for range holders {
		v.all.Go(func() { v.hold(ctx) })
	}
	t.Cleanup(v.leave)
	return v
}

// stop stops sending and waits for requests in flight.
func (v *visitor) leave() {
	v.cancel()
	v.all.Wait()
}

// requestLoop starts requests on a fixed schedule. Slow responses do not delay it, and it catches
// up if it falls behind.
func (v *visitor) pace(ctx context.Context) {
	paths := []string{"/readyz", "/api"}
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		v.all.Go(func() { v.ask(context.WithoutCancel(ctx), paths[n%len(paths)]) })
		next = next.Add(*visitEvery)
		timer.Reset(time.Until(next))
	}
}

func (v *visitor) ask(ctx context.Context, path string) {
	ctx, cancel := context.WithTimeout(ctx, visitPatience)
	defer cancel()
	began := time.Now()
	who, err := visit(ctx, v.client, v.url+path)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.sent++
	if err != nil {
		v.failures = append(v.failures, failure{began, err.Error()})
		return
	}
	v.answered = append(v.answered, began)
	v.members[who]++
}

// watchLoop keeps a watch on Nodes open until ctx is done.
func (v *visitor) hold(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		member, end := v.watch(ctx)
		if ctx.Err() != nil {
			return
		}
		v.mu.Lock()
		if member == "" {
			v.failures = append(v.failures, failure{began, "opening a watch: " + end})
		} else {
			v.ends[end]++
		}
		v.mu.Unlock()
		if member != "" {
			continue
		}
		select { // Back off after a failure.
		case <-ctx.Done():
		case <-time.After(*visitEvery):
		}
	}
}

// watch runs one watch and returns the Machine that served it and how it ended. If the watch cannot
// be opened, it returns "" and the error text.
func (v *visitor) watch(ctx context.Context) (member, end string) {
	transport := &http.Transport{TLSClientConfig: v.client, DisableKeepAlives: true, ResponseHeaderTimeout: visitPatience, TLSHandshakeTimeout: visitPatience}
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
	member = res.Header.Get(memberHeader)
	v.watches(member, 1)
	defer v.watches(member, -1)
	if _, err := io.Copy(io.Discard, res.Body); err != nil {
		return member, "cut"
	}
	return member, "ended"
}

func (v *visitor) watches(member string, more int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.watched[member] += more
}

// trafficStats summarizes a client's requests.
type lost struct {
	sent, failed int // failed includes watches that could not be opened
	// longest is the longest gap between the starts of two successful requests.
	longest time.Duration
}

// lostTime returns the number of failed requests multiplied by the request interval.
func (l lost) worth() time.Duration { return time.Duration(l.failed) * *visitEvery }

func (v *visitor) lost() lost {
	v.mu.Lock()
	defer v.mu.Unlock()
	l := lost{sent: v.sent, failed: len(v.failures)}
	slices.SortFunc(v.answered, time.Time.Compare)
	for i, at := range v.answered {
		if i > 0 {
			l.longest = max(l.longest, at.Sub(v.answered[i-1]))
		}
	}
	return l
}

// ignoreFailuresSoFar allows all requests started before now to fail.
func (v *visitor) excuse() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.excused = time.Now()
}

// unexpectedFailures counts the failed requests and watches started after the last call to
// ignoreFailuresSoFar.
func (v *visitor) unexcused() (n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, f := range v.failures {
		if f.at.After(v.excused) {
			n++
		}
	}
	return n
}

// failed returns the total number of failed requests and watches.
func (v *visitor) failed() int { return v.lost().failed }

// waitForRequests waits until the given number of additional requests have succeeded or failed.
func (v *visitor) more(requests int) {
	v.t.Helper()
	until := v.lost().sent + requests
	poll.Eventually(v.t, time.Duration(requests)**visitEvery+soon, fmt.Sprintf("%d more requests", requests), func(context.Context) error {
		if sent := v.lost().sent; sent < until {
			return fmt.Errorf("got %d", sent-until+requests)
		}
		return nil
	})
}

// watchedMachine waits for an open watch and returns the Machine that serves it.
func (v *visitor) watchedMember() string {
	v.t.Helper()
	with := ""
	poll.Eventually(v.t, soon, "a watch", func(context.Context) error {
		v.mu.Lock()
		defer v.mu.Unlock()
		for member, n := range v.watched {
			if n > 0 {
				with = member
				return nil
			}
		}
		return errors.New("no watch is open")
	})
	return with
}

// ended returns the number of watches that finished with the given outcome.
func (v *visitor) ended(how string) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.ends[how]
}

func (v *visitor) of(machine string) int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.members[machine]
}

// String summarizes the outages, finished watches and responses per Machine.
func (v *visitor) String() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	b := &strings.Builder{}
	fmt.Fprintf(b, "%d requests, %d failed; watches ended: %v", v.sent, len(v.failures), v.ends)
	slices.SortFunc(v.failures, func(a, b failure) int { return a.at.Compare(b.at) })
	for i := 0; i < len(v.failures); {
		last := i
		for last+1 < len(v.failures) && v.failures[last+1].at.Sub(v.failures[last].at) < apart {
			last++
		}
		first := v.failures[i]
		fmt.Fprintf(b, "\n  %s: %d failed within %s: %s", first.at.Format(clock), last-i+1,
			v.failures[last].at.Sub(first.at).Round(time.Millisecond), first.why)
		i = last + 1
	}
	for _, m := range slices.Sorted(maps.Keys(v.members)) {
		fmt.Fprintf(b, "\n  %d responses from %s", v.members[m], m)
	}
	return b.String()
}
