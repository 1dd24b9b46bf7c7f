package flowsync

import "github.com/prometheus/client_golang/prometheus"

// Metrics holds the metrics of an Exchange.
type Metrics struct {
	shared   prometheus.Gauge
	learned  *prometheus.GaugeVec
	failures *prometheus.CounterVec
}

// NewMetrics registers the metrics with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{
		shared: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_proxy_flows_shared",
			Help: "Displaced flows that this proxy offers to its peers.",
		}),
		learned: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_flows_learned",
			Help: "Displaced flows in the last list from a peer.",
		}, []string{"peer"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_flow_exchange_failures_total",
			Help: "Failures to exchange displaced flows, by operation (notify, fetch, serve, listen). A few occur whenever a proxy starts.",
		}, []string{"operation"}),
	}
	r.MustRegister(m.shared, m.learned, m.failures)
	return m
}
