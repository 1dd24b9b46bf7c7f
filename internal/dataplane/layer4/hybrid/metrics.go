package hybrid

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
)

// Metrics exports the metrics of both data planes. They cannot share a registry, because some of their
// metrics have the same name. Metrics adds those up.
type Metrics struct {
	Kernel, UserSpace *prometheus.Registry
}

// NewMetrics returns a registry for each data plane, and exports them through r, which may be nil.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{Kernel: prometheus.NewRegistry(), UserSpace: prometheus.NewRegistry()}
	if r != nil {
		r.MustRegister(m)
	}
	return m
}

// Describe implements prometheus.Collector. It describes nothing, because the registries do the checks.
func (*Metrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. It exports the metrics of the nftables and builtin data planes as
// those of one. Both have some series with the same name and labels, which Prometheus would reject as
// duplicates, so it adds those up.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	byName := map[string]*dto.MetricFamily{}
	for _, registry := range []*prometheus.Registry{m.UserSpace, m.Kernel} {
		families, err := registry.Gather()
		if err != nil {
			out <- prometheus.NewInvalidMetric(prometheus.NewInvalidDesc(err), err)
		}
		for _, family := range families {
			if sum := byName[family.GetName()]; sum != nil {
				addFamily(sum, family)
			} else {
				byName[family.GetName()] = family
			}
		}
	}

	for name, family := range byName {
		desc := prometheus.NewDesc(name, family.GetHelp(), nil, nil)
		for _, series := range family.Metric {
			out <- gathered{desc: desc, series: series}
		}
	}
}

// addFamily merges a metric that both data planes export under the same name, because Prometheus rejects
// duplicate series. It adds the counters or gauges of other to those of sum with the same labels, and appends
// the rest.
func addFamily(sum, other *dto.MetricFamily) {
	byLabels := map[string]*dto.Metric{}
	for _, series := range sum.Metric {
		byLabels[labelsOf(series)] = series
	}

	for _, series := range other.Metric {
		switch same := byLabels[labelsOf(series)]; {
		case same == nil:
			sum.Metric = append(sum.Metric, series)
		case same.Counter != nil:
			*same.Counter.Value += series.Counter.GetValue()
		case same.Gauge != nil:
			*same.Gauge.Value += series.Gauge.GetValue()
		}
	}
}

func labelsOf(series *dto.Metric) (key string) {
	for _, label := range series.Label {
		key += label.GetValue() + "\x00"
	}
	return key
}

// gathered implements prometheus.Metric for a series from another registry.
type gathered struct {
	desc   *prometheus.Desc
	series *dto.Metric
}

func (g gathered) Desc() *prometheus.Desc { return g.desc }

func (g gathered) Write(out *dto.Metric) error {
	out.Label = g.series.Label
	out.Counter = g.series.Counter
	out.Gauge = g.series.Gauge
	out.Histogram = g.series.Histogram
	out.Summary = g.series.Summary
	out.Untyped = g.series.Untyped
	return nil
}
