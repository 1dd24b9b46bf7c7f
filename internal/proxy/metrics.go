package proxy

import (
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"github.com/prometheus/client_golang/prometheus"
)

// Metrics holds the proxy's metrics for applying configuration and reporting status.
type Metrics struct {
	events    *prometheus.CounterVec
	applies   *prometheus.CounterVec
	applyTime prometheus.Histogram
	buildTime prometheus.Histogram
	lagTime   prometheus.Histogram
	size      *prometheus.GaugeVec
	retained  *prometheus.GaugeVec
	reporter  *report.Metrics

	disconnections *prometheus.CounterVec
}

// NewMetrics creates the metrics and registers them with r.
func NewMetrics(r prometheus.Registerer) *Metrics {
	short := prometheus.ExponentialBuckets(0.00005, 2, 18) // 50 µs to 6.5 s
	histogram := func(name, help string) prometheus.Histogram {
		return prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: short})
	}
	m := &Metrics{
		events: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_events_total",
			Help: "Number of watch events from the hub, by resource and kind: set, unchanged (no effect on the configuration), delete, list, bookmark.",
		}, []string{"resource", "kind"}),
		applies: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_applies_total",
			Help: "Number of configuration updates sent to the data plane, by result: none, hot, reload, error.",
		}, []string{"result"}),
		applyTime: histogram("fairlead_proxy_apply_duration_seconds", "Time taken by the data plane to apply a configuration."),
		buildTime: histogram("fairlead_proxy_translate_duration_seconds", "Time taken to translate changed objects into a configuration."),
		lagTime:   histogram("fairlead_proxy_sync_duration_seconds", "Time from receiving a watch event until the data plane has applied it."),
		size: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_config_objects",
			Help: "Number of objects in the applied configuration, by kind: tenants, listeners, frontends, pools, groups, targets, probes.",
		}, []string{"kind"}),
		retained: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "fairlead_proxy_retained_objects",
			Help: "Number of LoadBalancers and TargetGroups that the proxy still uses although they are missing from the hub.",
		}, []string{"tenant"}),
		disconnections: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "fairlead_proxy_target_disconnections_total",
			Help: "Number of times that the proxy reset the connections of a port to a failed API server, by cause: unreachable, unhealthy.",
		}, []string{"cause"}),
		reporter: report.NewMetrics(r, short),
	}
	r.MustRegister(m.events, m.applies, m.applyTime, m.buildTime, m.lagTime, m.size, m.retained, m.disconnections)
	return m
}

func (m *Metrics) event(r watch.Resource, kind string) {
	m.events.WithLabelValues(r.String(), kind).Inc()
}
func (m *Metrics) built(d time.Duration) { m.buildTime.Observe(d.Seconds()) }
func (m *Metrics) lag(d time.Duration)   { m.lagTime.Observe(d.Seconds()) }
func (m *Metrics) probes(n int)          { m.size.WithLabelValues("probes").Set(float64(n)) }

func (m *Metrics) applied(o dataplane.Outcome, err error, d time.Duration) {
	result := map[dataplane.Result]string{dataplane.None: "none", dataplane.Hot: "hot", dataplane.Reload: "reload"}[o.Result]
	if err != nil {
		result = "error"
	}
	m.applies.WithLabelValues(result).Inc()
	m.applyTime.Observe(d.Seconds())
}

func (m *Metrics) recordRetained(counts map[string]int) {
	m.retained.Reset()
	for tenant, n := range counts {
		m.retained.WithLabelValues(tenant).Set(float64(n))
	}
}

// recordConfig sets the gauge fairlead_proxy_config_objects to the sizes of the applied configuration.
func (m *Metrics) recordConfig(p *lb.Config) {
	var frontends, pools, groups, targets int
	for _, t := range p.Tenants {
		frontends += len(t.Frontends)
		pools += len(t.Pools)
		groups += len(t.Groups)
		for _, g := range t.Groups {
			targets += len(g.Targets)
		}
	}
	for kind, n := range map[string]int{
		"tenants": len(p.Tenants), "listeners": len(p.Listeners), "frontends": frontends, "pools": pools, "groups": groups, "targets": targets,
	} {
		m.size.WithLabelValues(kind).Set(float64(n))
	}
}
