package tenant

import (
	"github.com/prometheus/client_golang/prometheus"
)

// NewCollector returns a collector for the version and the last Lease renewal of each Tenant's agent. Only the
// leader exports them, and only for agents that have connected.
func NewCollector(r *Reconciler) prometheus.Collector {
	return collector{
		r: r,
		heartbeat: prometheus.NewDesc("fairlead_tenant_agent_heartbeat_timestamp_seconds",
			"Unix time at which the manager last saw the Tenant's agent renew its Lease. "+
				"It resets to the current time when the leader changes.", []string{"tenant"}, nil),
		info: prometheus.NewDesc("fairlead_tenant_agent_info",
			"Always 1. The label version is the Fairlead version that the Tenant's agent reports.", []string{"tenant", "version"}, nil),
	}
}

type collector struct {
	r               *Reconciler
	heartbeat, info *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	out <- c.heartbeat
	out <- c.info
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.r.mu.Lock()
	defer c.r.mu.Unlock()
	for name, s := range c.r.agents {
		out <- prometheus.MustNewConstMetric(c.heartbeat, prometheus.GaugeValue, float64(s.agent.seen.UnixMilli())/1000, name)
		if s.version != "" {
			out <- prometheus.MustNewConstMetric(c.info, prometheus.GaugeValue, 1, name, s.version)
		}
	}
}
