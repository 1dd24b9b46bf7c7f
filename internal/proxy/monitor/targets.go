package monitor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/health"
)

const (
	// A pool fails its test if targetsPerTest of its targets do.
	targetsPerTest = 3
	// A recheck decides where an address goes, so it cannot wait for the second SYN, as a survey does.
	recheckTimeout, surveyTimeout = time.Second, 2 * time.Second
	// retestInterval is the time between the tests of a pool that fails.
	retestInterval = 5 * time.Second
	// testsPerTenant limits concurrent tests. One tenant's silent targets do not delay another's tests.
	testsPerTenant = 32

	// connectRounds is the time between test connections to a working pool, as a multiple of Interval.
	connectRounds = 2
	// surveyWait is how long a round of Diagnose waits for its tests. Later results count in the next round.
	surveyWait = Interval - time.Second
	// connectsPerRound limits the surveys per Interval, separately for working and failing pools.
	connectsPerRound = 100
)

// purpose says why a pool is tested.
type purpose int

const (
	// survey is the periodic test of the port that gets the traffic.
	survey purpose = iota
	// recheck follows a suspicion. It also repeats the health check, whose last result may be some seconds old.
	recheck
)

// test is a connection attempt to the targets of a pool. If it fails and an address depends on the pool,
// it is repeated until it passes.
type test struct {
	purpose purpose
	// due is the earliest time for the next run. finished is closed at the end of the first.
	due      time.Time
	running  bool
	finished chan struct{}
	// failure is the first error since the pool last worked, or "".
	failure string
}

// targetResult is the result of testing one target.
type targetResult struct {
	target lb.Target
	// checkErr is the error of the health check. If that passed, connectErr is that of the port for the traffic.
	checkErr, connectErr error
}

// failure returns why clients cannot use the target, or nil. A lack of resources on this host proves nothing.
func (r targetResult) failure(p *pool) error {
	switch {
	case health.IsLocalError(r.checkErr) || health.IsLocalError(r.connectErr):
		return nil
	case r.checkErr != nil:
		return fmt.Errorf("%s: %w", netip.AddrPortFrom(r.target.DisplayAddress(), p.Check.Port), r.checkErr)
	case p.isFailure(r.connectErr):
		return fmt.Errorf("%s: %w", netip.AddrPortFrom(r.target.DisplayAddress(), p.Port), r.connectErr)
	}
	return nil
}

// confirmation is a call to Confirm that waits for its tests.
type confirmation struct {
	// awaited is true if Confirm was called since the last call to Assess.
	awaited bool
}

// suspect schedules a test of a pool to which a connection has failed, if the result can move an address.
func (m *Monitor) suspect(ref dataplane.PoolRef) {
	t := m.tenants[ref.Tenant]
	if t == nil {
		return
	}
	if p := t.pools[ref.Pool]; p != nil && p.movable && !p.isNew() {
		t.scheduleTest(ref.Pool, recheck)
	}
}

// scheduleTest returns the pending test of a pool, and creates one if necessary. A recheck overrides a
// survey.
func (t *tenant) scheduleTest(id lb.PoolID, why purpose) *test {
	if t.tests[id] == nil {
		t.tests[id] = &test{finished: make(chan struct{})}
	}
	t.tests[id].purpose = max(t.tests[id].purpose, why)
	return t.tests[id]
}

// TestAll makes every pool count as unchecked until the port for its traffic has been tested. A starting
// proxy calls it before it takes addresses from its peers, because passing health checks do not show that it
// reaches that port.
func (m *Monitor) TestAll() {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, t := range m.tenants {
		for id := range t.pools {
			t.requireTest(id)
		}
	}
	m.invalidateAll()
}

// testExternalPools is like TestAll, for the pools behind external load balancers.
func (m *Monitor) testExternalPools() {
	for _, t := range m.tenants {
		for a := range t.external {
			for _, id := range t.poolsBehind(a) {
				t.requireTest(id)
			}
		}
	}
}

// requireTest makes a pool count as unchecked until a test connection has finished, if its health check does
// not cover the port that gets the traffic.
func (t *tenant) requireTest(id lb.PoolID) {
	if t.pools[id].hasUncheckedPort() {
		t.unproven[id] = true
	}
}

// Confirm tests the backends of an address again, because their health checks may be some seconds old. It
// does not block. The first call schedules the tests, and Confirm returns true once the last result of Assess
// includes them. Until then, call it after each call to Assess, or the request is forgotten. It returns false
// for an address that no tenant uses.
func (m *Monitor) Confirm(a netip.Addr) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.users[a]) == 0 {
		return false
	}

	isNew := m.confirmations[a] == nil
	m.confirmations[a] = &confirmation{awaited: true}
	pending := 0
	for _, t := range m.users[a] {
		pools := t.poolsBehind(a)
		if isNew {
			for _, id := range pools {
				t.scheduleTest(id, recheck)
			}
		}
		if slices.ContainsFunc(pools, t.awaitsTest) {
			pending++
		}
	}

	// One tenant's result cannot move a shared address, so its slow targets must not delay the others.
	complete := (pending == 0 || m.isShared(a) && pending < sharedMargin) && !m.outdated && !m.findingsChanged
	if complete {
		delete(m.confirmations, a)
	}
	return complete
}

func (t *tenant) awaitsTest(id lb.PoolID) bool {
	return t.tests[id] != nil && t.tests[id].failure == ""
}

func (t *tenant) poolsBehind(a netip.Addr) []lb.PoolID {
	var pools []lb.PoolID
	for _, b := range t.backends[a] {
		pools = append(pools, b.pools...)
	}
	return pools
}

// expireConfirmations forgets the calls to Confirm that were not repeated.
func (m *Monitor) expireConfirmations() {
	for a, c := range m.confirmations {
		if !c.awaited {
			delete(m.confirmations, a)
		}
		c.awaited = false
	}
}

// startDueTests starts a tenant's scheduled tests that are due, until testsPerTenant are running. The caller
// must hold m.mu.
func (m *Monitor) startDueTests(t *tenant) {
	now := time.Now()
	for id, test := range t.tests {
		if t.runningTests >= testsPerTenant {
			return
		}
		if !test.running && !now.Before(test.due) {
			m.startTest(t, id)
		}
	}
}

// startTest tests a pool in the background. A failure counts toward the verdict only if an address can move
// because of the pool, and not if a survey fails on a new pool. Diagnose gets the result in any case. A pool
// that was removed or has no health check passes at once. The caller must hold m.mu.
func (m *Monitor) startTest(t *tenant, id lb.PoolID) {
	p := t.pools[id]
	if p == nil || !p.isChecked() {
		m.finishTest(t, id, nil)
		return
	}

	test := t.tests[id]
	test.running = true
	t.runningTests++
	statuses, suspect, why := m.config.Health, t.suspects[id], test.purpose
	canMoveAddress := p.movable && (why == recheck || !p.isNew())
	go func() {
		first, err := m.testPool(p, pickTargets(p, statuses, suspect), why)
		if !canMoveAddress {
			err = nil
		}

		m.mu.Lock()
		defer m.mu.Unlock()
		t.runningTests--
		m.recordResult(t, p, first)
		m.finishTest(t, id, err)
		m.startDueTests(t)
	}()
}

// recordResult keeps the result of a connection to the port that gets the traffic, for Diagnose.
func (m *Monitor) recordResult(t *tenant, p *pool, r targetResult) {
	hasConnected := r.target.Address.IsValid() && p.hasUncheckedPort() && r.checkErr == nil
	if !hasConnected || health.IsLocalError(r.connectErr) {
		return
	}

	m.results[p.ref] = r
	if p.isFailure(r.connectErr) {
		t.suspects[p.ref.Pool] = r.target.Address
	} else {
		delete(t.suspects, p.ref.Pool)
	}
}

// finishTest records the result of a pool's test. A test that passed is deleted, and one that failed is
// repeated after retestInterval. If the result has changed, the next Assess recomputes the tenant's findings.
func (m *Monitor) finishTest(t *tenant, id lb.PoolID, err error) {
	test := t.tests[id]
	wasFailing := test.failure != ""
	if wasFailing != (err != nil) || t.unproven[id] {
		t.findings = nil
		m.outdated = true
	}
	delete(t.unproven, id)
	if !wasFailing {
		close(test.finished)
	}

	if err == nil {
		delete(t.tests, id)
		return
	}
	test.running = false
	test.due = time.Now().Add(retestInterval)
	if !wasFailing {
		test.failure = err.Error()
	}
}

// pickTargets chooses up to targetsPerTest random targets for a test connection, among those that do not fail
// their health check. suspect is the target whose last test failed. It comes first, so that a lasting failure
// is not hidden by a working target.
func pickTargets(p *pool, statuses lb.Health, suspect netip.Addr) []lb.Target {
	targets := slices.DeleteFunc(lb.Eligible(p.group, p.Pool, statuses), func(target lb.Target) bool {
		return statuses.Status(p.Check, target.Address) == lb.Unhealthy
	})
	rand.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	if i := slices.IndexFunc(targets, func(target lb.Target) bool { return target.Address == suspect }); i > 0 {
		targets[0], targets[i] = targets[i], targets[0]
	}
	return targets[:min(len(targets), targetsPerTest)]
}

// testPool tests the first target, and the others if that one fails. The error is nil if any of them works. It is
// also nil without targets, because that counts as a fault already.
func (m *Monitor) testPool(p *pool, targets []lb.Target, why purpose) (first targetResult, err error) {
	if len(targets) == 0 {
		return targetResult{}, nil
	}
	first = m.testTarget(p, targets[0], why)
	if first.failure(p) == nil {
		return first, nil
	}

	others := make(chan error, len(targets))
	for _, target := range targets[1:] {
		go func() { others <- m.testTarget(p, target, why).failure(p) }()
	}
	for range targets[1:] {
		if <-others == nil {
			return first, nil
		}
	}
	return first, first.failure(p)
}

// testTarget connects to the port that gets a target's traffic, unless the health check covers that port or
// probes are disabled. A recheck first repeats the health check, and connects only if that passes.
func (m *Monitor) testTarget(p *pool, target lb.Target, why purpose) targetResult {
	result := targetResult{target: target}
	connect := lb.Check{Kind: lb.CheckTCP, Port: p.Port, Timeout: surveyTimeout}
	if why == recheck {
		result.checkErr = m.options.Probe(lb.Probe{Check: p.Check, Address: target.Address})
		connect.Timeout = recheckTimeout
	}

	if result.checkErr == nil && p.hasUncheckedPort() {
		result.connectErr = m.options.Probe(lb.Probe{Check: connect, Address: target.Address})
	}
	return result
}

// isFailure reports whether the result of a test connection applies to clients too. With source IP preservation, a
// target's firewall may allow the clients but drop the proxy's own address.
func (p *pool) isFailure(err error) bool {
	return err != nil && (!p.PreserveSourceIP || errors.Is(err, syscall.ECONNREFUSED))
}

// poolState holds the results of the periodic test connections to a pool.
type poolState struct {
	*pool
	// seen and due are rounds of Diagnose: the last that found the pool, and that of its next test connection.
	seen, due int
	// suspect is the target that failure names.
	suspect netip.Addr
	// ignoresProxies is true if the last test connection failed in a way that need not affect clients.
	ignoresProxies bool
	// failure was first and last seen at these times.
	failure     failure
	first, last time.Time
	// resumed is true from a restart until the first result, which may be much older than this process.
	resumed bool

	// failingPod has been ready but unhealthy since podFailedAt. podWarning is set once that has lasted.
	failingPod  netip.Addr
	podFailedAt time.Time
	podWarning  failure

	// ejectedPod is a target that the data plane has ejected, most recently at ejectedAt.
	ejectedPod netip.Addr
	ejectedAt  time.Time

	// wasInconclusive is true if an API server refused its health check in the last round. inconclusiveWarning
	// is set once that has lasted.
	wasInconclusive     bool
	inconclusiveWarning failure
}

// ejectionHold keeps a warning unchanged while a bad Pod returns for another try.
const ejectionHold = 3 * Interval

// trackEjections chooses which of the pool's ejected targets the warning names. It keeps naming the same one
// for as long as possible, because each change of the message is a write to the hub.
func (s *poolState) trackEjections(now time.Time, ejected []netip.AddrPort) {
	isNamed := func(target netip.AddrPort) bool { return target.Addr() == s.ejectedPod }
	switch {
	case slices.ContainsFunc(ejected, isNamed):
		s.ejectedAt = now
	case now.Sub(s.ejectedAt) < ejectionHold:
	case len(ejected) > 0:
		s.ejectedPod = ejected[0].Addr()
		s.ejectedAt = now
	default:
		s.ejectedPod = netip.Addr{}
	}
}

// ejectionWarning returns a warning about the Pod that the HTTP data plane has ejected. There is none once
// that Pod drains or is gone, as in a rollout.
func (s *poolState) ejectionWarning() failure {
	if !s.ejectedPod.IsValid() {
		return failure{}
	}
	for _, pod := range s.group.Targets {
		if pod.Address == s.ejectedPod && !pod.Draining {
			return failuref(clusterv1.ReasonBackendFailing, "has ejected the Pod %s at %s, because its requests keep getting no response",
				pod.Name, netip.AddrPortFrom(pod.DisplayAddress(), s.Port))
		}
	}
	return failure{}
}

// trackFailingPod sets s.podWarning once a Pod has been ready, but has failed the proxy's health check, for
// failureGrace. Its kubelet then reaches it and the proxy does not. pod is nil if there is no such Pod.
func (s *poolState) trackFailingPod(now time.Time, pod *lb.Target) {
	switch {
	case pod == nil:
		s.failingPod = netip.Addr{}
		s.podWarning = failure{}
	case pod.Address != s.failingPod && s.podWarning.reason == "":
		s.failingPod = pod.Address
		s.podFailedAt = now
	case now.Sub(s.podFailedAt) >= failureGrace:
		s.podWarning = failuref(clusterv1.ReasonBackendFailing, "cannot reach some ready Pods, for example %s at %s",
			pod.Name, netip.AddrPortFrom(pod.DisplayAddress(), s.Check.Port))
	}
}

// fail records a failure of the pool, and when the failures began. If the first result after a restart is a
// failure, it counts as having lasted for failureGrace already.
func (s *poolState) fail(now time.Time, f failure) {
	switch {
	case s.resumed:
		s.first = now.Add(-failureGrace)
	case s.failure.reason == "":
		s.first = now
	}
	s.failure = f
	s.last = now
	s.resumed = false
}

func (s *poolState) pass() {
	s.failure = failure{}
	s.suspect = netip.Addr{}
	s.resumed = false
}

// surveyTargets tests the least recently tested pools, and records the results of all tests. Idle
// Services and standby proxies have no clients whose connections would show a fault.
func (m *Monitor) surveyTargets(now time.Time) {
	d := &m.diagnosis
	var working, failing []*poolState
	for _, s := range d.pools {
		switch {
		case !s.hasUncheckedPort() || !d.indexes[s.ref.Tenant].hasUsableTarget(s.pool):
		case s.failure.reason != "":
			failing = append(failing, s)
		case s.due <= d.round:
			working = append(working, s)
		}
	}

	var due []*poolState
	for _, queue := range [][]*poolState{working, failing} {
		slices.SortFunc(queue, func(a, b *poolState) int { return a.due - b.due })
		due = append(due, takeInTurns(queue, connectsPerRound, func(s *poolState) lb.TenantID { return s.ref.Tenant })...)
	}
	for _, s := range due {
		s.due = d.round + connectRounds
	}

	waitForAll(m.startSurveys(due), surveyWait)
	for ref, result := range m.takeResults() {
		if s := d.pools[ref]; s != nil && s.hasUncheckedPort() && d.indexes[ref.Tenant].hasUsableTarget(s.pool) {
			s.record(result, now)
		}
	}
}

// startSurveys returns a channel for each test, which is closed when it has a result.
func (m *Monitor) startSurveys(pools []*poolState) (finished []<-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range pools {
		if t := m.tenants[s.ref.Tenant]; t != nil {
			finished = append(finished, t.scheduleTest(s.ref.Pool, survey).finished)
		}
	}
	for _, t := range m.tenants {
		m.startDueTests(t)
	}
	return finished
}

// waitForAll waits until all channels are closed, but at most for timeout in total. It keeps slow test
// connections to targets from delaying a round of Diagnose; their results count in the next round.
func waitForAll(channels []<-chan struct{}, timeout time.Duration) {
	expired := time.After(timeout)
	for _, c := range channels {
		select {
		case <-c:
		case <-expired:
			return
		}
	}
}

func (m *Monitor) takeResults() map[dataplane.PoolRef]targetResult {
	m.mu.Lock()
	defer m.mu.Unlock()
	results := m.results
	m.results = map[dataplane.PoolRef]targetResult{}
	return results
}

// record updates the pool's failure with the result of a test connection.
func (s *poolState) record(r targetResult, now time.Time) {
	if !s.isFailure(r.connectErr) {
		s.ignoresProxies = r.connectErr != nil
		s.pass()
		return
	}

	f := failuref(clusterv1.ReasonTargetsUnreachable, "cannot connect to %s at %s (%v), although that target passes its health check",
		r.target.Name, netip.AddrPortFrom(r.target.DisplayAddress(), s.Port), r.connectErr)
	if s.suspect == r.target.Address && s.failure.reason == f.reason {
		f = s.failure // Varying errors must not cause API writes.
	}
	s.suspect = r.target.Address
	s.fail(now, f)
}

// takeInTurns returns up to n elements of a queue: the first of each tenant, then the second, and so on.
func takeInTurns[T any](queue []T, n int, tenantOf func(T) lb.TenantID) []T {
	turns := make([][]T, n)
	taken := map[lb.TenantID]int{}
	for _, element := range queue {
		id := tenantOf(element)
		if turn := taken[id]; turn < n {
			turns[turn] = append(turns[turn], element)
			taken[id]++
		}
	}
	all := slices.Concat(turns...)
	return all[:min(len(all), n)]
}
