package addresspool

import (
	"github.com/prometheus/client_golang/prometheus"
)

// collector counts the pools' addresses when asked.
type collector struct{ pools *Reconciler }

// NewCollector returns the metrics of the pools that r knows.
func NewCollector(r *Reconciler) prometheus.Collector { return collector{r} }

// Describe sends nothing: what there is depends on the pools.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect counts.
func (c collector) Collect(out chan<- prometheus.Metric) {
	addresses := prometheus.NewDesc("fairlead_pool_addresses", "Addresses of a pool by state.", []string{"pool", "state"}, nil)
	waiting := prometheus.NewDesc("fairlead_waiting_loadbalancers", "LoadBalancers that wait for an address, by reason.", []string{"reason"}, nil)
	for _, name := range c.pools.Names() {
		n := c.pools.Keeper.CountsOf(name)
		for state, count := range map[string]int64{"free": n.Free, "granted": n.Granted, "releasing": n.Releasing} {
			out <- prometheus.MustNewConstMetric(addresses, prometheus.GaugeValue, float64(count), name, state)
		}
	}
	for reason, count := range c.pools.Keeper.WaitingByReason() {
		out <- prometheus.MustNewConstMetric(waiting, prometheus.GaugeValue, float64(count), reason)
	}
}
