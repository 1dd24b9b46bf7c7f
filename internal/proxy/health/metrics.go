package health

import (
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

type metrics struct {
	checks  *prometheus.CounterVec
	probes  prometheus.Gauge
	waiting *prometheus.GaugeVec
	delayed *prometheus.CounterVec
	demand  *prometheus.GaugeVec
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		checks: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_health_checks_total",
			Help: "Health checks performed, by kind and result (ok, failed, inconclusive). A check is inconclusive if the proxy stalled or lacked resources.",
		}, []string{"kind", "result"}),
		probes: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_proxy_probes",
			Help: "Distinct health probes (address, port and kind) currently configured.",
		}),
		waiting: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_health_checks_queued",
			Help: "Health checks that are due but queued because of the concurrency limit.",
		}, []string{"tenant"}),
		demand: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_health_check_demand_ratio",
			Help: "Configured health checks per second divided by the tenant's limit. Above 1, checks run less often than configured.",
		}, []string{"tenant"}),
		delayed: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_health_checks_delayed_total",
			Help: "Health checks that the concurrency limit delayed by more than their interval.",
		}, []string{"tenant"}),
	}
	if r != nil {
		r.MustRegister(m.checks, m.probes, m.waiting, m.delayed, m.demand)
	}
	return m
}

func (m *metrics) count(kind lb.CheckKind, err error) {
	result := "ok"
	if err != nil {
		result = "failed"
	}
	m.checks.WithLabelValues(string(kind), result).Inc()
}
