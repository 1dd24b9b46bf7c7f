package service

import (
	"maps"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/types"
)

// propagation measures the time from observing a Service change to observing that the proxies
// applied it. Changes made while the agent was down are not measured. Overlapping changes to a
// Service yield one measurement, which starts at the first change. It is safe for concurrent use.
type propagation struct {
	observe func(event string, took time.Duration)

	mu      sync.Mutex
	changes map[types.NamespacedName]change
}

// change is a Service change that the proxies may not have applied yet.
type change struct {
	event string
	seen  time.Time
	// version is the resource version of the latest change.
	version string
	// written is true if the Service change caused a write to the hub. The latency metric includes
	// only such changes.
	written bool
}

// Values of the event label of the metric that measures how long Service changes take to apply.
const (
	eventCreated = "created"
	eventChanged = "changed"
)

func newPropagation(observe func(event string, took time.Duration)) *propagation {
	return &propagation{observe: observe, changes: map[types.NamespacedName]change{}}
}

// start starts timing how long the proxies take to apply the given resource version of a Service.
func (p *propagation) start(key types.NamespacedName, event, version string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, known := p.changes[key]
	if !known {
		c = change{event: event, seen: time.Now()}
	}
	c.version = version
	p.changes[key] = c
}

func (p *propagation) markWritten(key types.NamespacedName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if c, known := p.changes[key]; known {
		c.written = true
		p.changes[key] = c
	}
}

// finish records how long a change to the Service took to apply. It is called when the proxies have
// applied the given version of the Service.
func (p *propagation) finish(key types.NamespacedName, version string) {
	p.mu.Lock()
	c, known := p.changes[key]
	if known && syncer.Older(version, c.version) {
		p.mu.Unlock()
		return // a newer change is still pending
	}
	delete(p.changes, key)
	p.mu.Unlock()
	if known && c.written {
		p.observe(c.event, time.Since(c.seen))
	}
}

// forget stops timing how long a Service's latest change takes to be applied. It is called when the
// Service was rejected or is no longer managed.
func (p *propagation) forget(key types.NamespacedName) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.changes, key)
}

// changedByUser reports whether an update changed the spec or the user's annotations.
func changedByUser(before, after *v1.Service) bool {
	return !equality.Semantic.DeepEqual(before.Spec, after.Spec) || !maps.Equal(userAnnotations(before), userAnnotations(after))
}

// userAnnotations returns the annotations of s, except those that the agent writes.
func userAnnotations(s *v1.Service) map[string]string {
	w := maps.Clone(s.Annotations)
	delete(w, v1alpha1.AnnotationAdoptedAddresses)
	delete(w, v1alpha1.AnnotationDirectAddresses)
	delete(w, v1alpha1.AnnotationLoadBalancer)
	delete(w, v1alpha1.AnnotationPublishedAddresses)
	return w
}
