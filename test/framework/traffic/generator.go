package traffic

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// rateHeadroom multiplies Service.Rate, so that a busy machine still reaches the required rate.
const rateHeadroom = 1.1

// Generator continuously sends requests to its Services and records each result. It is safe for
// concurrent use.
type Generator struct {
	start time.Time // Recorded times are monotonic offsets from start.

	mu      sync.Mutex
	streams []*stream
	wg      sync.WaitGroup
}

// stream records the requests to one Service.
type stream struct {
	service Service
	stop    context.CancelFunc
	failed  []atomic.Int64 // indexed by route
	sent    []atomic.Int64 // indexed by route

	mu            sync.Mutex
	records       []record           // ordered by start time
	finished      int                // All requests before this index have finished.
	identityIndex map[Identity]int32 // position in identities; records store it to save memory
	identities    []Identity
	errors        []string // distinct error messages
	errorIndex    map[string]int32
}

// record is the result of one request.
type record struct {
	start    time.Duration
	latency  time.Duration // zero while the request is in flight
	route    int32
	identity int32 // index into stream.identities, or -1 without a response
	text     int32 // index into stream.errors, or -1
	failure  Failure
}

// NewGenerator returns a Generator without Services.
func NewGenerator() *Generator { return &Generator{start: time.Now()} }

// Add sends requests to a Service until ctx ends or remove is called. remove waits for in-flight
// requests.
func (g *Generator) Add(ctx context.Context, s Service) (remove func()) {
	ctx, cancel := context.WithCancel(ctx)
	st := &stream{
		service: s, stop: cancel, failed: make([]atomic.Int64, len(s.Routes)), sent: make([]atomic.Int64, len(s.Routes)),
		identityIndex: map[Identity]int32{}, errorIndex: map[string]int32{},
	}
	g.mu.Lock()
	g.streams = append(g.streams, st)
	g.mu.Unlock()
	done := make(chan struct{})
	g.wg.Go(func() {
		defer close(done)
		g.send(ctx, st)
	})
	return func() {
		cancel()
		<-done
		g.mu.Lock()
		defer g.mu.Unlock()
		for i, other := range g.streams {
			if other == st {
				g.streams = append(g.streams[:i:i], g.streams[i+1:]...)
				break
			}
		}
	}
}

// Stop stops sending and waits for in-flight requests.
func (g *Generator) Stop() {
	for _, st := range g.snapshot() {
		st.stop()
	}
	g.wg.Wait()
}

// Count holds the running totals for one Service and Route. Unlike a Report, it does not count
// responses from unexpected Pods as failures.
type Count struct {
	Service, Route string
	Sent, Failed   int64
}

// Counts returns the numbers of sent and failed requests so far.
func (g *Generator) Counts() []Count {
	counts := []Count{}
	for _, st := range g.snapshot() {
		for i, w := range st.service.Routes {
			counts = append(counts, Count{st.service.Name, w.Name, st.sent[i].Load(), st.failed[i].Load()})
		}
	}
	return counts
}

func (g *Generator) snapshot() []*stream {
	g.mu.Lock()
	defer g.mu.Unlock()
	return append([]*stream{}, g.streams...)
}

// send starts requests at even intervals without waiting for responses. If the machine is busy, it
// sends overdue requests late instead of skipping them.
func (g *Generator) send(ctx context.Context, st *stream) {
	inFlight := sync.WaitGroup{}
	defer inFlight.Wait()
	interval := time.Duration(float64(time.Second) / (float64(st.service.Rate) * rateHeadroom))
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		route := n % len(st.service.Routes)
		i := st.begin(time.Since(g.start), route)
		inFlight.Go(func() {
			began := time.Now()
			a, err := st.service.send(context.WithoutCancel(ctx), st.service.Routes[route])
			st.end(i, time.Since(began), a.Identity, err)
		})
		next = next.Add(interval)
		timer.Reset(time.Until(next))
	}
}

// hasInFlight reports whether a request that started before the given time is still in flight.
func (st *stream) hasInFlight(before time.Duration) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	for i := range st.records[st.finished:] {
		r := &st.records[st.finished+i]
		if r.start >= before {
			break
		}
		if r.latency == 0 {
			st.finished += i
			return true
		}
	}
	return false
}

func (st *stream) begin(at time.Duration, route int) int {
	st.sent[route].Add(1)
	st.mu.Lock()
	defer st.mu.Unlock()
	st.records = append(st.records, record{start: at, route: int32(route), identity: -1, text: -1})
	return len(st.records) - 1
}

func (st *stream) end(i int, took time.Duration, responder Identity, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	r := &st.records[i]
	r.latency = max(took, 1)
	if err != nil {
		st.failed[r.route].Add(1)
		r.failure = KindOf(err)
		text := err.Error()
		if _, known := st.errorIndex[text]; !known && len(st.errors) < 100 {
			st.errorIndex[text] = int32(len(st.errors))
			st.errors = append(st.errors, text)
		}
		if j, known := st.errorIndex[text]; known {
			r.text = j
		}
		return
	}
	j, known := st.identityIndex[responder]
	if !known {
		j = int32(len(st.identities))
		st.identityIndex[responder] = j
		st.identities = append(st.identities, responder)
	}
	r.identity = j
}
