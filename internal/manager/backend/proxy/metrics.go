package proxy

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics measures address allocation. A nil Metrics records nothing.
type Metrics struct {
	failures *prometheus.CounterVec
	duration prometheus.Histogram
}

// NewMetrics registers the metrics.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_address_allocation_failures_total", Help: "Number of failed address allocation attempts, by reason.",
		}, []string{"reason"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "fairlead_address_allocation_duration_seconds", Help: "Time in seconds to allocate and store the addresses of a LoadBalancer.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
	}
	reg.MustRegister(m.failures, m.duration)
	return m
}

func (m *Metrics) failed(reason string) {
	if m != nil {
		m.failures.WithLabelValues(reason).Inc()
	}
}

func (m *Metrics) allocated(d time.Duration) {
	if m != nil {
		m.duration.Observe(d.Seconds())
	}
}
