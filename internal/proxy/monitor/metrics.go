package monitor

import (
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	failing   *prometheus.GaugeVec
	pathTests *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		failing: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_connections_failing",
			Help: "Number of ports and backends on which a sustained share of the TCP connections fails.",
		}, []string{"tenant"}),
		pathTests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_path_tests_total",
			Help: "Number of tests in which a peer connected through this proxy, by result: passed, failed_here, failed, inconclusive.",
		}, []string{"result"}),
	}
	if r != nil {
		r.MustRegister(m.failing, m.pathTests)
	}
	return m
}

// setFailing replaces the previous counts.
func (m *metrics) setFailing(previous, current map[lb.TenantID]int) {
	for id := range previous {
		if current[id] == 0 {
			m.failing.DeleteLabelValues(string(id))
		}
	}
	for id, n := range current {
		m.failing.WithLabelValues(string(id)).Set(float64(n))
	}
}
