package resolve

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	lookups *prometheus.CounterVec
	names   prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) *metrics {
	m := &metrics{
		lookups: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_dns_lookups_total",
			Help: "DNS lookups of target names, by result (ok, failed).",
		}, []string{"result"}),
		names: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_proxy_dns_names",
			Help: "Target DNS names that the proxy resolves periodically.",
		}),
	}
	if r != nil {
		r.MustRegister(m.lookups, m.names)
	}
	return m
}

func (m *metrics) count(err error) {
	result := "ok"
	if err != nil {
		result = "failed"
	}
	m.lookups.WithLabelValues(result).Inc()
}
