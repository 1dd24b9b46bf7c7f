package envoy

import (
	"maps"
	"strconv"
	"sync"

	"fairlead.dev/fairlead/internal/telemetry"
	"github.com/prometheus/client_golang/prometheus"
)

// requestTotals is a prometheus.Collector for the sums of each tenant's Route counters. It adds up differences,
// because a plain sum would fall when Envoy evicts a counter, or when one of two Envoys exits.
type requestTotals struct {
	desc *prometheus.Desc
	// refresh asks for a call of update, without waiting for it.
	refresh func()

	mu       sync.Mutex
	previous []telemetry.Sample
	totals   map[string]telemetry.Counters
}

func newRequestTotals(refresh func()) *requestTotals {
	return &requestTotals{
		desc: prometheus.NewDesc("fairlead_proxy_http_requests_total",
			"HTTP requests for a tenant's routes, by class of status code.", []string{"tenant", "code"}, nil),
		refresh: refresh,
		totals:  map[string]telemetry.Counters{},
	}
}

func (r *requestTotals) Describe(out chan<- *prometheus.Desc) { out <- r.desc }

// Collect implements prometheus.Collector. It exports each tenant's requests by status class, as of the last read of
// Envoy's statistics, and starts another read if one is due.
func (r *requestTotals) Collect(out chan<- prometheus.Metric) {
	r.refresh()

	r.mu.Lock()
	defer r.mu.Unlock()
	for tenant, total := range r.totals {
		for i, requests := range total.Requests {
			if requests > 0 {
				out <- prometheus.MustNewConstMetric(r.desc, prometheus.CounterValue, float64(requests), tenant, strconv.Itoa(i+1)+"xx")
			}
		}
	}
}

// update adds the requests since the previous read of Envoy's statistics to each tenant's totals. Envoy evicts idle
// statistics, so their plain sum could fall. It forgets the tenants that have no samples.
func (r *requestTotals) update(samples []telemetry.Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()

	earlier := make(map[telemetry.Series]*telemetry.Counters, len(r.previous))
	for i, sample := range r.previous {
		earlier[sample.Series] = &r.previous[i].Counters
	}

	present := map[string]bool{}
	for _, sample := range samples {
		added := sample.Counters
		if before := earlier[sample.Series]; before != nil {
			added = added.Since(*before)
		}
		tenant := sample.Object.Namespace
		r.totals[tenant] = r.totals[tenant].Add(added)
		present[tenant] = true
	}
	maps.DeleteFunc(r.totals, func(tenant string, _ telemetry.Counters) bool { return !present[tenant] })
	r.previous = samples
}
