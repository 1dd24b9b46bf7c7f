package addresspool

import (
	"github.com/prometheus/client_golang/prometheus"
)

// collector computes the pool metrics at scrape time.
type collector struct{ pools *Reconciler }

// NewCollector returns a collector of AddressPool metrics.
func NewCollector(r *Reconciler) prometheus.Collector { return collector{r} }

// Describe sends no descriptors, which makes this an unchecked collector.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	addresses := prometheus.NewDesc("fairlead_pool_addresses", "Number of addresses in an AddressPool, by state.", []string{"pool", "state"}, nil)
	waiting := prometheus.NewDesc("fairlead_pending_loadbalancers", "Number of LoadBalancers waiting for an address, by reason.", []string{"reason"}, nil)
	for _, name := range c.pools.Names() {
		n := c.pools.Allocator.CountsOf(name)
		for state, count := range map[string]int64{"free": n.Free, "allocated": n.Allocated, "releasing": n.Releasing} {
			out <- prometheus.MustNewConstMetric(addresses, prometheus.GaugeValue, float64(count), name, state)
		}
	}
	for reason, count := range c.pools.Allocator.WaitingByReason() {
		out <- prometheus.MustNewConstMetric(waiting, prometheus.GaugeValue, float64(count), reason)
	}
}
