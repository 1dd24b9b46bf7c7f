package monitor

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/health"
	"fairlead.dev/fairlead/internal/model/lb"
)

const (
	// A pool fails its test if targetsPerTest of its targets do.
	targetsPerTest = 3
	connectTimeout = time.Second
	// retestInterval is the time between the tests of a pool that fails.
	retestInterval = 5 * time.Second
	// testsPerTenant limits concurrent tests. One tenant's silent targets do not delay another's tests.
	testsPerTenant = 32

	// connectRounds is the time between test connections to a working pool, as a multiple of Interval.
	connectRounds = 2
	surveyTimeout = 2 * time.Second
	// connectsPerRound limits the test connections per Interval, separately for working and failing pools.
	connectsPerRound = 100
)

// test is a connection attempt to the targets of a pool. A test that fails is repeated until it passes.
type test struct {
	// due is when the test runs next. result is set while it runs.
	due    time.Time
	result chan error
	// failure is the first error since the pool last worked, or "".
	failure string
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
	if p := t.pools[ref.Pool]; p != nil && p.announced && !p.isNew() {
		t.scheduleTest(ref.Pool)
	}
}

func (t *tenant) scheduleTest(id lb.PoolID) {
	if t.tests[id] == nil {
		t.tests[id] = &test{}
	}
}

// TestAll makes every pool count as unchecked until the port for its traffic has been tested.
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

func (t *tenant) requireTest(id lb.PoolID) {
	if t.pools[id].hasUncheckedPort() {
		t.unproven[id] = true
	}
}

// Confirm tests the backends of an address, because their health checks may be some seconds old. It returns
// true once the last result of Assess includes these tests. Until then, call it after each call to Assess.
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
				t.scheduleTest(id)
			}
		}
		if slices.ContainsFunc(pools, t.awaitsTest) {
			pending++
		}
	}

	// One tenant's result cannot move a shared address, so its slow targets must not delay the others.
	complete := pending == 0 || m.isShared(a) && pending < sharedMargin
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

// advanceTests records the results of finished tests, and starts those that are due.
func (m *Monitor) advanceTests() {
	for a, c := range m.confirmations {
		if !c.awaited {
			delete(m.confirmations, a)
		}
		c.awaited = false
	}

	for _, t := range m.tenants {
		for id, test := range t.tests {
			switch {
			case len(test.result) > 0:
				t.runningTests--
				m.finishTest(t, id, <-test.result)
			case test.result == nil && t.runningTests < testsPerTenant && !time.Now().Before(test.due):
				m.startTest(t, id)
			}
		}
	}
}

func (m *Monitor) startTest(t *tenant, id lb.PoolID) {
	p := t.pools[id]
	if p == nil || !p.isChecked() {
		m.finishTest(t, id, nil)
		return
	}

	statuses := m.config.Health
	result := make(chan error, 1)
	t.tests[id].result = result
	t.runningTests++
	go func() { result <- m.testPool(p, statuses) }()
}

func (m *Monitor) finishTest(t *tenant, id lb.PoolID, err error) {
	test := t.tests[id]
	wasFailing := test.failure != ""
	if wasFailing != (err != nil) || t.unproven[id] {
		t.findings = nil
		m.outdated = true
	}
	delete(t.unproven, id)

	if err == nil {
		delete(t.tests, id)
		return
	}
	test.result = nil
	test.due = time.Now().Add(retestInterval)
	if !wasFailing {
		test.failure = err.Error()
	}
}

// testPool returns nil as soon as a target works. It also returns nil if no target is healthy, because
// that counts as a fault already.
func (m *Monitor) testPool(p *pool, statuses lb.Health) error {
	targets := slices.DeleteFunc(lb.Eligible(p.group, p.Pool, statuses), func(target lb.Target) bool {
		return statuses.Status(p.Check, target.Address) == lb.Unhealthy
	})
	targets = sample(targets, targetsPerTest)

	results := make(chan error, len(targets))
	for _, target := range targets {
		go func() { results <- m.testTarget(p, target) }()
	}

	var err error
	for range targets {
		err = <-results
		if err == nil || health.IsLocalError(err) {
			return nil
		}
	}
	return err
}

// testTarget runs the pool's health check, and connects to the port that gets the traffic.
func (m *Monitor) testTarget(p *pool, target lb.Target) error {
	check := p.Check
	check.Timeout = min(check.Timeout, retestInterval)
	if err := m.options.Probe(lb.Probe{Check: check, Address: target.Address}); err != nil {
		return fmt.Errorf("%s: %w", netip.AddrPortFrom(target.DisplayAddress(), check.Port), err)
	}
	if !p.hasUncheckedPort() {
		return nil
	}

	if err := m.connect(p, target.Address, connectTimeout); p.isFailure(err) {
		return fmt.Errorf("%s: %w", netip.AddrPortFrom(target.DisplayAddress(), p.Port), err)
	}
	return nil
}

// connect opens an empty connection to the port that gets the traffic.
func (m *Monitor) connect(p *pool, target netip.Addr, timeout time.Duration) error {
	check := lb.Check{Kind: lb.CheckTCP, Port: p.Port, Timeout: timeout, ProxyProtocol: p.proxyProtocol}
	return m.options.Probe(lb.Probe{Check: check, Address: target})
}

// isFailure reports whether a result of connect applies to clients too. With source IP preservation, a
// target's firewall may allow the clients but drop the proxy's own address.
func (p *pool) isFailure(err error) bool {
	return err != nil && (!p.PreserveSourceIP || errors.Is(err, syscall.ECONNREFUSED))
}

// poolState holds the results of the periodic test connections to a pool.
type poolState struct {
	*pool
	// seen and due are rounds of Diagnose: the last that found the pool, and that of its next test connection.
	seen, due int
	// suspect is the target whose last test connection failed. It is tested until it recovers or is removed.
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
}

// trackFailingPod warns of a Pod that its kubelet reaches and the proxy does not. pod may be nil.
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

// surveyTargets opens a test connection to the least recently tested pools. Idle Services and standby
// proxies have no clients whose connections would show a fault.
func (m *Monitor) surveyTargets(statuses lb.Health, now time.Time) {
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

	var wg sync.WaitGroup
	for _, queue := range [][]*poolState{working, failing} {
		slices.SortFunc(queue, func(a, b *poolState) int { return a.due - b.due })
		for _, s := range takeInTurns(queue, connectsPerRound, func(s *poolState) lb.TenantID { return s.ref.Tenant }) {
			s.due = d.round + connectRounds
			wg.Go(func() { m.surveyPool(s, statuses, now) })
		}
	}
	wg.Wait()
}

// surveyPool connects to the target that failed last time, or else to a random one.
func (m *Monitor) surveyPool(s *poolState, statuses lb.Health, now time.Time) {
	targets := lb.Eligible(s.group, s.Pool, statuses)
	if len(targets) == 0 {
		return
	}
	i := slices.IndexFunc(targets, func(target lb.Target) bool { return target.Address == s.suspect })
	if i < 0 {
		i = rand.N(len(targets))
	}
	target := targets[i]

	err := m.connect(s.pool, target.Address, surveyTimeout)
	if health.IsLocalError(err) {
		return
	}
	if !s.isFailure(err) {
		s.ignoresProxies = err != nil
		s.pass()
		return
	}

	f := failuref(clusterv1.ReasonTargetsUnreachable, "cannot connect to %s at %s (%v), although that target passes its health check",
		target.Name, netip.AddrPortFrom(target.DisplayAddress(), s.Port), err)
	if s.suspect == target.Address && s.failure.reason == f.reason {
		f = s.failure // Varying errors must not cause API writes.
	}
	s.suspect = target.Address
	s.fail(now, f)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.suspect(s.ref)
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

// sample returns up to n random elements. It reorders its argument.
func sample[T any](all []T, n int) []T {
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(len(all), n)]
}
