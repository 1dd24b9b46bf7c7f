package syncer

import (
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics of one agent.
type Metrics struct {
	Registry      *prometheus.Registry
	Publish       prometheus.Histogram
	Propagation   *prometheus.HistogramVec
	writes        *prometheus.CounterVec
	EventsDropped prometheus.Counter
	Targets       prometheus.Gauge
	LeaseRenewed  prometheus.Gauge
}

// NewMetrics returns the metrics in a new registry.
func NewMetrics(tenant string) *Metrics {
	m := &Metrics{
		Registry: prometheus.NewRegistry(),
		Publish: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "fairlead_agent_publish_seconds", Help: "From a Service first seen without an address to its address written to its status.",
			Buckets: []float64{.02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300},
		}),
		Propagation: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "fairlead_agent_propagation_seconds", Help: "From a Service created or changed, as this agent saw it, until it saw that the proxies serve it so.",
			ConstLabels: prometheus.Labels{"tenant": tenant},
			Buckets:     []float64{.02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300},
		}, []string{"event"}),
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_agent_writes_total", Help: "Writes to the tenant's and the hub's API server, by what was written.",
		}, []string{"cluster", "what", "result"}),
		EventsDropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_agent_events_dropped_total", Help: "Events that were not written; the condition of the Service says the same.",
		}),
		Targets: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_agent_targets", Help: "Nodes that are targets.",
		}),
		LeaseRenewed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_agent_lease_renewed_timestamp_seconds", Help: "When the agent last renewed its Lease in the hub.",
			ConstLabels: prometheus.Labels{"tenant": tenant},
		}),
	}
	m.Registry.MustRegister(m.Publish, m.Propagation, m.writes, m.EventsDropped, m.Targets, m.LeaseRenewed)
	return m
}

// RecordWrite counts a write to an API server.
func (m *Metrics) RecordWrite(cluster Cluster, what string, err error) {
	result := "ok"
	if err != nil {
		result = "error"
	}
	m.writes.WithLabelValues(string(cluster), what, result).Inc()
}
