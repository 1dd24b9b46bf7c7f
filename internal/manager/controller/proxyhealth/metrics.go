package proxyhealth

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"github.com/prometheus/client_golang/prometheus"
)

const reasonFenced = "Fenced"

// NewCollector returns a collector with one series for each proxy that has a fault.
func NewCollector(tracker *proxytracker.Tracker) prometheus.Collector {
	const help = "1 for each proxy that is fenced, unreachable or not ready, or whose host fails connections."
	return collector{tracker, prometheus.NewDesc("fairlead_proxy_fault", help, []string{"pool", "proxy", "reason"}, nil)}
}

type collector struct {
	tracker *proxytracker.Tracker
	desc    *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for _, p := range c.tracker.All() {
		if reason := faultOf(p, c.tracker.Pool(p.Pool)); reason != "" {
			out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, 1, p.Pool, p.Name, reason)
		}
	}
}

// faultOf returns the reason label for the metric that exports a proxy's fault, or "" if it has none. The
// manager exports it because an unreachable proxy cannot. Announcement problems are omitted, because proxies
// export those themselves.
func faultOf(p *proxystate.Proxy, pool []*proxystate.Proxy) string {
	switch {
	case p.Fenced:
		return reasonFenced
	case p.OutOfService:
		return ""
	case !p.Live:
		return v1alpha1.ReasonLeaseExpired
	case p.NotReady != "":
		return p.NotReady
	}

	for _, f := range p.OwnFailures(pool) {
		if f.Reason != clusterv1.ReasonNotAnnounced {
			return f.Reason
		}
	}
	return ""
}
