package hybrid

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestMetricsWithTheSameNameAreAdded(t *testing.T) {
	exported := prometheus.NewRegistry()
	m := NewMetrics(exported)
	for name, registry := range map[string]*prometheus.Registry{"kernel": m.Kernel, "user": m.UserSpace} {
		accepted := prometheus.NewCounterVec(prometheus.CounterOpts{Name: "accepted_total", Help: name}, []string{"loadbalancer"})
		listeners := prometheus.NewGauge(prometheus.GaugeOpts{Name: "listeners", Help: name})
		registry.MustRegister(accepted, listeners)
		accepted.WithLabelValues("both").Add(2)
		accepted.WithLabelValues(name).Inc()
		listeners.Set(3)
	}

	const want = `# HELP accepted_total user
# TYPE accepted_total counter
accepted_total{loadbalancer="both"} 4
accepted_total{loadbalancer="kernel"} 1
accepted_total{loadbalancer="user"} 1
# HELP listeners user
# TYPE listeners gauge
listeners 6
`
	if err := testutil.GatherAndCompare(exported, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}
