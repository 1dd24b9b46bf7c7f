package nftables

import (
	"errors"
	"strconv"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/dataplane/layer4/nftables/direct"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/netfilter/nft"
	"fairlead.dev/fairlead/internal/netfilter/nl"
	"github.com/prometheus/client_golang/prometheus"
)

// metrics is a Prometheus collector that reads the kernel's counters on each scrape. It owns the
// totals from earlier scrapes, which its own lock guards.
type metrics struct {
	layout *layout
	conns  *connections
	direct *direct.Forwarder
	// state returns the values that are not read from the kernel.
	state      func() metricsState
	registerer prometheus.Registerer

	accepted, perFrontend, rejected, entries, entriesMax, frontends, draining *prometheus.Desc
	sourcePorts, floodedPorts, uncached                                       *prometheus.Desc

	mu sync.Mutex
	// scanCPU is the CPU time spent on conntrack scans.
	scanCPU  prometheus.Counter
	failures prometheus.Counter
	// seen holds each frontend's connection counter from the previous scrape.
	seen map[lb.FrontendID]frontendCounter
}

// metricsState is a snapshot of the data plane's state for one scrape.
type metricsState struct {
	// served maps each configured socket to the frontend that labels its series.
	served                                     map[lb.Socket]lb.FrontendID
	frontends, drainingTargets, drainingRoutes int
	// hasTable is true if the table exists and can be read.
	hasTable    bool
	sourcePorts *sourcePortUsage
	// flooded holds the ports that the SYN proxy protects.
	flooded []lb.Socket
}

// metricsState copies what a Prometheus scrape needs from the data plane. The scrape can then read the
// kernel's counters without holding d.mu, which would delay updates.
func (d *Dataplane) metricsState() metricsState {
	d.mu.Lock()
	defer d.mu.Unlock()
	state := metricsState{
		served:          make(map[lb.Socket]lb.FrontendID, len(d.model.sockets)),
		drainingTargets: len(d.drains.targets),
		drainingRoutes:  len(d.drains.routes),
		hasTable:        d.started && !d.model.createTable && !d.closed,
		sourcePorts:     d.limiter.sourcePorts.Load(),
		flooded:         d.limiter.flood.proxy.protectedPorts(),
	}

	for at, s := range d.model.sockets {
		if s.have != nil && s.want != nil {
			id := s.want.id
			id.Address, id.Port = at.Address, at.Port // Each external socket has its own series.
			state.served[at] = id
			state.frontends += boolToInt(!s.want.external)
		}
	}
	return state
}

// frontendCounter is a frontend's total connection count. The total does not drop when the
// frontend's nftables map element is replaced and the kernel's counter restarts at zero.
type frontendCounter struct {
	kernel, before uint64
	// set and mark identify the frontend's nftables map element. If either changes, the element was
	// replaced.
	set  *nft.Set
	mark mark
	// direct is the last value of the counter for directly forwarded connections.
	direct uint64
}

func (c frontendCounter) total() uint64 { return c.before + c.kernel + c.direct }

func newMetrics(r prometheus.Registerer, l *layout, conns *connections, forwarder *direct.Forwarder, state func() metricsState) *metrics {
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("fairlead_"+name, help, labels, nil)
	}
	m := &metrics{
		layout:       l,
		conns:        conns,
		direct:       forwarder,
		state:        state,
		registerer:   r,
		seen:         map[lb.FrontendID]frontendCounter{},
		accepted:     describe("proxy_accepted_connections_total", "Total number of client connections accepted.", "tenant", "loadbalancer"),
		perFrontend:  describe("nftables_frontend_connections_total", "Total number of new connections per frontend, including those rejected because no target was available.", "tenant", "loadbalancer", "address", "protocol", "port"),
		rejected:     describe("nftables_rejected_packets_total", "Total number of rejected packets, by reason: no_target (unknown port or no available target), denied (client outside the source ranges), unknown_connection (no conntrack entry).", "reason"),
		entries:      describe("nftables_conntrack_entries", "Number of conntrack entries in the proxy's network namespace, including those of other programs."),
		entriesMax:   describe("nftables_conntrack_entries_max", "Maximum number of conntrack entries. The kernel drops new connections when the table is full."),
		frontends:    describe("proxy_listeners", "Number of active listeners."),
		draining:     describe("nftables_draining_objects", "Number of draining or removed targets and frontends whose connections are tracked, by kind.", "kind"),
		sourcePorts:  describe("nftables_source_port_usage_ratio", "Fraction of the source ports in use toward the tenant's busiest target port. New connections to it begin to fail at 0.9.", "tenant"),
		floodedPorts: describe("nftables_syn_flooded_ports", "Number of a load balancer's ports that answer with SYN cookies because of a SYN flood.", "tenant", "loadbalancer"),
		uncached:     describe("nftables_direct_uncached_packets_total", "Total number of directly forwarded packets whose flow did not fit the tenant's flow cache. Such flows can break when the targets change.", "tenant"),
		scanCPU:      prometheus.NewCounter(prometheus.CounterOpts{Name: "fairlead_nftables_conntrack_scan_cpu_seconds_total", Help: "Total CPU time spent scanning conntrack for draining connections, in seconds."}),
		failures:     prometheus.NewCounter(prometheus.CounterOpts{Name: "fairlead_nftables_read_failures_total", Help: "Total number of failed attempts to read nftables counters."}),
	}
	if r != nil {
		r.MustRegister(m)
	}
	return m
}

func (m *metrics) observeScan(took time.Duration) { m.scanCPU.Add(took.Seconds()) }

func (m *metrics) close() {
	if m.registerer != nil {
		m.registerer.Unregister(m)
	}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.accepted, m.perFrontend, m.rejected, m.entries, m.entriesMax, m.frontends, m.draining, m.sourcePorts, m.floodedPorts, m.uncached} {
		out <- d
	}
	m.scanCPU.Describe(out)
	m.failures.Describe(out)
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	state := m.state()

	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(m.frontends, float64(state.frontends))
	gauge(m.draining, float64(state.drainingTargets), "target")
	gauge(m.draining, float64(state.drainingRoutes), "frontend")
	if v, err := m.conns.ns.sysctls(conntrackCount, conntrackMax); err == nil {
		for name, desc := range map[string]*prometheus.Desc{conntrackCount: m.entries, conntrackMax: m.entriesMax} {
			if n, err := strconv.ParseUint(v[name], 10, 64); err == nil {
				gauge(desc, float64(n))
			}
		}
	}
	for tenant, ports := range state.sourcePorts.byTenant {
		gauge(m.sourcePorts, float64(ports)/float64(m.layout.sourcePorts.size()), string(tenant))
	}
	m.collectFloodedPorts(out, state.flooded, state.served)
	tenants, deniedDirectly := m.direct.Counts()
	for tenant, counts := range tenants {
		out <- prometheus.MustNewConstMetric(m.uncached, prometheus.CounterValue, float64(counts.Uncached), string(tenant))
	}
	if state.hasTable {
		m.collectFrontends(out, state.served)
		m.collectRejected(out, deniedDirectly)
	}
	m.scanCPU.Collect(out)
	m.failures.Collect(out)
}

const (
	conntrackCount = "net.netfilter.nf_conntrack_count"
	conntrackMax   = "net.netfilter.nf_conntrack_max"
)

// balancer identifies a LoadBalancer.
type balancer struct {
	tenant lb.TenantID
	name   string
}

// collectFloodedPorts exports, for each load balancer, how many of its ports answer with SYN cookies because
// of a SYN flood.
func (m *metrics) collectFloodedPorts(out chan<- prometheus.Metric, flooded []lb.Socket, served map[lb.Socket]lb.FrontendID) {
	counts := map[balancer]int{}
	for _, at := range flooded {
		if id, ok := served[at]; ok {
			counts[balancer{id.Tenant, id.LoadBalancer}]++
		}
	}
	for b, n := range counts {
		out <- prometheus.MustNewConstMetric(m.floodedPorts, prometheus.GaugeValue, float64(n), string(b.tenant), b.name)
	}
}

// collectFrontends exports the connection totals of each frontend and LoadBalancer. A kernel counter restarts when
// its map element is replaced, so the earlier values are added to keep the totals from decreasing.
func (m *metrics) collectFrontends(out chan<- prometheus.Metric, served map[lb.Socket]lb.FrontendID) {
	seen := make(map[lb.FrontendID]frontendCounter, len(served))
	for _, set := range m.layout.frontends() {
		err := m.layout.table.Elements(m.conns.reads, set, func(e nft.Element) {
			at, ok := nft.DecodeSocket(e.Key)
			id, known := served[at]
			if !ok || !known || markOf(e.Value) == markForKubeProxy { // Package direct has counted these.
				return
			}
			c := m.seen[id]
			if mark := markOf(e.Value); e.Packets < c.kernel || set != c.set || mark != c.mark { // The nftables map element was replaced, which reset its counter.
				c.before += c.kernel
				c.set, c.mark = set, mark
			}
			c.kernel = e.Packets
			seen[id] = c
		})
		if err == nil {
			continue
		}
		if !errors.Is(err, nl.ErrInterrupted) {
			m.failures.Inc()
		}
		for _, id := range served { // Keep the previous value of counters that could not be read.
			if c, ok := m.seen[id]; ok && seen[id] == (frontendCounter{}) {
				seen[id] = c
			}
		}
	}
	m.addDirectConnections(seen, served)
	m.seen = seen
	sums := map[balancer]uint64{}
	for id, c := range seen {
		sums[balancer{id.Tenant, id.LoadBalancer}] += c.total()
		out <- prometheus.MustNewConstMetric(m.perFrontend, prometheus.CounterValue, float64(c.total()),
			string(id.Tenant), id.LoadBalancer, id.Address.String(), string(id.Protocol), strconv.Itoa(int(id.Port)))
	}
	for b, n := range sums {
		out <- prometheus.MustNewConstMetric(m.accepted, prometheus.CounterValue, float64(n), string(b.tenant), b.name)
	}
}

// addDirectConnections adds the connections that package direct has accepted to each frontend's total in
// seen, for the Prometheus counters. If the kernel's count has restarted, it keeps the earlier value, so that
// the total does not decrease.
func (m *metrics) addDirectConnections(seen map[lb.FrontendID]frontendCounter, served map[lb.Socket]lb.FrontendID) {
	counts, err := m.direct.Connections()
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		m.failures.Inc()
	}

	for at, id := range served {
		c, ok := seen[id]
		if !ok {
			c = m.seen[id]
		}
		if err == nil {
			if counts[at] < c.direct { // The table was rebuilt, or the frontend's mode has changed.
				c.before += c.direct
			}
			c.direct = counts[at]
		}
		seen[id] = c
	}
}

// collectRejected exports the number of rejected packets by reason, from the main table's named counters.
// deniedDirectly counts the packets that source ranges denied in direct forwarding, which has its own table.
func (m *metrics) collectRejected(out chan<- prometheus.Metric, deniedDirectly uint64) {
	counts, err := m.layout.table.Counters(m.conns.reads)
	for name, n := range counts {
		if name == counterDenied {
			n += deniedDirectly
		}
		out <- prometheus.MustNewConstMetric(m.rejected, prometheus.CounterValue, float64(n), name)
	}
	if err != nil && !errors.Is(err, nl.ErrInterrupted) {
		m.failures.Inc()
	}
}
