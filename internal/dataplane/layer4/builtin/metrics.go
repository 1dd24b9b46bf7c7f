package builtin

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the data plane's metrics. The series of a removed target or LoadBalancer are
// deleted after its last connection closes.
type metrics struct {
	connects        *prometheus.CounterVec
	accepted        *prometheus.Desc
	openConnections *prometheus.GaugeVec
	retries         *prometheus.CounterVec
	rejected        *prometheus.CounterVec
	acceptErrors    prometheus.Counter
	flows           *prometheus.GaugeVec
	dropped         *prometheus.CounterVec
	evicted         prometheus.Counter
	listeners       prometheus.Gauge

	mu            sync.Mutex
	targets       map[[2]string]*targetMetrics
	loadBalancers map[[2]string]*loadBalancerMetrics
	// tenants holds the number of LoadBalancers that have metrics, by tenant.
	tenants map[string]int
}

func newMetrics(r prometheus.Registerer) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "fairlead_proxy_" + name, Help: help}, labels)
	}
	m := &metrics{
		connects:        counter("connect_attempts_total", "Connection attempts to targets, by result (ok, refused, timeout, unreachable, local, reset). local means the proxy host ran out of resources; reset is the subset of ok that the target reset immediately without sending data.", "tenant", "target", "result"),
		accepted:        prometheus.NewDesc("fairlead_proxy_accepted_connections_total", "Client connections accepted.", []string{"tenant", "loadbalancer"}, nil),
		retries:         counter("connect_retries_total", "Connection attempts retried on another target.", "tenant"),
		rejected:        counter("rejected_connections_total", "Client connections rejected, by reason (no_target, connect_failed, not_allowed).", "tenant", "reason"),
		openConnections: prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "fairlead_proxy_open_connections", Help: "TCP connections currently being proxied."}, []string{"tenant"}),
		flows:           prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "fairlead_proxy_udp_flows", Help: "UDP flows currently active."}, []string{"tenant"}),
		dropped:         counter("udp_dropped_packets_total", "UDP datagrams dropped, by reason (flow_limit, not_allowed, send_failed). Datagrams without a target are counted as rejected connections instead.", "tenant", "reason"),
		evicted:         prometheus.NewCounter(prometheus.CounterOpts{Name: "fairlead_proxy_udp_evicted_flows_total", Help: "UDP flows evicted because a flow limit was reached."}),
		acceptErrors:    prometheus.NewCounter(prometheus.CounterOpts{Name: "fairlead_proxy_accept_errors_total", Help: "Failures to accept a connection, usually because the proxy is out of file descriptors."}),
		listeners:       prometheus.NewGauge(prometheus.GaugeOpts{Name: "fairlead_proxy_listeners", Help: "Listening sockets."}),
		targets:         map[[2]string]*targetMetrics{},
		loadBalancers:   map[[2]string]*loadBalancerMetrics{},
		tenants:         map[string]int{},
	}
	if r != nil {
		r.MustRegister(m, m.connects, m.retries, m.rejected, m.openConnections, m.acceptErrors, m.listeners, m.flows, m.dropped, m.evicted)
	}
	return m
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) { out <- m.accepted }

// Collect exports the series of each LoadBalancer. A CounterVec would need 500 bytes for each.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	all := slices.Collect(maps.Values(m.loadBalancers))
	m.mu.Unlock()

	for _, l := range all {
		out <- prometheus.MustNewConstMetric(m.accepted, prometheus.CounterValue, float64(l.accepted.Load()), l.key[:]...)
	}
}

func (m *metrics) reject(tenant lb.TenantID, reason string) {
	m.rejected.WithLabelValues(string(tenant), reason).Inc()
}

func (m *metrics) drop(tenant lb.TenantID, reason string) {
	m.dropped.WithLabelValues(string(tenant), reason).Inc()
}

// targetMetrics holds the time series of one target. All addresses of the target share them.
type targetMetrics struct {
	parent   *metrics
	key      [2]string
	refs     int
	connects map[string]prometheus.Counter
}

// target returns the counters of connection attempts to a target, and creates them if necessary. All addresses
// of the target share them, so each call takes a reference, which the caller must release.
func (m *metrics) target(tenant lb.TenantID, name string) *targetMetrics {
	key := [2]string{string(tenant), name}
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.targets[key]
	if t == nil {
		t = &targetMetrics{parent: m, key: key, connects: make(map[string]prometheus.Counter, len(results))}
		for _, result := range results {
			t.connects[result] = m.connects.WithLabelValues(key[0], key[1], result)
		}
		m.targets[key] = t
	}
	t.refs++
	return t
}

// release drops a reference from metrics.target, once a removed target has no connections left. The last
// release deletes the target's time series, which would otherwise pile up as Pods and Nodes are replaced.
func (t *targetMetrics) release() {
	t.parent.mu.Lock()
	defer t.parent.mu.Unlock()
	t.refs--
	if t.refs > 0 {
		return
	}
	delete(t.parent.targets, t.key)
	for _, result := range results {
		t.parent.connects.DeleteLabelValues(t.key[0], t.key[1], result)
	}
}

// loadBalancerMetrics are the series of one LoadBalancer, shared by its frontends.
type loadBalancerMetrics struct {
	parent   *metrics
	key      [2]string
	refs     int
	accepted atomic.Uint64
	// open and flows are shared by all LoadBalancers of the tenant.
	open, flows prometheus.Gauge
}

// loadBalancer returns the connection metrics that all frontends of a LoadBalancer share, and creates them if
// necessary. Each call takes a reference, which the frontend releases after it has been removed and has
// drained, so that the series of deleted LoadBalancers disappear.
func (m *metrics) loadBalancer(tenant lb.TenantID, name string) *loadBalancerMetrics {
	key := [2]string{string(tenant), name}
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.loadBalancers[key]
	if l == nil {
		l = &loadBalancerMetrics{parent: m, key: key, open: m.openConnections.WithLabelValues(key[0]), flows: m.flows.WithLabelValues(key[0])}
		m.loadBalancers[key] = l
		m.tenants[key[0]]++
	}
	l.refs++
	return l
}

// release is called when a removed frontend has no connections left. When no frontend uses these
// metrics any more, it deletes the LoadBalancer's time series, and also the tenant's if the tenant
// has no other LoadBalancer.
func (l *loadBalancerMetrics) release() {
	m := l.parent
	m.mu.Lock()
	defer m.mu.Unlock()
	l.refs--
	if l.refs > 0 {
		return
	}
	delete(m.loadBalancers, l.key)
	m.tenants[l.key[0]]--
	if m.tenants[l.key[0]] > 0 {
		return
	}
	delete(m.tenants, l.key[0])
	labels := prometheus.Labels{"tenant": l.key[0]}
	m.openConnections.Delete(labels)
	m.retries.Delete(labels)
	m.rejected.DeletePartialMatch(labels)
	m.flows.Delete(labels)
	m.dropped.DeletePartialMatch(labels)
}
