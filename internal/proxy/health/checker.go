package health

import (
	"cmp"
	"container/heap"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	"github.com/prometheus/client_golang/prometheus"
)

// DefaultConcurrency is the default limit on concurrent checks. One tenant can use at most half of
// it.
const DefaultConcurrency = 1024

const (
	// After a client connection fails (see Suspect), the target is checked repeatedly, at most
	// maxRecheckInterval apart. If it refuses connections, it becomes Unhealthy within suspectWindow.
	suspectWindow      = 200 * time.Millisecond
	maxRecheckInterval = 50 * time.Millisecond
	// initialCooldown is the initial minimum time between the extra health checks that failed client
	// connections trigger. The time doubles for as long as the target keeps passing those checks.
	initialCooldown = 100 * time.Millisecond
	// batchWindow is how early a check may start in order to share a timer wakeup with other checks.
	batchWindow = 50 * time.Millisecond
	// maxAlignment is the longest time between the instants at which passing probes run.
	maxAlignment = 200 * time.Millisecond
	// stallThreshold is how late a timeout must be noticed to conclude that this process stalled.
	stallThreshold = 250 * time.Millisecond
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
	Status lb.HealthStatus
	// Since is when Status last changed.
	Since time.Time
	// Checked is when the last check finished, or zero if none has.
	Checked time.Time
	// Err is the error of the last check. It is nil if that check passed or none has finished.
	Err error
	// UnreachableSince is the end of the first of the latest checks whose TCP handshake got no answer. It is
	// zero if the target accepted or refused the last check's connection.
	UnreachableSince time.Time
	// Inconclusive is the answer to the last check if that passed although the answer says nothing about
	// readiness, such as status 401 from an API server. It is nil otherwise.
	Inconclusive error
}

// Checker runs a set of probes periodically. It is safe for concurrent use.
type Checker struct {
	log     *slog.Logger
	metrics *metrics
	created time.Time
	// probe runs one check. Tests replace it.
	probe func(lb.Probe) error
	// connect tests whether a port accepts connections. Tests replace it.
	connect func(netip.AddrPort, lb.Check) error
	changed chan struct{}
	// work passes a check to an idle worker.
	work chan *state

	mu         sync.Mutex
	closed     bool
	probes     map[lb.Probe]*state
	byTarget   map[netip.Addr]map[*state]struct{}
	due        indexedHeap[*state]
	limiter    limiter
	generation uint64 // incremented by each SetProbes call
	timer      *time.Timer
	statuses   snapshot
	rateLimits map[lb.TenantID]int
	fallbacks  map[lb.TenantID]lb.Fallbacks
	budgets    map[lb.TenantID]*budget
	slowed     map[lb.TenantID]map[lb.Check]bool
}

// state is the schedule and latest result of one probe.
type state struct {
	lb.Probe
	Detail
	// next is when the next check is due. index is the position in Checker.due or in the limiter's
	// queue, or -1 while the check runs.
	next  time.Time
	index int
	// generation identifies the last SetProbes call that included this probe. The probe's checks
	// count toward the concurrency limits of one tenant (owner) and one target IP (address).
	generation      uint64
	owner           lb.TenantID
	address         *address
	budget          *budget
	queued, running bool
	// passed and failed count consecutive results.
	passed, failed int
	started        time.Time
	// suspect is true if the probe is new or a client connection to its target failed. Failed checks
	// are then retried quickly. recheck requests another check after the running one.
	suspect, recheck bool
	cooldown         time.Duration
	hint             hint
	history          portHistory
	// handingOver is true while the probe stays Healthy because of awaitsSuccessor.
	handingOver bool
	// fallback is set if the running check also tests node ports.
	fallback *fallbackRun
	// notBefore is the earliest time that chargeFallback allows for the next check.
	notBefore time.Time
	removed   bool
}

// idle reports whether s is in Checker.due.
func (s *state) idle() bool { return !s.queued && !s.running }

func (s *state) heapIndex() *int      { return &s.index }
func (s *state) before(o *state) bool { return s.next.Before(o.next) }

// New returns a Checker with no probes.
func New(o Options) *Checker {
	return newChecker(o, runProbe)
}

func newChecker(o Options, probe func(lb.Probe) error) *Checker {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Concurrency <= 0 {
		o.Concurrency = DefaultConcurrency
	}
	m := newMetrics(o.Registerer)
	c := &Checker{
		log:       o.Logger,
		metrics:   m,
		created:   time.Now(),
		probe:     probe,
		connect:   tryConnect,
		fallbacks: map[lb.TenantID]lb.Fallbacks{},
		changed:   make(chan struct{}, 1),
		work:      make(chan *state),
		probes:    map[lb.Probe]*state{},
		byTarget:  map[netip.Addr]map[*state]struct{}{},
		limiter:   limiter{limit: o.Concurrency, metrics: m, tenants: map[lb.TenantID]*tenant{}},
		statuses:  newSnapshot(),
		budgets:   map[lb.TenantID]*budget{},
	}
	c.timer = time.AfterFunc(time.Hour, c.onTimer)
	c.timer.Stop()
	return c
}

// SetProbes replaces the set of probes. Existing probes keep their state and schedule, and new
// probes run as soon as the rate limit allows. Probes of kind CheckNone are ignored. A probe that
// several tenants share runs once, under the limits of the tenant with the fewest probes.
func (c *Checker) SetProbes(probes map[lb.TenantID]map[lb.Probe]struct{}) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	c.generation++
	var added []*state
	for _, id := range slices.SortedFunc(maps.Keys(probes), func(a, b lb.TenantID) int {
		return cmp.Or(cmp.Compare(len(probes[b]), len(probes[a])), cmp.Compare(a, b))
	}) {
		b := c.resetBudget(id, now)
		for p := range probes[id] {
			if p.Check.Kind == lb.CheckNone || p.Check.Kind == "" {
				continue
			}
			s := c.probes[p]
			if s == nil {
				s = c.add(p, id, now)
				added = append(added, s)
			}
			s.generation, s.owner, s.budget = c.generation, id, b
		}
	}
	for _, s := range c.probes {
		switch {
		case s.generation != c.generation:
			c.remove(s)
		case s.owner != s.address.tenant.id:
			c.limiter.reassign(s, c.limiter.addressFor(s.owner, s.Address))
		}
	}
	c.applyBudgets(added, now)
	c.metrics.probes.Set(float64(len(c.probes)))
	c.dispatch(now, 0)
}

// add registers a new probe for tenant id, and makes its first check due now. The caller must hold c.mu.
func (c *Checker) add(p lb.Probe, id lb.TenantID, now time.Time) *state {
	s := &state{Probe: p, next: now, index: -1, suspect: true}
	s.Since = now
	c.probes[p] = s
	t := c.byTarget[p.Address]
	if t == nil {
		t = map[*state]struct{}{}
		c.byTarget[p.Address] = t
	}
	t[s] = struct{}{}
	c.limiter.register(s, c.limiter.addressFor(id, p.Address))
	heap.Push(&c.due, s)
	return s
}

// remove stops checking a probe that SetProbes no longer lists, and forgets its health status. A check that is
// already running finishes, and its result is discarded. The caller must hold c.mu.
func (c *Checker) remove(s *state) {
	s.removed = true
	delete(c.probes, s.Probe)
	t := c.byTarget[s.Address]
	delete(t, s)
	if len(t) == 0 {
		delete(c.byTarget, s.Address)
	}
	if s.idle() {
		heap.Remove(&c.due, s.index)
	}
	c.limiter.unregister(s)
	if s.Status != lb.Unchecked {
		c.statuses.set(s.Probe, lb.Unchecked)
	}
}

// Suspect tells the Checker that a connection to the target at address failed. It schedules the target's
// health checks early and does not wait for them. A data plane calls it so that a dead target is removed
// without waiting for the check interval.
func (c *Checker) Suspect(address netip.Addr) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return
	}
	for s := range c.byTarget[address] {
		if s.Status == lb.Unhealthy {
			continue
		}
		s.suspect = true
		if s.running {
			s.recheck = true // The running check may have started before the client connection failed.
		}
		at := now
		if earliest := s.started.Add(s.cooldown); earliest.After(at) {
			at = earliest
		}
		c.expedite(s, at, now)
	}
	c.dispatch(now, 0)
}

// Statuses returns an immutable snapshot of all health statuses. Successive snapshots share the
// maps that did not change.
func (c *Checker) Statuses() lb.Health {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.statuses.get()
}

// Changed returns a channel that is signaled when a check changes a health status, or the error of an
// unhealthy API server. Signals are coalesced.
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

func (c *Checker) onTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.dispatch(now, batchWindow)
}

// dispatch starts the checks that are due within window, as far as the concurrency limit allows,
// and sets the timer for the next one. The caller must hold c.mu.
func (c *Checker) dispatch(now time.Time, window time.Duration) {
	if c.closed {
		return
	}
	for s := c.limiter.next(); s != nil && c.limiter.canStart(s.address); s = c.limiter.next() {
		c.start(s, now)
	}
	for len(c.due) > 0 && c.due[0].next.Sub(now) <= c.due[0].allowedLead(window) {
		if s := heap.Pop(&c.due).(*state); c.limiter.canStart(s.address) {
			c.start(s, now)
		} else {
			c.limiter.enqueue(s)
		}
	}
	if len(c.due) > 0 {
		c.timer.Reset(c.due[0].next.Sub(now))
	}
}

// start hands a due health check to an idle worker, or to a new one, and counts it toward the concurrency
// limit. The caller must hold c.mu, and must have checked that the limit allows it.
func (c *Checker) start(s *state, now time.Time) {
	c.limiter.acquire(s, now)
	s.started, s.recheck = now, false
	s.fallback = c.planFallback(s, now)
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

// check runs one health check on a worker, records the result and schedules the next check. It discards the result if
// the probe was removed meanwhile.
func (c *Checker) check(s *state) {
	result := c.runWithFallback(s.Probe, s.fallback)
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limiter.release(s)
	if !s.removed && !c.closed {
		s.Inconclusive = nil
		if answer := result.err; isInconclusive(answer) {
			result.err = c.judgeInconclusive(s, answer, now)
			if result.err == nil {
				s.Inconclusive = answer
			}
		}
		s.history.record(result, now)
		c.recordResult(s, result.err, now)
		s.chargeFallback(now)
		heap.Push(&c.due, s)
	}
	c.dispatch(now, 0)
}

// recordResult updates a target's health status with the result of a check, and sets the time of the next one.
// It ignores a failure that this host caused by lacking resources or by stalling, so that an overloaded proxy
// does not remove healthy targets. The caller must hold c.mu.
func (c *Checker) recordResult(s *state, err error, now time.Time) {
	took := now.Sub(s.started)
	// Jitter spreads out probes that were added at the same time.
	delay := backoff.Jitter(s.interval(), 0.9, 1.1)
	if IsLocalError(err) || errors.Is(err, errTimedOut) && took > s.Check.Timeout+stallThreshold {
		c.metrics.checks.WithLabelValues(string(s.Check.Kind), "inconclusive").Inc()
		c.log.Debug("ignoring a health check that failed because of this host", "address", s.Address, "check", s.Check.String(), "err", err)
		s.next = now.Add(delay)
		return
	}
	c.metrics.count(s.Check.Kind, err)
	if s.Check.Lenient && s.Status == lb.Unhealthy && err != nil && s.Err != nil && err.Error() != s.Err.Error() {
		// An API server fails for several reasons while it starts. Status must show the one that remains.
		wake.Signal(c.changed)
	}
	s.Checked, s.Err = now, err
	if err == nil {
		s.passed, s.failed = s.passed+1, 0
	} else {
		s.passed, s.failed = 0, s.failed+1
	}
	if isResponse(err) {
		s.UnreachableSince = time.Time{}
	} else if s.UnreachableSince.IsZero() {
		s.UnreachableSince = now
	}
	s.handingOver = c.awaitsSuccessor(s, now)
	c.setStatus(s, s.nextStatus(now), now)
	if err != nil && s.Status != lb.Unhealthy {
		delay = max(delay-took, min(delay, maxRecheckInterval)) // A timeout must not delay the retry.
	}
	if early, ok := s.earlyDelay(now); ok && s.budget.early.AllowN(now, 1) {
		delay = early
	} else if err == nil {
		delay = c.align(now, delay, s.interval())
	}
	s.next = now.Add(delay)
}

// align changes a delay so that it ends together with those of other probes, because waking the
// process costs more than a check. The result stays within the jitter of the interval.
func (c *Checker) align(now time.Time, delay, interval time.Duration) time.Duration {
	jitter := interval / 10
	step := min(jitter, maxAlignment)
	age := now.Sub(c.created)

	aligned := (age + delay).Round(step) - age
	if aligned < interval-jitter {
		return aligned + step
	}
	if aligned > interval+jitter {
		return aligned - step
	}
	return aligned
}

// nextStatus returns the status that follows from the latest results. Normally, Rise passes or Fall failures in a row
// change it. One result is enough while a Hint predicts the change. The last healthy Node of a Local Service stays
// Healthy while it waits for another (see awaitsSuccessor).
func (s *state) nextStatus(now time.Time) lb.HealthStatus {
	switch hinted := s.hint.active(now); {
	case s.Err == nil:
		if hinted || s.Status == lb.Unchecked || s.passed >= s.Check.Rise {
			return lb.Healthy
		}
	case s.handingOver:
		return lb.Healthy
	case hinted && s.Status == lb.Healthy:
		// kube-proxy still forwards to a terminating Pod, so keep its node until another one passes.
		if s.hint.hasHealthySuccessor() {
			return lb.Unhealthy
		}
	case s.failed >= s.Check.Fall:
		return lb.Unhealthy
	}
	return s.Status
}

// setStatus publishes a changed health status, and signals Changed, so that the proxy updates its data planes.
// A hint, which speeds up the checks while a change is expected, ends when the target becomes or stops being
// Healthy. The caller must hold c.mu.
func (c *Checker) setStatus(s *state, status lb.HealthStatus, now time.Time) {
	if status == s.Status {
		return
	}
	c.log.Debug("health status changed", "address", s.Address, "check", s.Check.String(), "status", status, "previous", s.Status, "err", s.Err)
	if status == lb.Healthy || s.Status == lb.Healthy {
		s.hint = hint{}
	}
	s.Status, s.Since = status, now
	c.statuses.set(s.Probe, status)
	wake.Signal(c.changed)
}

// earlyDelay returns the delay until the next check and true, if that should not wait for the interval. This is so
// for a failing target that is suspected to be down, and while a change is expected. It also lengthens the cooldown
// after a false alarm, so that failing clients cannot cause a flood of checks.
func (s *state) earlyDelay(now time.Time) (time.Duration, bool) {
	switch {
	case s.Err != nil && s.suspect && s.Status != lb.Unhealthy:
		s.cooldown = 0
		return min(maxRecheckInterval, suspectWindow/time.Duration(max(1, s.Check.Fall))), true
	case s.Err == nil && s.suspect:
		s.cooldown = min(max(2*s.cooldown, initialCooldown), s.Check.Interval)
	default:
		s.cooldown = 0
	}
	s.suspect = s.recheck
	if s.hint.active(now) || (s.handingOver && s.failed >= s.Check.Fall) {
		return hintInterval, true
	}
	return s.cooldown, s.recheck
}

// allowedLead returns how early the check may start so that it can be batched with others: the
// smaller of limit and 5% of the check interval. It returns 0 for a target that is suspected to be
// down, because one brief glitch could otherwise fail several consecutive retries.
func (s *state) allowedLead(limit time.Duration) time.Duration {
	if s.suspect {
		return 0
	}
	return min(limit, s.Check.Interval/20)
}
