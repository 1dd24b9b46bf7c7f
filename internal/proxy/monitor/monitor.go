// Package monitor determines whether a proxy can serve its addresses. It produces the proxy's verdict.Verdict, and
// the problems of the LoadBalancers and Routes that the proxy has applied but does not fully serve.
//
//	the Lease, the data planes' updates, tunnels ─────────▶ Assess: the verdict
//	health checks, faults in the data plane ──────────────┐
//	                     ┌─▶ connections to the targets ──┼─▶ Assess: the verdict
//	clients' connections ┼─▶ path tests with a peer ──────┴─▶ Diagnose: conditions
//	                     └──────────────────────────────────▶ Diagnose: a warning
//
// Clients can make their own connections fail, so that evidence only warns and starts tests. No result
// changes which target gets a connection. Start with Assess.
package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/util/backoff"
	"github.com/prometheus/client_golang/prometheus"
)

const (
	// pathInterval is the time between reads of the data planes' faults and counters.
	pathInterval = time.Second
	// sharedMargin is the Margin of an address that tenants share. Each tenant adds at most one fault to
	// such an address, so none of them can move it alone.
	sharedMargin = 2
)

// merge adds the faults of other to f.
func merge(f *verdict.Finding, other verdict.Finding) {
	f.Faults += other.Faults
	f.Unchecked += other.Unchecked
	f.NeedsTraffic = f.NeedsTraffic || other.NeedsTraffic
	switch { // The result must not depend on the order. A fault of the host may explain the others.
	case f.OfHost == other.OfHost:
		f.Cause = max(f.Cause, other.Cause)
	case other.OfHost:
		f.Cause, f.OfHost = other.Cause, true
	}
}

func fault(format string, args ...any) verdict.Finding {
	return verdict.Finding{Impairment: verdict.Impairment{Faults: 1}, Cause: fmt.Sprintf(format, args...)}
}

func unchecked(parts int) verdict.Finding {
	return verdict.Finding{Impairment: verdict.Impairment{Unchecked: parts}}
}

// Evidence holds what a data plane can tell about its traffic. A field is nil if it cannot.
type Evidence struct {
	Paths      dataplane.PathMonitor
	Targets    dataplane.TargetMonitor
	Handshakes dataplane.HandshakeCounter
	Dials      dataplane.DialCounter
	Ejections  dataplane.EjectionReporter
	Limits     dataplane.Limiter
	Shortages  dataplane.ShortageReporter
}

// EvidenceOf returns the Evidence of a layer 4 data plane.
func EvidenceOf(d dataplane.Dataplane) (e Evidence) {
	e.Paths, _ = d.(dataplane.PathMonitor)
	e.Targets, _ = d.(dataplane.TargetMonitor)
	e.Handshakes, _ = d.(dataplane.HandshakeCounter)
	e.Dials, _ = d.(dataplane.DialCounter)
	e.Limits, _ = d.(dataplane.Limiter)
	e.Shortages, _ = d.(dataplane.ShortageReporter)
	return e
}

func (e Evidence) usage() map[lb.TenantID]dataplane.Usage {
	if e.Limits == nil {
		return nil
	}
	return maps.Clone(e.Limits.Usage())
}

// Options configures a Monitor.
type Options struct {
	// Probe runs one health check.
	Probe func(lb.Probe) error
	// Inconclusive returns health.Detail.Inconclusive of a probe. It may be nil.
	Inconclusive func(lb.Probe) error
	// Name is the name of the proxy.
	Name         string
	Layer4, HTTP Evidence
	Logger       *slog.Logger
	// Registry may be nil.
	Registry prometheus.Registerer
}

// Monitor tracks how well this proxy serves its addresses. It is safe for concurrent use.
type Monitor struct {
	options Options
	metrics *metrics
	// diagnosis belongs to the caller of Resume and Diagnose.
	diagnosis diagnosis

	// updateMu serializes the calls to Update, and guards indexes. It is locked before mu.
	updateMu sync.Mutex
	indexes  map[lb.TenantID]*index

	// refusalsMu serializes the calls to readRefusals. It is locked before mu.
	refusalsMu sync.Mutex

	mu       sync.Mutex
	config   *lb.Config
	rejected []lb.Problem
	tenants  map[lb.TenantID]*tenant
	// users holds the tenants that have backends behind each address.
	users map[netip.Addr][]*tenant
	ports map[lb.Socket]*port
	// externalPorts indexes the ports by their external sockets.
	externalPorts map[lb.Socket]*port

	// traffic is the last evaluation of the clients' connections.
	traffic traffic
	// Each data plane enforces the tenants' limits by itself.
	layer4Refusals, httpRefusals refusals
	// peers is nil without an announcer.
	peers Peers
	paths map[lb.Socket]*pathState
	// silentSince holds the layer 4 ports whose steady connections have recently stopped.
	silentSince map[lb.Socket]time.Time

	// lastPathFaults is the data plane's last result, and pathFaults the part that it has reported twice
	// in a row. A single report may be a handshake in progress.
	lastPathFaults, pathFaults map[dataplane.PoolRef]dataplane.PathFault
	// confirmedDrops holds the pools with the fault ForwardDropped whose last path test did not refute it.
	confirmedDrops map[dataplane.PoolRef]bool
	// confirmations holds the calls to Confirm that wait for their tests.
	confirmations map[netip.Addr]*confirmation
	// results holds the last test connection to each pool that was tested since the last round of Diagnose.
	results map[dataplane.PoolRef]targetResult

	tunnels tunnels

	// fitness and followsHub are the arguments of SetState, and renewed that of LeaseRenewed.
	fitness    v1alpha1.ProxyFitness
	followsHub bool
	renewed    time.Time

	findings map[netip.Addr]verdict.Finding
	// outdated is true if findings must be recomputed.
	outdated bool
	// findingsChanged is true if findings differs from the last result of Assess.
	findingsChanged bool
	// proved holds the addresses behind external load balancers that have had neither faults nor unchecked parts,
	// and no fault since.
	proved map[netip.Addr]bool
	// impaired is the part of findings that belongs in the Proxy's status. onImpaired, if set, is called when it changes.
	impaired   []v1alpha1.ImpairedAddress
	onImpaired func()
}

// New returns a Monitor without a configuration.
func New(o Options) *Monitor {
	return &Monitor{
		options:        o,
		metrics:        newMetrics(o.Registry),
		diagnosis:      diagnosis{pools: map[dataplane.PoolRef]*poolState{}},
		ports:          map[lb.Socket]*port{},
		externalPorts:  map[lb.Socket]*port{},
		paths:          map[lb.Socket]*pathState{},
		silentSince:    map[lb.Socket]time.Time{},
		proved:         map[netip.Addr]bool{},
		tenants:        map[lb.TenantID]*tenant{},
		users:          map[netip.Addr][]*tenant{},
		confirmedDrops: map[dataplane.PoolRef]bool{},
		results:        map[dataplane.PoolRef]targetResult{},
		confirmations:  map[netip.Addr]*confirmation{},
	}
}

// Update records the configuration that the data planes have applied, and the ports that they rejected.
// It counts the targets that have changed, which can take long but does not block the other methods.
func (m *Monitor) Update(config *lb.Config, rejected []lb.Problem) {
	m.updateMu.Lock()
	defer m.updateMu.Unlock()
	m.indexes = indexTenants(config, m.indexes)

	m.mu.Lock()
	m.setIndexes(m.indexes)
	isFirst := m.config == nil
	m.outdated = m.outdated || config != m.config || !slices.Equal(rejected, m.rejected)
	m.config = config
	m.rejected = rejected
	if isFirst {
		m.testExternalPools()
	}
	m.mu.Unlock()

	// The kernel remembers the faults from before a restart. They must count before the proxy announces.
	if isFirst {
		m.readPathFaults()
		m.readPathFaults()
		m.confirmAllDrops()
	}
}

// SetState records the proxy's fitness, and whether its configuration is the hub's and not the checkpoint's.
func (m *Monitor) SetState(fitness v1alpha1.ProxyFitness, followsHub bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fitness, m.followsHub = fitness, followsHub
}

// LeaseRenewed records the time at which the proxy sent a renewal of its Lease that succeeded.
func (m *Monitor) LeaseRenewed(sent time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.renewed = sent
}

// ImpairedAddresses returns the part of the verdict that concerns external load balancers. It reflects the
// last call to Update, so that a proxy's first status does not pass for a proof. The result is immutable.
func (m *Monitor) ImpairedAddresses() []v1alpha1.ImpairedAddress {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.refreshFindings()
	return m.impaired
}

// Run watches the clients' connections and runs the path tests until ctx is done. It calls onImpaired, which
// must not block, whenever the result of ImpairedAddresses changes.
func (m *Monitor) Run(ctx context.Context, onImpaired func()) {
	m.mu.Lock()
	m.onImpaired = onImpaired
	m.mu.Unlock()

	counters := newCounters(m.options.Layer4, m.options.HTTP)
	for backoff.Sleep(ctx, pathInterval) {
		if m.hasMovableAddresses() {
			m.readPathFaults()
		}
		m.readTraffic(counters)
		if m.peers == nil {
			m.Assess() // There is no announcer to call it.
			continue
		}

		m.watchEntries()
		m.retryDroppedUDP()
		m.startPathTests(ctx)
		if m.hasPathTests() {
			m.readRefusals()
		}
	}
}

func (m *Monitor) hasMovableAddresses() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.users) > 0
}

// readPathFaults asks the data plane which pools lose connections on this host, for example to its firewall.
// A fault counts only after two reads in a row, because a single one may show a handshake in progress.
func (m *Monitor) readPathFaults() {
	if m.options.Layer4.Paths == nil {
		return
	}
	current, err := m.options.Layer4.Paths.PathFaults()
	if err != nil {
		m.options.Logger.Debug("failed to check the data plane for dropped connections", "err", err)
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	repeated := repeatedFaults(m.lastPathFaults, current)
	if !maps.Equal(repeated, m.pathFaults) {
		m.invalidateAll()
	}
	m.pathFaults = repeated
	m.lastPathFaults = current
	maps.DeleteFunc(m.confirmedDrops, func(ref dataplane.PoolRef, _ bool) bool { return current[ref] != dataplane.ForwardDropped })
}

func repeatedFaults(previous, current map[dataplane.PoolRef]dataplane.PathFault) map[dataplane.PoolRef]dataplane.PathFault {
	repeated := maps.Clone(previous)
	maps.DeleteFunc(repeated, func(ref dataplane.PoolRef, f dataplane.PathFault) bool { return current[ref] != f })
	return repeated
}

func (m *Monitor) invalidateAll() {
	m.outdated = true
	for _, t := range m.tenants {
		t.findings = nil
	}
}

// Assess returns the proxy's verdict, and whether its addresses differ from the last result. Assess also starts
// the test connections that are due. It does not block. Only the announcer calls it, or else Run.
func (m *Monitor) Assess() (_ verdict.Verdict, addressesChanged bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.config == nil {
		return verdict.Verdict{}, false
	}

	m.expireConfirmations()
	for _, t := range m.tenants {
		m.startDueTests(t)
	}
	m.refreshFindings()
	addressesChanged = m.findingsChanged
	m.findingsChanged = false

	v := verdict.Verdict{Fitness: m.fitness, Addresses: m.findings}
	if m.followsHub && !m.renewed.IsZero() {
		v.Contact = verdict.ContactAfter(time.Since(m.renewed))
	}
	return v, addressesChanged
}

func (m *Monitor) refreshFindings() {
	if !m.outdated {
		return
	}

	previous := m.findings
	m.findings = m.assessAddresses()
	m.outdated = false
	m.findingsChanged = m.findingsChanged || !maps.Equal(previous, m.findings)
	m.updateImpaired()
}

// updateImpaired recomputes which addresses behind external load balancers this proxy does not fully serve,
// and calls m.onImpaired if they have changed. A proxy cannot yield such an address to a peer by itself, so
// it lists them in its status, which the external load balancers follow.
//
// Once the proxy has proved that it serves an address, further backends are not listed as unchecked. Each new
// Route would otherwise make the manager review every external load balancer.
func (m *Monitor) updateImpaired() {
	proved := map[netip.Addr]bool{}
	external := map[netip.Addr]bool{}
	for _, t := range m.tenants {
		for a := range t.external {
			f := m.findings[a]
			external[a] = true
			proved[a] = f.Faults == 0 && (m.proved[a] || !f.IsUnchecked())
		}
	}
	m.proved = proved

	impaired := verdict.ToStatus(m.findings, func(a netip.Addr) bool { return external[a] && !proved[a] })
	if slices.Equal(impaired, m.impaired) {
		return
	}

	m.impaired = impaired
	if m.onImpaired != nil {
		m.onImpaired()
	}
}

// findings collects the faults of all addresses.
type findings struct {
	*Monitor
	byAddress map[netip.Addr]verdict.Finding
}

func (all findings) add(a netip.Addr, f verdict.Finding) {
	sum := all.byAddress[a]
	merge(&sum, f)
	sum.Margin = 1
	if all.isShared(a) {
		sum.Margin = sharedMargin
	}
	all.byAddress[a] = sum
}

// addDecisive adds a fault that moves even a shared address, because no tenant can cause it.
func (all findings) addDecisive(a netip.Addr, f verdict.Finding) {
	if all.isShared(a) {
		f.Faults = sharedMargin
	}
	all.add(a, f)
}

// addPortFault adds the fault of a port that belongs to owner. A tenant can provoke the fault of its own
// port, which must not move an address that others use. The fault therefore counts only if the address has no
// other user, if other tenants' Routes are served through the owner's LoadBalancer, or if it is a fault of
// the host.
func (all findings) addPortFault(owner lb.TenantID, a netip.Addr, f verdict.Finding) {
	users := all.users[a]
	isOnlyUser := len(users) == 1 && users[0].sources[owner] != nil
	hasRoutesOnOwner := func(t *tenant) bool { return t.id != owner && t.sources[owner] != nil }
	if isOnlyUser || slices.ContainsFunc(users, hasRoutesOnOwner) || f.OfHost && len(users) > 0 {
		all.addDecisive(a, f)
	}
}

// assessAddresses returns the faults and unchecked backends of each movable address. It combines the results
// of the tenants' backends, the tunnels, the rejected ports and the path tests of HTTP ports. On a shared
// address, the backends of one tenant count as at most one fault, unless the host is the cause.
func (m *Monitor) assessAddresses() map[netip.Addr]verdict.Finding {
	all := findings{Monitor: m, byAddress: map[netip.Addr]verdict.Finding{}}
	for _, t := range m.tenants {
		if t.findings == nil {
			t.findings = m.assessTenant(t)
		}
		for a, f := range t.findings {
			switch {
			case !m.isShared(a):
				all.add(a, f)
			case f.OfHost:
				all.addDecisive(a, f)
			default:
				all.add(a, asOneVote(f, len(t.backends[a])))
			}
		}
	}

	for a, f := range all.byAddress {
		hasWorkingBackend := func(t *tenant) bool { return t.findings[a].Faults < len(t.backends[a]) }
		f.Unusable = !slices.ContainsFunc(m.users[a], hasWorkingBackend)
		all.byAddress[a] = f
	}

	all.addTunnels()
	for _, p := range m.rejected {
		f := fault("it cannot open port %d: %s", p.Object.Port, p.Message)
		f.OfHost = p.OfHost
		all.addPortFault(lb.TenantID(p.Object.Namespace), p.Object.Address, f)
	}
	for socket, state := range m.paths {
		if p := m.ports[socket]; p != nil && p.isHTTP && state.isFault() {
			all.addPortFault(p.tenant, socket.Address, p.pathFault())
		}
	}
	return all.byAddress
}

func (m *Monitor) isShared(a netip.Addr) bool { return len(m.users[a]) > 1 }

// asOneVote limits a tenant's influence on a shared address. Its finding counts as a single fault if at least
// half of its backends fail, and otherwise as at most one unchecked backend.
func asOneVote(f verdict.Finding, backends int) verdict.Finding {
	if 2*f.Faults < backends {
		return unchecked(min(f.Unchecked, 1))
	}
	f.Faults = 1
	f.Unchecked = 0
	return f
}

// assessTenant adds up the findings of a tenant's backends for each address. It omits addresses without any.
func (m *Monitor) assessTenant(t *tenant) map[netip.Addr]verdict.Finding {
	findings := map[netip.Addr]verdict.Finding{}
	for a, backends := range t.backends {
		var sum verdict.Finding
		for _, b := range backends {
			merge(&sum, m.assessBackend(t, b))
		}
		if sum != (verdict.Finding{}) {
			findings[a] = sum
		}
	}
	return findings
}

// assessBackend returns a fault if every pool of the backend has one, or if its port fails the path test. A
// backend is the destination of a layer 4 port, or one destination of a Route. Its fault counts against the
// address in this proxy's verdict, and can move the address to a peer.
func (m *Monitor) assessBackend(t *tenant, b backend) verdict.Finding {
	var f verdict.Finding
	for _, id := range b.pools {
		f = m.assessPool(t, id, b)
		if f.Faults == 0 {
			break
		}
	}
	if state := m.paths[b.port]; f.Faults == 0 && state != nil && state.isFault() {
		return state.port.pathFault()
	}
	return f
}

// assessPool returns the first fault that keeps this proxy from serving a pool: a tunnel that is down, no
// usable target, a failed test connection, or a forwarding fault in the data plane. Without a fault, the pool
// counts as unchecked until it has all health check results and any required test has finished.
//
// A pool that had no usable target may need such a test, which assessPool schedules once its health checks
// pass again.
func (m *Monitor) assessPool(t *tenant, id lb.PoolID, b backend) verdict.Finding {
	p := t.pools[id]
	if p.isTunneled() && m.tunnels.isDown(t.id) {
		return fault("no connector of %s answers it; check the routes and firewalls between this host and that cluster", t.id)
	}

	targets := t.counts[p.checkedGroup()]
	if targets.usable == 0 {
		t.requireTest(id)
		return p.whenUnhealthy
	}
	if test := t.tests[id]; test != nil && test.failure != "" {
		return fault("it cannot connect to the targets of %s (%s); check NetworkPolicies, and the host's routes and firewall",
			p.user(), test.failure)
	}

	// The connections of a Route begin on this host, so faults of forwarding do not affect them.
	if path := m.pathFaults[p.ref]; path != "" && !b.isRoute && path.Affects(b.forwarding) && !m.isUnconfirmed(p.ref, path) {
		f := fault("for %s, it %s%s", p.user(), path.Description(), pathFix(path))
		f.OfHost = path == dataplane.ForwardingDisabled
		return f
	}

	if targets.unchecked == 0 {
		if !t.unproven[id] {
			return verdict.Finding{}
		}
		t.scheduleTest(id, recheck)
	}
	return unchecked(1)
}

func pathFix(f dataplane.PathFault) string {
	if f != dataplane.ForwardDropped {
		return ""
	}
	return ` (ForwardingBlocked); accept the conntrack mark 0x1b000000/0xff000000 there; for ufw, see the guide "Run proxies"`
}
