package targetsync

import (
	"context"
	"time"

	rules "fairlead.dev/fairlead/internal/capi/lifecycle"
	"github.com/prometheus/client_golang/prometheus"
)

// NewCollector returns a collector that counts cached Machines and Nodes by target state on each
// scrape. Counts are zero if the kind is not watched, as on a manager that is not the leader.
func NewCollector(r *Reconciler) prometheus.Collector {
	return collector{
		r:       r,
		members: prometheus.NewDesc("fairlead_machines", "Number of Machine targets by state. A Machine counts once per LoadBalancer.", []string{"state"}, nil),
		nodes:   prometheus.NewDesc("fairlead_nodes", "Number of hub Node targets by state. A Node counts once per LoadBalancer.", []string{"state"}, nil),
		held:    prometheus.NewDesc("fairlead_machine_deletions_blocked", "Number of Machines whose deletion is blocked by a LoadBalancer's hook.", nil, nil),
		oldest:  prometheus.NewDesc("fairlead_machine_deletion_longest_blocked_seconds", "Age of the oldest Machine deletion that is blocked by a LoadBalancer's hook, or 0 if there is none.", nil, nil),
	}
}

type collector struct {
	r                            *Reconciler
	members, nodes, held, oldest *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.members, c.nodes, c.held, c.oldest} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for kind, of := range map[rules.Kind]*prometheus.Desc{rules.Machines: c.members, rules.Nodes: c.nodes} {
		var objects []object
		var err error
		if !c.r.watched(kind).Empty() {
			objects, err = c.r.list(context.Background(), c.r.Cache, kind, "")
		}
		if err != nil {
			out <- prometheus.NewInvalidMetric(of, err)
			continue
		}
		states, held, oldest := tally(kind, objects, c.r.Now())
		for _, s := range rules.States() {
			out <- prometheus.MustNewConstMetric(of, prometheus.GaugeValue, float64(states[s]), string(s))
		}
		if kind == rules.Machines { // Nodes have no deletion hooks.
			out <- prometheus.MustNewConstMetric(c.held, prometheus.GaugeValue, float64(held))
			out <- prometheus.MustNewConstMetric(c.oldest, prometheus.GaugeValue, oldest.Seconds())
		}
	}
}

// countTargets counts targets by state. It also returns the number of deletions that a hook blocks,
// and the age of the oldest.
func tally(kind rules.Kind, objects []object, now time.Time) (states map[rules.State]int, held int, oldest time.Duration) {
	states = map[rules.State]int{}
	for i := range objects {
		a := objects[i].Annotations
		for _, key := range kind.Named(a) {
			states[kind.StateIn(a, key)]++
		}
		if since := objects[i].GetDeletionTimestamp(); since != nil && rules.HookedByAny(a) {
			held++
			oldest = max(oldest, now.Sub(since.Time))
		}
	}
	return states, held, oldest
}
