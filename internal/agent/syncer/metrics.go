package syncer

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the metrics of one agent.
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
			Name: "fairlead_agent_publish_duration_seconds", Help: "Time from observing a Service without an address to publishing its address.",
			Buckets: []float64{.02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300},
		}),
		Propagation: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "fairlead_agent_propagation_duration_seconds", Help: "Time from observing a new or changed Service to observing that the proxies have applied it.",
			ConstLabels: prometheus.Labels{"tenant": tenant},
			Buckets:     []float64{.02, .05, .1, .2, .5, 1, 2, 5, 10, 30, 60, 300},
		}, []string{"event"}),
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_agent_writes_total", Help: "Number of API writes by the agent, by cluster, resource and result.",
		}, []string{"cluster", "resource", "result"}),
		EventsDropped: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_agent_events_dropped_total", Help: "Number of Kubernetes events that the agent dropped because its queue was full or the write failed.",
		}),
		Targets: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_agent_targets", Help: "Number of Nodes that are load balancer targets.",
		}),
		LeaseRenewed: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "fairlead_agent_lease_renewed_timestamp_seconds", Help: "Unix time when the agent last renewed its Lease in the hub.",
			ConstLabels: prometheus.Labels{"tenant": tenant},
		}),
	}
	m.Registry.MustRegister(m.Publish, m.Propagation, m.writes, m.EventsDropped, m.Targets, m.LeaseRenewed)
	return m
}

// RecordWrite counts a write to an API server.
func (m *Metrics) RecordWrite(cluster Cluster, resource string, err error) {
	if errors.Is(err, ErrContested) {
		return // No request was sent.
	}
	result := "ok"
	if err != nil {
		result = "error"
	}
	m.writes.WithLabelValues(string(cluster), resource, result).Inc()
}
