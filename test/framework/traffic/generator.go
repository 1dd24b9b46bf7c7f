package traffic

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// rateHeadroom multiplies Service.Rate, so that a busy machine still reaches the required rate.
const spare = 1.1

// Generator continuously sends requests to its Services and records each result. It is safe for
// concurrent use.
type Generator struct {
	start time.Time // Recorded times are monotonic offsets from start.

	mu      sync.Mutex
	streams []*stream
	all     sync.WaitGroup
}

// stream records the requests to one Service.
type stream struct {
	service Service
	stop    context.CancelFunc
	failed  []atomic.Int64 // indexed by route
	asked   []atomic.Int64 // indexed by route

	mu      sync.Mutex
	records []record           // ordered by start time
	settled int                // All requests before this index have finished.
	who     map[Identity]int32 // index into identities, which keeps records small
	names   []Identity
	errors  []string // distinct error messages
	texts   map[string]int32
}

// record is the result of one request.
type record struct {
	begun   time.Duration
	took    time.Duration // zero while the request is in flight
	way     int32
	who     int32 // index into stream.identities, or -1 without a response
	text    int32 // index into stream.errors, or -1
	failure Failure
}

// NewGenerator returns a Generator without Services.
func NewGenerator() *Generator { return &Generator{start: time.Now()} }

// Add sends requests to a Service until ctx ends or remove is called. remove waits for in-flight
// requests.
func (g *Generator) Add(ctx context.Context, s Service) (remove func()) {
	ctx, cancel := context.WithCancel(ctx)
	st := &stream{
		service: s, stop: cancel, failed: make([]atomic.Int64, len(s.Ways)), asked: make([]atomic.Int64, len(s.Ways)),
		who: map[Identity]int32{}, texts: map[string]int32{},
	}
	g.mu.Lock()
	g.streams = append(g.streams, st)
	g.mu.Unlock()
	done := make(chan struct{})
	g.all.Go(func() {
		defer close(done)
		g.pace(ctx, st)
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
	g.all.Wait()
}

// Count holds the running totals for one Service and Route. Unlike a Report, it does not count
// responses from unexpected Pods as failures.
type Count struct {
	Service, Way string
	Sent, Failed int64
}

// Counts returns the counts so far, for a live view.
func (g *Generator) Counts() []Count {
	counts := []Count{}
	for _, st := range g.snapshot() {
		for i, w := range st.service.Ways {
			counts = append(counts, Count{st.service.Name, w.Name, st.asked[i].Load(), st.failed[i].Load()})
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
func (g *Generator) pace(ctx context.Context, st *stream) {
	out := sync.WaitGroup{}
	defer out.Wait()
	interval := time.Duration(float64(time.Second) / (float64(st.service.Rate) * spare))
	next := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for n := 0; ; n++ {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		way := n % len(st.service.Ways)
		i := st.begin(time.Since(g.start), way)
		out.Go(func() {
			began := time.Now()
			a, err := ask(context.WithoutCancel(ctx), st.service.dial(st.service.Ways[way]), st.service.Ways[way].Address, "/")
			st.end(i, time.Since(began), a.Identity, err)
		})
		next = next.Add(interval)
		timer.Reset(time.Until(next))
	}
}

// hasInFlight reports whether a request that started before the given time is still in flight.
func (st *stream) unfinished(before time.Duration) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	for i := range st.records[st.settled:] {
		r := &st.records[st.settled+i]
		if r.begun >= before {
			break
		}
		if r.took == 0 {
			st.settled += i
			return true
		}
	}
	return false
}

func (st *stream) begin(at time.Duration, way int) int {
	st.asked[way].Add(1)
	st.mu.Lock()
	defer st.mu.Unlock()
	st.records = append(st.records, record{begun: at, way: int32(way), who: -1, text: -1})
	return len(st.records) - 1
}

func (st *stream) end(i int, took time.Duration, who Identity, err error) {
	st.mu.Lock()
	defer st.mu.Unlock()
	r := &st.records[i]
	r.took = max(took, 1)
	if err != nil {
		st.failed[r.way].Add(1)
		r.failure = KindOf(err)
		text := err.Error()
		if _, known := st.texts[text]; !known && len(st.errors) < 100 {
			st.texts[text] = int32(len(st.errors))
			st.errors = append(st.errors, text)
		}
		if j, known := st.texts[text]; known {
			r.text = j
		}
		return
	}
	j, known := st.who[who]
	if !known {
		j = int32(len(st.names))
		st.who[who] = j
		st.names = append(st.names, who)
	}
	r.who = j
}
