package loadbalancer

import (
	"cmp"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/ipam"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the LoadBalancer metrics. A nil Metrics records nothing.
type Metrics struct {
	mu     sync.Mutex
	states map[ipam.Ref]string

	loadBalancers *prometheus.GaugeVec
	readySeconds  prometheus.Histogram
}

// NewMetrics creates and registers the metrics.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	m := &Metrics{
		states: map[ipam.Ref]string{},
		loadBalancers: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_loadbalancers", Help: "Number of LoadBalancers, by the reason of their Ready condition.",
		}, []string{"reason"}),
		readySeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "fairlead_loadbalancer_programming_duration_seconds", Help: "Time in seconds from a LoadBalancer's creation until it is Programmed, accurate to one second.",
			Buckets: prometheus.ExponentialBuckets(0.05, 2, 14),
		}),
	}
	reg.MustRegister(m.loadBalancers, m.readySeconds)
	return m
}

// state counts a LoadBalancer under the current reason of its Ready condition instead of the previous one.
func (m *Metrics) state(r ipam.Ref, reason string) {
	if m == nil {
		return
	}
	reason = cmp.Or(reason, "Unknown")
	m.mu.Lock()
	defer m.mu.Unlock()
	old, known := m.states[r]
	if known && old == reason {
		return
	}
	if known {
		m.loadBalancers.WithLabelValues(old).Dec()
	}
	m.states[r] = reason
	m.loadBalancers.WithLabelValues(reason).Inc()
}

// forget stops counting a deleted LoadBalancer in the gauge of LoadBalancers by state. m can be nil.
func (m *Metrics) forget(r ipam.Ref) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if old, known := m.states[r]; known {
		m.loadBalancers.WithLabelValues(old).Dec()
		delete(m.states, r)
	}
}

func (m *Metrics) programmed(d time.Duration) {
	if m != nil {
		m.readySeconds.Observe(d.Seconds())
	}
}
