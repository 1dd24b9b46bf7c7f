package dataplane

import (
	"maps"
	"sync"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/fairuse"
	"github.com/prometheus/client_golang/prometheus"
)

// TenantShare returns how much of a host resource one tenant may use: 80% of what others leave free.
// A lone tenant can therefore use most of the host, and some always remains for the next one.
func TenantShare(capacity, usedByOthers int) int { return fairuse.Share(capacity, usedByOthers) }

// ConnectionLimit returns a tenant's limit, given how many connections fit in its share of the host.
func ConnectionLimit(l lb.Limits, share int) int {
	if l.Connections > 0 {
		return min(l.Connections, share)
	}
	return share
}

// Usage counts a tenant's connections, including UDP flows.
type Usage struct {
	Open, Limit int
	// Rejected is the total number of connections that were refused because of Limit.
	Rejected uint64
	// Selective is the part of Rejected that affected only the load balancers that a ShortageReporter names.
	Selective uint64
}

// Limiter is implemented by data planes that limit the connections of each tenant.
type Limiter interface {
	// Usage returns the usage of each tenant. It is safe for concurrent use. The caller must not
	// modify the result.
	Usage() map[lb.TenantID]Usage
}

// Limiters is a Limiter that adds up the usage of several data planes, and reports the lowest limit.
type Limiters []Limiter

// LimitersOf returns those of the data planes that implement Limiter.
func LimitersOf(dataplanes ...any) (limiters Limiters) {
	for _, d := range dataplanes {
		if l, ok := d.(Limiter); ok {
			limiters = append(limiters, l)
		}
	}
	return limiters
}

// Usage implements Limiter.
func (limiters Limiters) Usage() map[lb.TenantID]Usage {
	sums := map[lb.TenantID]Usage{}
	for _, l := range limiters {
		for id, u := range l.Usage() {
			if sum, ok := sums[id]; ok {
				u.Open += sum.Open
				u.Limit = min(u.Limit, sum.Limit)
				u.Rejected += sum.Rejected
				u.Selective += sum.Selective
			}
			sums[id] = u
		}
	}
	return sums
}

// ShortageReporter is implemented by data planes that make the heaviest load balancer pay at a limit.
type ShortageReporter interface {
	// Shortages returns the LoadBalancers or Routes that have recently lost connections for that reason. It is safe
	// for concurrent use.
	Shortages() map[lb.ObjectRef]bool
}

// ShortageHold is how long a limit is reported after its last refused or closed connection.
const ShortageHold = time.Minute

// Shortages holds the state of a ShortageReporter. The zero value is ready, and safe for concurrent use.
type Shortages struct {
	mu   sync.Mutex
	last map[lb.ObjectRef]time.Time
}

// Record notes that a load balancer has lost a connection.
func (s *Shortages) Record(loadBalancer lb.ObjectRef) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last == nil {
		s.last = map[lb.ObjectRef]time.Time{}
	}
	s.last[loadBalancer] = time.Now()
}

// Recent returns the load balancers that were recorded within ShortageHold.
func (s *Shortages) Recent() map[lb.ObjectRef]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.last, func(_ lb.ObjectRef, at time.Time) bool { return time.Since(at) >= ShortageHold })

	recent := make(map[lb.ObjectRef]bool, len(s.last))
	for loadBalancer := range s.last {
		recent[loadBalancer] = true
	}
	return recent
}

type usageCollector struct {
	limiter               Limiter
	open, limit, rejected *prometheus.Desc
}

// NewUsageCollector returns a collector that exports the usage that l reports.
func NewUsageCollector(l Limiter) prometheus.Collector {
	describe := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("fairlead_proxy_tenant_"+name, help, []string{"tenant"}, nil)
	}
	return &usageCollector{
		limiter:  l,
		open:     describe("connections", "Open connections and UDP flows that count toward the tenant's limit."),
		limit:    describe("connections_limit", "The tenant's connection limit: the lower of its quota and its current share of the host."),
		rejected: describe("connections_rejected_total", "Connections and UDP flows refused because the tenant was at its limit."),
	}
}

func (c *usageCollector) Describe(out chan<- *prometheus.Desc) {
	out <- c.open
	out <- c.limit
	out <- c.rejected
}

func (c *usageCollector) Collect(out chan<- prometheus.Metric) {
	for id, u := range c.limiter.Usage() {
		out <- prometheus.MustNewConstMetric(c.open, prometheus.GaugeValue, float64(u.Open), string(id))
		out <- prometheus.MustNewConstMetric(c.limit, prometheus.GaugeValue, float64(u.Limit), string(id))
		out <- prometheus.MustNewConstMetric(c.rejected, prometheus.CounterValue, float64(u.Rejected), string(id))
	}
}
