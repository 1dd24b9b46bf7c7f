package dataplane

import (
	"fairlead.dev/fairlead/internal/model/lb"
	"github.com/prometheus/client_golang/prometheus"
)

// BufferUsage describes the memory that holds a tenant's data on its way between clients and backends.
type BufferUsage struct {
	// Bytes is the kernel memory of the sockets, plus an estimate for the data plane's own buffers.
	Bytes int64
	// Resets is the total number of connections that were reset because the tenant was above its share.
	Resets uint64
}

// BufferLimiter is implemented by data planes that limit the buffers of each tenant.
type BufferLimiter interface {
	// BufferUsage returns the usage of each tenant. The entry with the empty ID covers the clients of shared
	// listeners whose tenant is not known. It is safe for concurrent use. The caller must not modify the result.
	BufferUsage() map[lb.TenantID]BufferUsage
}

type bufferCollector struct {
	limiter       BufferLimiter
	bytes, resets *prometheus.Desc
}

// NewBufferCollector returns a collector that exports the usage that l reports.
func NewBufferCollector(l BufferLimiter) prometheus.Collector {
	labels := []string{"tenant"}
	return &bufferCollector{
		limiter: l,
		bytes: prometheus.NewDesc("fairlead_proxy_tenant_buffer_bytes",
			"Memory in Envoy and its sockets that holds the tenant's data for slow clients and backends.", labels, nil),
		resets: prometheus.NewDesc("fairlead_proxy_tenant_buffer_resets_total",
			"HTTP connections reset because the tenant was above its share of Envoy's memory.", labels, nil),
	}
}

func (c *bufferCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.bytes
	out <- c.resets
}

func (c *bufferCollector) Collect(out chan<- prometheus.Metric) {
	for id, u := range c.limiter.BufferUsage() {
		out <- prometheus.MustNewConstMetric(c.bytes, prometheus.GaugeValue, float64(u.Bytes), string(id))
		out <- prometheus.MustNewConstMetric(c.resets, prometheus.CounterValue, float64(u.Resets), string(id))
	}
}
