package builtin

import (
	"maps"
	"slices"
	"sync"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
)

// drainTracker tracks the draining targets and removed frontends that still have open connections.
type drainTracker struct {
	changed chan struct{}

	mu        sync.Mutex
	targets   map[*target]struct{}
	frontends map[*frontend]struct{}
	// served holds the IDs of the configured frontends. A draining frontend with one of these IDs was
	// replaced rather than removed, so Observe does not report it.
	served map[lb.FrontendID]struct{}
}

func newDrainTracker() *drainTracker {
	return &drainTracker{
		changed:   make(chan struct{}, 1),
		targets:   map[*target]struct{}{},
		frontends: map[*frontend]struct{}{},
		served:    map[lb.FrontendID]struct{}{},
	}
}

func (l *drainTracker) notify() {
	wake.Signal(l.changed)
}

func (l *drainTracker) addTarget(m *target) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.targets[m] = struct{}{}
	l.notify()
}

func (l *drainTracker) removeTarget(m *target) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.targets, m)
	l.notify()
}

func (l *drainTracker) addFrontend(f *frontend) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.frontends[f] = struct{}{}
	l.notify()
}

func (l *drainTracker) removeFrontend(f *frontend) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.frontends, f)
	l.notify()
}

func (l *drainTracker) markServed(id lb.FrontendID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.served[id] = struct{}{}
}

func (l *drainTracker) unmarkServed(id lb.FrontendID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.served, id)
}

func (l *drainTracker) retired() []*frontend {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]*frontend, 0, len(l.frontends))
	for f := range l.frontends {
		out = append(out, f)
	}
	return out
}

func (l *drainTracker) drainingTargets() []*target {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.targets))
}

// observe returns the open connections of draining targets and removed frontends, from which the proxy reports which
// drains are complete.
func (l *drainTracker) observe() dataplane.Observation {
	l.mu.Lock()
	defer l.mu.Unlock()
	o := dataplane.Observation{
		Draining: map[lb.TenantID]map[lb.TargetKey]int64{},
		Closing:  map[lb.FrontendID]int64{},
	}
	for m := range l.targets {
		open := m.open.Load()
		// A target that was removed from one group but is active in another is not reported as
		// draining.
		if open == 0 || m.removed.Load() && m.shared.serving.Load() > 0 {
			continue
		}
		counts := o.Draining[m.shared.tenant]
		if counts == nil {
			counts = map[lb.TargetKey]int64{}
			o.Draining[m.shared.tenant] = counts
		}
		counts[m.shared.key] += open
	}
	for f := range l.frontends {
		if _, ok := l.served[f.id]; ok {
			continue
		}
		if open := f.open.Load(); open > 0 {
			o.Closing[f.id] += open
		}
	}
	return o
}
