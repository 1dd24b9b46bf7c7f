// Package monitor finds the LoadBalancers and Routes that a proxy has applied, but does not fully serve.
//
//	health checks, faults in the data plane ──────────────┐
//	                     ┌─▶ connections to the targets ──┼─▶ Assess: failover
//	clients' connections ┼─▶ path tests with a peer ──────┴─▶ Diagnose: conditions
//	                     └──────────────────────────────────▶ Diagnose: a warning
//
// Clients can make their own connections fail, so that evidence only warns and starts tests. No result
// changes which target gets a connection. Package membership compares the result of Assess among the proxies.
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

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/announce/membership"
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

// Finding describes an address that the proxy does not fully serve.
type Finding struct {
	membership.Impairment
	// Cause describes one of the faults and its fix, for the hub administrator. It is empty if there are none.
	Cause string
	// Unusable is true if every backend of the address has a fault.
	Unusable bool
}

func (f *Finding) add(other Finding) {
	f.Faults += other.Faults
	f.Unchecked += other.Unchecked
	f.Cause = max(f.Cause, other.Cause) // The result must not depend on the order.
}

func fault(format string, args ...any) Finding {
	return Finding{Impairment: membership.Impairment{Faults: 1}, Cause: fmt.Sprintf(format, args...)}
}

// Options configures a Monitor.
type Options struct {
	// Probe runs one health check.
	Probe func(lb.Probe) error
	// Name is the name of the proxy.
	Name string
	// Dataplane and HTTP provide evidence through the optional interfaces of package dataplane. Each may be nil.
	Dataplane, HTTP any
	Logger          *slog.Logger
	// Registry may be nil.
	Registry prometheus.Registerer
}

// Monitor tracks how well this proxy serves its addresses. It is safe for concurrent use.
type Monitor struct {
	options Options
	metrics *metrics
	// kernel is nil if the data plane does not forward in the kernel.
	kernel dataplane.PathMonitor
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

	// lastPathFaults is the data plane's last result, and pathFaults the part that it has reported twice
	// in a row. A single report may be a handshake in progress.
	lastPathFaults, pathFaults map[dataplane.PoolRef]dataplane.PathFault
	// confirmedDrops holds the pools with the fault ForwardDropped whose last path test did not refute it.
	confirmedDrops map[dataplane.PoolRef]bool
	// confirmations holds the calls to Confirm that wait for their tests.
	confirmations map[netip.Addr]*confirmation

	// connecting is the argument of SetConnecting.
	connecting []lb.TenantID

	findings map[netip.Addr]Finding
	// outdated is true if findings must be recomputed.
	outdated bool
}

// New returns a Monitor without a configuration.
func New(o Options) *Monitor {
	kernel, _ := o.Dataplane.(dataplane.PathMonitor)
	return &Monitor{
		options:        o,
		metrics:        newMetrics(o.Registry),
		kernel:         kernel,
		diagnosis:      diagnosis{pools: map[dataplane.PoolRef]*poolState{}},
		ports:          map[lb.Socket]*port{},
		externalPorts:  map[lb.Socket]*port{},
		paths:          map[lb.Socket]*pathState{},
		tenants:        map[lb.TenantID]*tenant{},
		users:          map[netip.Addr][]*tenant{},
		confirmedDrops: map[dataplane.PoolRef]bool{},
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
	m.mu.Unlock()

	// The kernel remembers the faults from before a restart. They must count before the proxy announces.
	if isFirst {
		m.readPathFaults()
		m.readPathFaults()
		m.confirmAllDrops()
	}
}

// SetConnecting names the tenants whose tunnels have not connected since the proxy started. Their addresses
// count as unchecked, so the proxy leaves them with its peers. That moves no address of a running proxy.
func (m *Monitor) SetConnecting(tenants []lb.TenantID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outdated = m.outdated || !slices.Equal(tenants, m.connecting)
	m.connecting = tenants
}

// Run watches the clients' connections and runs the path tests until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	counters := newCounters(m.options.Dataplane, m.options.HTTP)
	for backoff.Sleep(ctx, pathInterval) {
		if m.hasAnnouncedAddresses() {
			m.readPathFaults()
		}
		m.readTraffic(counters)
		m.startPathTests(ctx)
		if m.hasPathTests() {
			m.readRefusals()
		}
	}
}

func (m *Monitor) hasAnnouncedAddresses() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.users) > 0
}

func (m *Monitor) readPathFaults() {
	if m.kernel == nil {
		return
	}
	current, err := m.kernel.PathFaults()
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

// Assess returns the addresses that the proxy does not fully serve, and whether they differ from the last
// result. The caller must not modify the map. Assess also starts the test connections that are due, so it
// must be called regularly. It does not block.
func (m *Monitor) Assess() (findings map[netip.Addr]Finding, changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.config == nil {
		return nil, false
	}

	m.advanceTests()
	if !m.outdated {
		return m.findings, false
	}

	previous := m.findings
	m.findings = m.assessAddresses()
	m.outdated = false
	return m.findings, !maps.Equal(previous, m.findings)
}

func (m *Monitor) assessAddresses() map[netip.Addr]Finding {
	findings := map[netip.Addr]Finding{}
	add := func(a netip.Addr, f Finding) {
		sum := findings[a]
		sum.add(f)
		sum.Margin = 1
		if m.isShared(a) {
			sum.Margin = sharedMargin
		}
		findings[a] = sum
	}

	for _, t := range m.tenants {
		if t.findings == nil {
			t.findings = m.assessTenant(t)
		}
		for a, f := range t.findings {
			if m.isShared(a) {
				f = asOneVote(f, len(t.backends[a]))
			}
			add(a, f)
		}
	}

	for a, f := range findings {
		hasWorkingBackend := func(t *tenant) bool { return t.findings[a].Faults < len(t.backends[a]) }
		f.Unusable = !slices.ContainsFunc(m.users[a], hasWorkingBackend)
		findings[a] = f
	}

	for _, id := range m.connecting {
		if t := m.tenants[id]; t != nil {
			for a := range t.backends {
				add(a, Finding{Impairment: membership.Impairment{Unchecked: sharedMargin}})
			}
		}
	}

	addPortFault := func(owner lb.TenantID, a netip.Addr, f Finding) {
		hasRoutesOnOwner := func(t *tenant) bool { return t.id != owner && t.sources[owner] != nil }
		switch {
		case len(m.users[a]) == 1 && m.users[a][0].sources[owner] != nil:
			add(a, f)
		case slices.ContainsFunc(m.users[a], hasRoutesOnOwner):
			f.Faults = sharedMargin // The port belongs to the hub and serves all of the tenants.
			add(a, f)
		}
	}
	for _, p := range m.rejected {
		addPortFault(lb.TenantID(p.Object.Namespace), p.Object.Address, fault("it cannot open port %d: %s", p.Object.Port, p.Message))
	}
	for socket, state := range m.paths {
		if p := m.ports[socket]; p != nil && p.isHTTP && state.isFault() {
			addPortFault(p.tenant, socket.Address, pathFault(socket))
		}
	}
	return findings
}

func (m *Monitor) isShared(a netip.Addr) bool { return len(m.users[a]) > 1 }

// asOneVote reduces a tenant's finding to a single fault if at least half of its backends fail.
func asOneVote(f Finding, backends int) Finding {
	if 2*f.Faults < backends {
		return Finding{Impairment: membership.Impairment{Unchecked: min(f.Unchecked, 1)}}
	}
	f.Faults = 1
	f.Unchecked = 0
	return f
}

func (m *Monitor) assessTenant(t *tenant) map[netip.Addr]Finding {
	findings := map[netip.Addr]Finding{}
	for a, backends := range t.backends {
		var sum Finding
		for _, b := range backends {
			sum.add(m.assessBackend(t, b))
		}
		if sum != (Finding{}) {
			findings[a] = sum
		}
	}
	return findings
}

// assessBackend returns a fault if every pool of the backend has one, or if its port fails the path test.
func (m *Monitor) assessBackend(t *tenant, b backend) Finding {
	var f Finding
	for _, id := range b.pools {
		f = m.assessPool(t, id, b.forwarding)
		if f.Faults == 0 {
			break
		}
	}
	if state := m.paths[b.port]; f.Faults == 0 && state != nil && state.isFault() {
		return pathFault(b.port)
	}
	return f
}

// assessPool also schedules the test that a pool needs once its health checks pass again.
func (m *Monitor) assessPool(t *tenant, id lb.PoolID, forwarding lb.Forwarding) Finding {
	p := t.pools[id]
	targets := t.counts[p.checkedGroup()]
	if targets.usable == 0 {
		t.requireTest(id)
		return p.whenUnhealthy
	}
	if test := t.tests[id]; test != nil && test.failure != "" {
		return fault("it cannot connect to the targets of %s (%s); check NetworkPolicies, and the host's routes and firewall",
			p.user, test.failure)
	}

	if path := m.pathFaults[p.ref]; path != "" && path.Affects(forwarding) && !m.isUnconfirmed(p.ref, path) {
		return fault("for %s, it %s", p.user, path.Description())
	}

	if targets.unchecked == 0 {
		if !t.unproven[id] {
			return Finding{}
		}
		t.scheduleTest(id)
	}
	return Finding{Impairment: membership.Impairment{Unchecked: 1}}
}
