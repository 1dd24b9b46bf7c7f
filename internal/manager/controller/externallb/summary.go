package externallb

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"github.com/prometheus/client_golang/prometheus"
)

// These are the values of the metric's label state.
const (
	stateReady     = "ready"
	statePending   = "pending"
	stateDegraded  = "degraded"
	stateReleasing = "releasing"
	stateOrphaned  = "orphaned"
)

// summary describes an external load balancer to the hub administrator.
type summary struct {
	pool, state string
	problem     diagnostic.Problem
}

// summaryOf returns the state of one load balancer for the metric and for its AddressPool's Degraded
// condition. A port that only waits for the cloud does not make the load balancer degraded.
func summaryOf(d *demand, e *evidence, ports map[ipam.Port]v1alpha1.ExternalPort, blocked diagnostic.Problem) summary {
	s := summary{pool: d.pool.Name, state: stateDegraded, problem: blocked}
	if blocked.Reason != "" {
		return s
	}
	for _, port := range ipam.SortPorts(slices.Collect(maps.Keys(d.wanted))) {
		if state := ports[port]; state.Reason != "" && state.Reason != clusterv1.ReasonWaitingForService {
			s.problem = diagnostic.Problem{Reason: state.Reason, Message: port.String() + ": " + state.Message}
			return s
		}
	}

	switch {
	case e.failureAfter(0) != "":
		s.problem = diagnostic.Problem{Reason: clusterv1.ReasonWaitingForService, Message: e.failureAfter(0)}
	case len(publicAddresses(e.service)) == 0, e.service.DeletionTimestamp != nil:
		s.state = statePending
	default:
		s.state = stateReady
	}
	return s
}

func (r *Reconciler) summarize(address netip.Addr, s summary) {
	r.mu.Lock()
	changed := r.summaries[address] != s
	r.summaries[address] = s
	r.mu.Unlock()
	if changed {
		r.PoolChanged(s.pool)
	}
}

// ProblemOf returns the problem of a pool's first degraded load balancer, or a zero Problem.
func (r *Reconciler) ProblemOf(pool string) diagnostic.Problem {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, address := range slices.SortedFunc(maps.Keys(r.summaries), netip.Addr.Compare) {
		if s := r.summaries[address]; s.pool == pool && s.state == stateDegraded {
			return *diagnostic.Problemf(s.problem.Reason, "Service %s/%s: %s", v1alpha1.SystemNamespace, ServiceName(address), s.problem.Message)
		}
	}
	return diagnostic.Problem{}
}

// Describe sends no descriptors, which makes this an unchecked collector.
func (r *Reconciler) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (r *Reconciler) Collect(out chan<- prometheus.Metric) {
	counts := map[summary]float64{}
	r.mu.Lock()
	for _, s := range r.summaries {
		counts[summary{pool: s.pool, state: s.state}]++
	}
	r.mu.Unlock()

	desc := prometheus.NewDesc("fairlead_external_load_balancers", "Number of external load balancers of an AddressPool, by state.",
		[]string{"pool", "state"}, nil)
	for s, count := range counts {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, count, s.pool, s.state)
	}
}
