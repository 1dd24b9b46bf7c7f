package health

import (
	"cmp"
	"container/heap"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// DefaultConcurrency is the default limit on concurrent checks. One tenant can use at most half of
// it.
const DefaultConcurrency = 1024

const (
	// After Suspect, a target that refuses connections becomes Unhealthy within suspectWindow. Its
	// rechecks are at most maxRecheckInterval apart.
	suspectWithin = 200 * time.Millisecond
	quickGap      = 50 * time.Millisecond
	// initialCooldown is the minimum delay before Suspect rechecks a target that just passed a
	// recheck. It doubles with each false alarm.
	firstHold = 100 * time.Millisecond
	// batchWindow is how early a check may start in order to share a timer wakeup with other checks.
	together = 50 * time.Millisecond
)

// Options configures a Checker.
type Options struct {
	Logger *slog.Logger
	// Registerer registers the metrics. It may be nil.
	Registerer prometheus.Registerer
	// Concurrency limits the number of concurrent checks. It defaults to DefaultConcurrency.
	Concurrency int
}

// Detail is the current state of a probe, for use in reports.
type Detail struct {
	Verdict lb.Verdict
	// Since is when Status last changed.
	Since time.Time
	// Checked is when the last check finished, or zero if none has.
	Checked time.Time
	// Err is the error of the last check. It is nil if that check passed or none has finished.
	Err error
}

// Checker runs a set of probes periodically. It is safe for concurrent use.
type Checker struct {
	log     *slog.Logger
	metrics *metrics
	// probe runs one check. Tests replace it.
	ask     func(lb.Probe) error
	changed chan struct{}
	// work passes a check to an idle worker.
	work chan *state

	mu       sync.Mutex
	closed   bool
	probes   map[lb.Probe]*state
	byTarget map[netip.Addr]map[*state]struct{}
	due      pile[*state]
	places   places
	rounds   uint64 // incremented by each SetProbes call
	timer    *time.Timer
	verdicts snapshot
}

// state is the schedule and latest result of one probe.
type state struct {
	lb.Probe
	Detail
	// next is when the next check is due. index is the position in Checker.due or in the limiter's
	// queue, or -1 while the check runs.
	next time.Time
	at   int
	// generation identifies the last SetProbes call that included this probe, and owner is the tenant
	// that the call charged it to. address is its entry in the limiter.
	wanted         uint64
	by             lb.TenantID
	of             *address
	waits, running bool
	// passed and failed count consecutive results.
	passed, failed int
	started        time.Time
	// suspect enables fast retries after a failure. recheck requests another check after the running
	// one.
	suspect, again bool
	hold           time.Duration
	removed        bool
}

func (s *state) place() *int          { return &s.at }
func (s *state) before(o *state) bool { return s.next.Before(o.next) }

// New returns a Checker with no probes.
func New(o Options) *Checker {
	return newChecker(o, ask)
}

func newChecker(o Options, ask func(lb.Probe) error) *Checker {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Concurrency <= 0 {
		o.Concurrency = DefaultConcurrency
	}
	m := newMetrics(o.Registerer)
	c := &Checker{
		log:      o.Logger,
		metrics:  m,
		ask:      ask,
		changed:  make(chan struct{}, 1),
		work:     make(chan *state),
		probes:   map[lb.Probe]*state{},
		byTarget: map[netip.Addr]map[*state]struct{}{},
		places:   places{limit: o.Concurrency, metrics: m, tenants: map[lb.TenantID]*tenant{}},
		verdicts: newSnapshot(),
	}
	c.timer = time.AfterFunc(time.Hour, c.wake)
	c.timer.Stop()
	return c
}

// SetProbes replaces the set of probes. Existing probes keep their state and schedule, and new
// probes run immediately. Probes of kind CheckNone are ignored. A probe that several tenants share
// runs once and counts against the tenant with the fewest probes.
func (c *Checker) SetProbes(probes map[lb.TenantID]map[lb.Probe]struct{}) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.rounds++
	for _, id := range slices.SortedFunc(maps.Keys(probes), func(a, b lb.TenantID) int {
		return cmp.Or(cmp.Compare(len(probes[b]), len(probes[a])), cmp.Compare(a, b))
	}) {
		for p := range probes[id] {
			if p.Check.Kind == lb.CheckNone || p.Check.Kind == "" {
				continue
			}
			s := c.probes[p]
			if s == nil {
				s = c.add(p, id, now)
			}
			s.wanted, s.by = c.rounds, id
		}
	}
	for _, s := range c.probes {
		switch {
		case s.wanted != c.rounds:
			c.remove(s)
		case s.by != s.of.tenant.id:
			c.places.move(s, c.places.of(s.by, s.Address))
		}
	}
	c.metrics.probes.Set(float64(len(c.probes)))
	c.dispatch(now, 0)
}

func (c *Checker) add(p lb.Probe, id lb.TenantID, now time.Time) *state {
	s := &state{Probe: p, next: now, at: -1, suspect: true}
	s.Since = now
	c.probes[p] = s
	t := c.byTarget[p.Address]
	if t == nil {
		t = map[*state]struct{}{}
		c.byTarget[p.Address] = t
	}
	t[s] = struct{}{}
	c.places.join(s, c.places.of(id, p.Address))
	heap.Push(&c.due, s)
	return s
}

func (c *Checker) remove(s *state) {
	s.removed = true
	delete(c.probes, s.Probe)
	t := c.byTarget[s.Address]
	if delete(t, s); len(t) == 0 {
		delete(c.byTarget, s.Address)
	}
	if !s.waits && !s.running {
		heap.Remove(&c.due, s.at)
	}
	c.places.leave(s)
	if s.Verdict != lb.Unchecked {
		c.verdicts.set(s.Probe, lb.Unchecked)
	}
}

// Suspect reports a failed connection to address and schedules an early check of all its probes. It
// does not wait for the checks.
func (c *Checker) Suspect(address netip.Addr) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	for s := range c.byTarget[address] {
		if s.Verdict == lb.Unhealthy {
			continue
		}
		s.suspect = true
		if s.running {
			s.again = true // The running check may have started before the failure.
		}
		if s.running || s.waits {
			continue
		}
		at := now
		if held := s.started.Add(s.hold); held.After(at) {
			at = held
		}
		if at.Before(s.next) {
			s.next = at
			heap.Fix(&c.due, s.at)
		}
	}
	c.dispatch(now, 0)
}

// Statuses returns an immutable snapshot of all health statuses. Successive snapshots share the
// maps that did not change.
func (c *Checker) Verdicts() lb.Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.verdicts.get()
}

// Changed returns a channel that is signaled when a check changes a health status. Signals are
// coalesced.
func (c *Checker) Changed() <-chan struct{} { return c.changed }

// Detail returns the state of a probe, or false if the probe is not registered.
func (c *Checker) Detail(p lb.Probe) (Detail, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.probes[p]
	if !ok {
		return Detail{}, false
	}
	return s.Detail, true
}

// Close stops the Checker. Running checks finish within their timeout, and their results are
// discarded.
func (c *Checker) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		close(c.work)
	}
	c.timer.Stop()
}

func (c *Checker) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.dispatch(now, together)
}

// dispatch starts the checks that are due within window, as far as the concurrency limit allows,
// and sets the timer for the next one. The caller must hold c.mu.
func (c *Checker) dispatch(now time.Time, soon time.Duration) {
	if c.closed {
		return
	}
	for s := c.places.next(); s != nil && c.places.may(s.of); s = c.places.next() {
		c.start(s, now)
	}
	for len(c.due) > 0 && c.due[0].next.Sub(now) <= c.due[0].early(soon) {
		if s := heap.Pop(&c.due).(*state); c.places.may(s.of) {
			c.start(s, now)
		} else {
			c.places.wait(s)
		}
	}
	if len(c.due) > 0 {
		c.timer.Reset(c.due[0].next.Sub(now))
	}
}

func (c *Checker) start(s *state, now time.Time) {
	c.places.begin(s, now)
	s.started, s.again = now, false
	select {
	case c.work <- s:
	default:
		go c.worker(s)
	}
}

// worker runs checks until the Checker is closed. Workers are reused because growing the stack of a
// new goroutine costs as much as the check's system calls.
func (c *Checker) worker(s *state) {
	for ok := true; ok; s, ok = <-c.work {
		c.check(s)
	}
}

func (c *Checker) check(s *state) {
	err := c.ask(s.Probe)
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.places.end(s)
	if !s.removed && !c.closed {
		c.settle(s, err, now)
		heap.Push(&c.due, s)
	}
	c.dispatch(now, 0)
}

// recordResult updates the status of s and the time of its next check.
func (c *Checker) settle(s *state, err error, now time.Time) {
	c.metrics.count(s.Check.Kind, err)
	s.Checked, s.Err = now, err
	verdict := s.Verdict
	if err == nil {
		s.passed, s.failed = s.passed+1, 0
		if s.Verdict == lb.Unchecked || s.passed >= s.Check.Rise {
			verdict = lb.Healthy
		}
	} else {
		s.passed, s.failed = 0, s.failed+1
		if s.failed >= s.Check.Fall {
			verdict = lb.Unhealthy
		}
	}
	s.next = now.Add(s.pause(err, verdict, now.Sub(s.started)))
	if verdict == s.Verdict {
		return
	}
	c.log.Debug("health status changed", "address", s.Address, "check", s.Check.String(), "status", verdict, "previous", s.Verdict, "err", err)
	s.Verdict, s.Since = verdict, now
	c.verdicts.set(s.Probe, verdict)
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// nextDelay returns the delay until the next check, given the result and duration of the last one.
func (s *state) pause(err error, verdict lb.Verdict, took time.Duration) time.Duration {
	switch {
	case err != nil && s.suspect && verdict != lb.Unhealthy:
		s.hold = 0
		return min(quickGap, suspectWithin/time.Duration(max(1, s.Check.Fall)))
	case err == nil && s.suspect:
		s.hold = min(max(2*s.hold, firstHold), s.Check.Interval)
	default:
		s.hold = 0
	}
	s.suspect = s.again
	if s.again {
		return s.hold
	}
	// Jitter spreads out probes that were added at the same time.
	every := backoff.Jitter(s.Check.Interval, 0.9, 1.1)
	if err != nil && verdict != lb.Unhealthy {
		return max(every-took, min(every, quickGap)) // Subtract the check's duration so that a timeout does not delay the retry.
	}
	return every
}

// allowedLead returns how early the check may start: at most limit and 5% of its interval. Rechecks
// of a suspected target never start early, so that one brief glitch cannot cause consecutive
// failures.
func (s *state) early(most time.Duration) time.Duration {
	if s.suspect {
		return 0
	}
	return min(most, s.Check.Interval/20)
}
