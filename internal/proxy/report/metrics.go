package report

import (
	"strconv"
	"time"

	"fairlead.dev/fairlead/internal/proxy/watch"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the metrics for the proxy's writes to the hub and to its checkpoint file.
type Metrics struct {
	versions           *prometheus.GaugeVec
	writes             *prometheus.CounterVec
	checkpointTime     prometheus.Histogram
	checkpointFailures prometheus.Counter
}

// NewMetrics registers the metrics with r. Durations use the given histogram buckets.
func NewMetrics(r prometheus.Registerer, buckets []float64) *Metrics {
	m := &Metrics{
		versions: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_applied_resource_version",
			Help: "Latest applied resource version in the Proxy status, by resource.",
		}, []string{"resource"}),
		writes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_writes_total",
			Help: "Writes to the hub by object (status, report, lease) and result (written, deleted, conflict, failed).",
		}, []string{"object", "result"}),
		checkpointTime: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "fairlead_proxy_checkpoint_write_duration_seconds",
			Help:    "Time taken to write the checkpoint.",
			Buckets: buckets,
		}),
		checkpointFailures: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "fairlead_proxy_checkpoint_write_failures_total",
			Help: "Number of failed checkpoint writes. The proxy acknowledges no changes until a write succeeds.",
		}),
	}
	r.MustRegister(m.versions, m.writes, m.checkpointTime, m.checkpointFailures)
	return m
}

func (m *Metrics) write(result, object string) { m.writes.WithLabelValues(object, result).Inc() }

func (m *Metrics) recordCheckpoint(err error, d time.Duration) {
	if err != nil {
		m.checkpointFailures.Inc()
		return
	}
	m.checkpointTime.Observe(d.Seconds())
}

func (m *Metrics) recordVersions(v watch.Versions) {
	for r := range watch.NumResources {
		if n, err := strconv.ParseUint(v[r], 10, 64); err == nil {
			m.versions.WithLabelValues(r.String()).Set(float64(n))
		}
	}
}
