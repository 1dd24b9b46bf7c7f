package monitor

// In a path test, a peer connects to a port through this proxy, and this proxy connects to it through the peer.
// The two halves run at the same time, so a fault of the targets shows in both and moves no address.

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
)

const (
	// PathAttempts is the number of handshakes in each half of a path test.
	PathAttempts = 4
	// MaxPathTests limits the concurrent path tests of a proxy.
	MaxPathTests = 64
	// failedPathTests is the number of tests that must fail before the result counts.
	failedPathTests = 2
	// disputedPathTests is the number of additional ones while a directly forwarded port seems to complete connections.
	disputedPathTests = 3
	// unansweredPathTests take about as long as failureGrace, so that a more specific cause is found first.
	unansweredPathTests = 10
	// pathMemory is how long a result counts if no peer repeats the test, and how long a port that has fallen
	// silent stays suspect.
	pathMemory = time.Minute
)

// Peers is the announcer, which runs path tests with the other proxies.
type Peers interface {
	// Announces reports whether this proxy attracts traffic for an address.
	Announces(netip.Addr) bool
	// TestPath blocks for a few seconds at most. It returns false if no peer took part. canTest reports whether a
	// proxy with the given address and subnet can stand in for a client.
	TestPath(ctx context.Context, port netip.AddrPort, canTest func(netip.Prefix) bool) (PathResult, bool)
	// RequestDatagram asks a peer that canSend accepts to send an empty datagram to a UDP port through this
	// proxy. It does not block.
	RequestDatagram(port netip.AddrPort, canSend func(netip.Addr) bool)
}

// PathResult counts the handshakes that were answered through this proxy, and through its peer.
type PathResult struct{ Own, Peer int }

type pathOutcome string

const (
	pathPassed pathOutcome = "passed"
	// pathFailedHere means that the peer works, and pathFailed that it does not fully work either.
	pathFailedHere   pathOutcome = "failed_here"
	pathFailed       pathOutcome = "failed"
	pathInconclusive pathOutcome = "inconclusive"
)

// outcome classifies a test. It blames this proxy only if no handshake succeeded through it, and all did
// through the peer.
func (r PathResult) outcome() pathOutcome {
	switch {
	case r.Own == 0 && r.Peer == PathAttempts:
		return pathFailedHere
	case r.Own == 0:
		return pathFailed
	case r.Own >= r.Peer:
		return pathPassed
	}
	return pathInconclusive
}

// pathStatus summarizes the path tests of a port.
type pathStatus int

const (
	// pathUntested means that no test has finished.
	pathUntested pathStatus = iota
	// pathWorks means that only new evidence justifies another test.
	pathWorks
	// pathSuspect means that tests fail, but too few of them, or through the peer too.
	pathSuspect
	// pathFaulty means that the port fails only on this proxy.
	pathFaulty
)

// pathState holds the results of a port's path tests.
type pathState struct {
	port    *port
	running bool
	// due is the earliest time for the next test, or zero before the first. failedAt is the time of the last failure.
	due, failedAt time.Time
	streaks       streaks
	// isStandIn is true if the tests began on behalf of another port.
	isStandIn bool
	// excludesPeers is true if the port's source ranges prevented the last test.
	excludesPeers bool
}

// streaks counts the failed path tests of a port.
type streaks struct {
	// failed counts those since the last success. failedHere counts those among them that the peer passed.
	failed, failedHere int
	// unanswered counts the consecutive ones in which neither proxy got an answer.
	unanswered int
	// disputed counts the consecutive ones of a directly forwarded port that failed only here.
	disputed int
}

// status summarizes the tests so far.
func (s *pathState) status() pathStatus {
	switch {
	case s.streaks.failedHere >= failedPathTests:
		return pathFaulty
	case s.streaks.failed > 0 || s.streaks.disputed > 0:
		return pathSuspect
	case s.due.IsZero():
		return pathUntested
	default:
		return pathWorks
	}
}

func (s *pathState) isFault() bool { return s.status() == pathFaulty }

// isSettled reports whether the port needs no further test unless its clients' connections fail. A stand-in
// is tested once even if its own clients have no failures.
func (s *pathState) isSettled() bool {
	return s.status() == pathWorks || s.status() == pathUntested && !s.isStandIn
}

// record updates the failure counts with a test's outcome, and schedules the next test. A pass resets the
// counts. So does an inconclusive test, except that an established fault lasts for pathMemory after its last
// failure.
func (s *pathState) record(outcome pathOutcome, now time.Time) {
	switch {
	case outcome == pathFailedHere:
		s.streaks.failedHere++
		s.streaks.failed++
		s.failedAt = now
	case outcome == pathFailed:
		s.streaks.failed++
		s.failedAt = now
	case outcome == pathPassed || !s.isFault() || now.Sub(s.failedAt) >= pathMemory:
		s.streaks.failed = 0
		s.streaks.failedHere = 0
	}

	s.due = now
	if s.streaks.failed == 0 {
		s.due = now.Add(recentSamples * pathInterval) // Wait for new evidence.
	}
}

// extend returns the length of a streak after the next test.
func extend(streak int, continues bool) int {
	if continues {
		return streak + 1
	}
	return 0
}

func (p *port) pathFault() verdict.Finding {
	fix := "check the host's routes and firewall"
	if p.isHTTP || p.NeedsUserSpace() {
		fix = "check the host's routes, and that its firewall accepts the proxy's private ports (--private-ports)"
	}
	return fault("connections to port %d fail through this host, but work through a peer; %s", p.ID.Port, fix)
}

// needsReturnRoute reports whether the targets must route their replies to the clients of f through the proxy.
func (p *pool) needsReturnRoute(f *lb.Frontend) bool {
	return p.PreserveSourceIP && f.Forwarding != lb.ForwardDirect
}

// canTestFrom reports whether a proxy's connections are treated like those of clients. Source ranges make no
// exception for proxies, and a target on the proxy's subnet would answer it without the return route.
func (p *port) canTestFrom(proxy netip.Prefix) bool {
	isNeighbor := func(target lb.Target) bool { return proxy.Contains(target.Address) }
	for _, pool := range p.pools {
		if pool.needsReturnRoute(p.Frontend) && slices.ContainsFunc(pool.group.Targets, isNeighbor) {
			return false
		}
	}
	return p.AllowsClient(proxy.Addr())
}

func (p *port) allowsProbes() bool {
	return !slices.ContainsFunc(p.pools, func(pool *pool) bool { return pool.NoProbes })
}

// SetPeers enables path tests. Call it before Run.
func (m *Monitor) SetPeers(peers Peers) { m.peers = peers }

// HasPort reports whether a load balancer has this TCP or UDP port. Peers can request tests only of such ports.
func (m *Monitor) HasPort(protocol lb.Protocol, a netip.AddrPort) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	socket := lb.Socket{Address: a.Addr(), Protocol: protocol, Port: a.Port()}
	if protocol == lb.TCP {
		return m.ports[socket] != nil
	}

	hasPort := func(t *tenant) bool {
		return slices.ContainsFunc(t.backends[a.Addr()], func(b backend) bool { return b.port == socket })
	}
	return slices.ContainsFunc(m.users[a.Addr()], hasPort)
}

// retryDroppedUDP has a peer send a datagram to each UDP pool whose flows the host's firewall has dropped. A
// proxy that has yielded the address has no clients, so the data plane would not notice a repair. Only the first
// datagram after the repair reaches a target.
func (m *Monitor) retryDroppedUDP() {
	m.mu.Lock()
	var ports []*lb.Frontend
	for ref, fault := range m.pathFaults {
		t := m.tenants[ref.Tenant]
		if t == nil || fault != dataplane.ForwardDropped {
			continue
		}
		if p := t.pools[ref.Pool]; p != nil && p.udpPort != nil && !p.hasPathTest {
			ports = append(ports, p.udpPort)
		}
	}
	m.mu.Unlock() // The announcer calls the Monitor.

	for _, f := range ports[:min(len(ports), MaxPathTests)] { // The order is random, so each gets its turn.
		m.peers.RequestDatagram(netip.AddrPortFrom(f.ID.Address, f.ID.Port), f.AllowsClient)
	}
}

// lostPorts returns the ports that have failed the path test for longer than an address needs to move.
func (m *Monitor) lostPorts() map[lb.Socket]bool {
	lost := map[lb.Socket]bool{}
	for socket, s := range m.paths {
		lost[socket] = s.streaks.failed >= 2*failedPathTests && !s.excludesPeers
	}
	return lost
}

// unansweredPorts returns the ports that have long failed the path test through both proxies.
func (m *Monitor) unansweredPorts() map[lb.Socket]bool {
	unanswered := map[lb.Socket]bool{}
	for socket, s := range m.paths {
		unanswered[socket] = s.streaks.unanswered >= unansweredPathTests && m.traffic.ports[socket].recent.completed == 0
	}
	return unanswered
}

// isDropped reports whether the host's firewall has dropped the port's last connections.
func (m *Monitor) isDropped(p *port) bool {
	dropped := func(p *pool) bool { return m.lastPathFaults[p.ref] == dataplane.ForwardDropped }
	return dataplane.ForwardDropped.Affects(p.Forwarding) && slices.ContainsFunc(p.pools, dropped)
}

// isUnconfirmed reports whether a fault must wait for a path test before it counts. Dropped connections may
// only mean that the host's firewall blocks one client, which is no reason to move the address.
func (m *Monitor) isUnconfirmed(ref dataplane.PoolRef, f dataplane.PathFault) bool {
	t := m.tenants[ref.Tenant]
	if f != dataplane.ForwardDropped || m.peers == nil || t == nil {
		return false
	}
	p := t.pools[ref.Pool]
	return p != nil && p.hasPathTest && !m.confirmedDrops[ref]
}

func (m *Monitor) setDropsConfirmed(p *port, confirmed bool) {
	for _, pool := range p.pools {
		if m.lastPathFaults[pool.ref] == dataplane.ForwardDropped && m.confirmedDrops[pool.ref] != confirmed {
			m.confirmedDrops[pool.ref] = confirmed
			m.invalidate(p.ID.Socket())
		}
	}
}

// confirmQueuedDrops is called when a path test confirms that the host's firewall drops a port's connections.
// It assumes the same for the tenant's other ports with drops that still wait for their first test.
// Otherwise, MaxPathTests would slow down the failover of many addresses.
func (m *Monitor) confirmQueuedDrops(id lb.TenantID) {
	for _, s := range m.paths {
		if s.port.tenant == id && !s.running && s.status() == pathUntested {
			m.setDropsConfirmed(s.port, true)
		}
	}
}

func (m *Monitor) confirmAllDrops() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.ports {
		m.setDropsConfirmed(p, true)
	}
}

// FailedPaths returns the ports that fail the path test only on this proxy, in no particular order. The
// announcer saves them, so that a faulty proxy does not take its addresses back when it restarts.
func (m *Monitor) FailedPaths() (ports []lb.FrontendID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.paths {
		if s.isFault() {
			ports = append(ports, s.port.ID)
		}
	}
	return ports
}

// RestoreFailedPaths takes the result of FailedPaths from before a restart. The ports keep their fault
// until they pass a test.
func (m *Monitor) RestoreFailedPaths(ports []lb.FrontendID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range ports {
		m.paths[id.Socket()] = &pathState{
			port:     &port{Frontend: &lb.Frontend{ID: id}},
			failedAt: time.Now(),
			streaks:  streaks{failed: failedPathTests, failedHere: failedPathTests},
		}
		m.invalidate(id.Socket())
	}
}

// shouldWork reports whether a port is expected to accept connections: it serves HTTP, or has a pool with a
// usable target that is not new.
func (m *Monitor) shouldWork(p *port) bool {
	isReady := func(pool *pool) bool { return !pool.isNew() && m.tenants[p.tenant].hasUsableTarget(pool) }
	return p.isHTTP || slices.ContainsFunc(p.pools, isReady)
}

// suspectPorts returns the ports that need a path test, because their clients' connections fail or have
// suddenly stopped, or because the host's firewall drops them.
func (m *Monitor) suspectPorts() map[lb.Socket]*port {
	suspects := map[lb.Socket]*port{}
	for socket, v := range m.traffic.ports {
		p := m.ports[socket]
		if p == nil {
			continue
		}
		isSilent := v.fellSilent && p.isHTTP
		// With direct forwarding, the proxy sees no replies, so anyone can forge completed handshakes.
		mayAllFail := v.allFail() || (p.Forwarding == lb.ForwardDirect && v.recent.failed > 0)
		if (isSilent || mayAllFail) && m.shouldWork(p) {
			suspects[socket] = p
		}
	}

	// The silence of a layer 4 port needs further evidence, because a firewall that admits only clients would
	// turn its test into a fault. Another port that fails only on this host is such evidence.
	if m.hasFaultyPath() {
		for socket := range m.silentSince {
			if p := m.ports[socket]; p != nil && m.shouldWork(p) {
				suspects[socket] = p
			}
		}
	}

	// A proxy that has yielded an address has no clients. Only the test can show that its firewall was repaired.
	if len(m.lastPathFaults) > 0 {
		for socket, p := range m.ports {
			if m.isDropped(p) {
				suspects[socket] = p
			}
		}
	}
	return suspects
}

func (m *Monitor) hasFaultyPath() bool {
	for _, s := range m.paths {
		if s.isFault() {
			return true
		}
	}
	return false
}

// trackSilence updates m.silentSince from the latest traffic.
func (m *Monitor) trackSilence(now time.Time) {
	for socket, v := range m.traffic.ports {
		if p := m.ports[socket]; p != nil && !p.isHTTP && v.fellSilent {
			m.silentSince[socket] = now
		}
	}
	maps.DeleteFunc(m.silentSince, func(socket lb.Socket, since time.Time) bool {
		return now.Sub(since) > pathMemory || m.traffic.ports[socket].recent.completed > 0
	})
}

// startPathTests starts the path tests that are due, in the background. It begins to track the suspect ports,
// and forgets those that were removed or work again. At most MaxPathTests run at once, and tenants take
// turns.
func (m *Monitor) startPathTests(ctx context.Context) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.peers == nil || m.config == nil {
		return
	}

	suspects := m.suspectPorts()
	for socket, p := range suspects {
		if m.paths[socket] == nil && p.Announce != "" && p.allowsProbes() {
			m.paths[socket] = &pathState{port: p}
		}
	}

	var due []*pathState
	free := MaxPathTests
	for socket, s := range m.paths {
		p := m.ports[socket]
		switch {
		case s.running:
			free--
		case p == nil || p.ID != s.port.ID || !p.allowsProbes():
			delete(m.paths, socket)
			m.invalidate(socket)
		case time.Now().Before(s.due):
		case s.isSettled() && suspects[socket] == nil:
			delete(m.paths, socket)
		default:
			s.port = p
			due = append(due, s)
		}
	}

	slices.SortFunc(due, func(a, b *pathState) int { return a.due.Compare(b.due) })
	due = takeInTurns(due, free, func(s *pathState) lb.TenantID { return s.port.tenant })
	for _, s := range due {
		s.running = true
		go m.testPath(ctx, s, m.isDropped(s.port))
	}
}

func (m *Monitor) invalidate(socket lb.Socket) {
	m.outdated = true
	if p := m.ports[socket]; p != nil {
		m.tenants[p.tenant].findings = nil
	}
}

// testPath runs one path test of a port, and records the result in s. If the port's source ranges exclude all
// peers, it uses the results of other ports instead; see standin.go.
//
// isDropped is true if the data plane has seen the host's firewall drop the port's connections. The test then
// confirms or refutes those drops, and a failure does not also count against the port.
func (m *Monitor) testPath(ctx context.Context, s *pathState, isDropped bool) {
	p := s.port
	socket := p.ID.Socket()
	var hasPeer, allowsPeer bool
	canTest := func(proxy netip.Prefix) bool {
		hasPeer = true
		allowsPeer = allowsPeer || p.AllowsClient(proxy.Addr())
		if isDropped { // The data plane records these connections, and needs no reply for that.
			return p.AllowsClient(proxy.Addr())
		}
		return p.canTestFrom(proxy)
	}

	outcome := pathInconclusive
	result, tested := m.peers.TestPath(ctx, netip.AddrPortFrom(socket.Address, socket.Port), canTest)
	if tested {
		outcome = result.outcome()
		m.metrics.pathTests.WithLabelValues(string(outcome)).Inc()
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	s.running = false
	if isDropped {
		m.setDropsConfirmed(p, !tested || result.Own == 0) // Without a test, the drops are the only evidence.
	}
	if isDropped && outcome != pathPassed {
		if tested && result.Own == 0 {
			m.confirmQueuedDrops(p.tenant)
		}
		s.due = time.Now()
		return
	}

	s.excludesPeers = hasPeer && !allowsPeer
	if s.excludesPeers {
		outcome = m.outcomeOfStandIns(s)
	}

	wasFault := s.isFault()
	s.streaks.disputed = extend(s.streaks.disputed, outcome == pathFailedHere && p.Forwarding == lb.ForwardDirect && !m.isLimited(p))
	if !wasFault && m.hasOtherExplanation(s, outcome) {
		outcome = pathInconclusive
	}
	s.streaks.unanswered = extend(s.streaks.unanswered, outcome == pathFailed && tested && result.Peer == 0)

	s.record(outcome, time.Now())
	if s.isFault() != wasFault {
		m.invalidate(socket)
		m.options.Logger.Info("path test changed its result", "address", socket.Address, "port", socket.Port, "result", outcome)
	}
}

// hasOtherExplanation reports whether a test may have failed although the path works.
func (m *Monitor) hasOtherExplanation(s *pathState, outcome pathOutcome) bool {
	if outcome == pathPassed {
		return false
	}

	// An idle port may admit no proxy. Without this, its tests would never end.
	isIdle := (s.port.isHTTP || s.isStandIn) && !m.traffic.ports[s.port.ID.Socket()].allFail()
	return m.mayBeOverloaded(s) || outcome == pathFailed && isIdle
}

// mayBeOverloaded reports whether a flood can explain a failed test: the port still completes clients'
// connections, or its tenant has reached a connection limit. Moving the address would not help, because the
// flood would follow it.
func (m *Monitor) mayBeOverloaded(s *pathState) bool {
	// An overloaded host that serves clients also answers a test now and then. Otherwise, the clients are forged.
	servesClients := m.traffic.ports[s.port.ID.Socket()].recent.completed > 0 && s.streaks.disputed <= disputedPathTests
	return servesClients || m.isLimited(s.port)
}

func (m *Monitor) isLimited(p *port) bool {
	return !p.isHTTP && !m.layer4Refusals.limited[p.tenant].IsZero()
}

func (m *Monitor) hasPathTests() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.paths) > 0
}
