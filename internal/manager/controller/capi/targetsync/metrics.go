package targetsync

import (
	"context"
	"time"

	"fairlead.dev/fairlead/internal/model/targetstate"
	"github.com/prometheus/client_golang/prometheus"
)

// NewCollector returns a collector that counts cached Machines and Nodes by target state on each
// scrape. Counts are zero if the kind is not watched, as on a manager that is not the leader.
func NewCollector(r *Reconciler) prometheus.Collector {
	return collector{
		r:        r,
		machines: prometheus.NewDesc("fairlead_machines", "Number of Machine targets by state. A Machine counts once per LoadBalancer.", []string{"state"}, nil),
		nodes:    prometheus.NewDesc("fairlead_nodes", "Number of hub Node targets by state. A Node counts once per LoadBalancer.", []string{"state"}, nil),
		blocked:  prometheus.NewDesc("fairlead_machine_deletions_blocked", "Number of Machines whose deletion is blocked by a LoadBalancer's hook.", nil, nil),
		oldest:   prometheus.NewDesc("fairlead_machine_deletion_longest_blocked_seconds", "Age of the oldest Machine deletion that is blocked by a LoadBalancer's hook, or 0 if there is none.", nil, nil),
	}
}

type collector struct {
	r                                *Reconciler
	machines, nodes, blocked, oldest *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.machines, c.nodes, c.blocked, c.oldest} {
		out <- d
	}
}

// Collect exports the number of Machine and Node targets in each state. It also exports how many Machine
// deletions a LoadBalancer's hook blocks, and the age of the oldest, which reveal a drain that is stuck.
func (c collector) Collect(out chan<- prometheus.Metric) {
	for kind, desc := range map[targetstate.Kind]*prometheus.Desc{targetstate.Machines: c.machines, targetstate.Nodes: c.nodes} {
		var objects []object
		var err error
		if !c.r.watched(kind).Empty() {
			objects, err = c.r.list(context.Background(), c.r.Cache, kind, "")
		}
		if err != nil {
			out <- prometheus.NewInvalidMetric(desc, err)
			continue
		}
		states, blocked, oldest := countTargets(kind, objects, c.r.Now())
		for _, s := range targetstate.States() {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(states[s]), string(s))
		}
		if kind == targetstate.Machines { // Nodes have no deletion hooks.
			out <- prometheus.MustNewConstMetric(c.blocked, prometheus.GaugeValue, float64(blocked))
			out <- prometheus.MustNewConstMetric(c.oldest, prometheus.GaugeValue, oldest.Seconds())
		}
	}
}

// countTargets counts targets by state. It also returns the number of Machine deletions that a
// LoadBalancer's deletion hook blocks, and the age of the oldest such deletion.
func countTargets(kind targetstate.Kind, objects []object, now time.Time) (states map[targetstate.State]int, blocked int, oldest time.Duration) {
	states = map[targetstate.State]int{}
	for i := range objects {
		a := objects[i].Annotations
		for _, key := range kind.LoadBalancersIn(a) {
			states[kind.StateIn(a, key)]++
		}
		if since := objects[i].GetDeletionTimestamp(); since != nil && targetstate.HasAnyHook(a) {
			blocked++
			oldest = max(oldest, now.Sub(since.Time))
		}
	}
	return states, blocked, oldest
}
