package fitness

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/dataplane/health"
	"fairlead.dev/fairlead/internal/lb"
)

const (
	// A pool fails its test if targetsPerTest of its targets do.
	targetsPerTest = 3
	connectTimeout = time.Second
	// retestInterval is the time between the tests of a pool that fails.
	retestInterval = 5 * time.Second
	// testsPerTenant limits concurrent tests. One tenant's silent targets do not delay another's tests.
	testsPerTenant = 32
	// probesPerPeer limits the packets of one call to ProbePeer.
	probesPerPeer = 200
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

// Suspect schedules a test of pools to which a connection has failed.
func (m *Monitor) Suspect(pools []dataplane.PoolRef) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, ref := range pools {
		if t := m.tenants[ref.Tenant]; t != nil {
			t.scheduleTest(ref.Pool)
		}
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
		go func() { results <- m.testTarget(p, target.Address) }()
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
func (m *Monitor) testTarget(p *pool, target netip.Addr) error {
	check := p.Check
	check.Timeout = min(check.Timeout, retestInterval)
	if err := m.options.Probe(lb.Probe{Check: check, Address: target}); err != nil {
		return fmt.Errorf("%s: %w", netip.AddrPortFrom(target, check.Port), err)
	}
	if !p.hasUncheckedPort() {
		return nil
	}

	connect := lb.Check{Kind: lb.CheckTCP, Port: p.Port, Timeout: connectTimeout, ProxyProtocol: p.proxyProtocol}
	err := m.options.Probe(lb.Probe{Check: connect, Address: target})
	// With source IP preservation, a target's firewall may allow the clients but drop the proxy's own address.
	if err == nil || p.PreserveSourceIP && !errors.Is(err, syscall.ECONNREFUSED) {
		return nil
	}
	return fmt.Errorf("%s: %w", netip.AddrPortFrom(target, p.Port), err)
}

// ProbePeer starts connections from this host's address local to the TCP ports of some addresses, through
// the host of a peer. They show the peer whether it forwards again after it has yielded those addresses.
func (m *Monitor) ProbePeer(local, peer netip.Addr, addresses []netip.Addr) {
	if m.options.Paths == nil {
		return
	}
	for _, port := range sample(m.tcpPortsOf(addresses), probesPerPeer) {
		if err := m.options.Paths.ProbePath(local, peer, port); err != nil {
			m.options.Logger.Debug("failed to send a probe through a peer", "peer", peer, "err", err)
		}
	}
}

func (m *Monitor) tcpPortsOf(addresses []netip.Addr) []netip.AddrPort {
	m.mu.Lock()
	defer m.mu.Unlock()

	var ports []netip.AddrPort
	for _, a := range addresses {
		for _, t := range m.users[a] {
			for _, b := range t.backends[a] {
				if b.port.Protocol == lb.TCP && b.forwarding != lb.ForwardDirect {
					ports = append(ports, netip.AddrPortFrom(a, b.port.Port))
				}
			}
		}
	}
	return ports
}

// sample returns up to n random elements. It reorders its argument.
func sample[T any](all []T, n int) []T {
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:min(len(all), n)]
}
