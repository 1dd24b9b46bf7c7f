package report

import (
	"sync"

	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
)

// Update passes the latest State, and the changes that led to it, from the proxy's reconcile loop
// to the Reporter.
type Update struct {
	State *State
	// Changes are the changes to hub objects that must be saved to the checkpoint on disk.
	Changes []watch.Change
	// Removal is true if the proxy stopped serving something. The Reporter then flushes the
	// configuration to disk before it tells the hub, so that a restart cannot undo the removal.
	Removal bool
	// Urgent requests a prompt status update because the served configuration changed. Lazy requests
	// one that can be delayed.
	Urgent, Lazy bool
	// Health is true if health results may have changed.
	Health bool
}

// Merge adds the later Update q to p.
func (p *Update) Merge(q Update) {
	p.State = q.State
	p.Changes = append(p.Changes, q.Changes...)
	p.Removal = p.Removal || q.Removal
	p.Urgent = p.Urgent || q.Urgent
	p.Lazy = p.Lazy || q.Lazy
	p.Health = p.Health || q.Health
}

// queue merges Updates until the Reporter takes them, so that the reconcile loop never blocks.
type queue struct {
	mu      sync.Mutex
	pending *Update
	wake    chan struct{}
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

func (m *queue) put(p Update) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pending == nil {
		m.pending = &Update{}
	}
	m.pending.Merge(p)
	wake.Signal(m.wake)
}

// take empties the queue and returns all queued Updates merged into one, or nil if there were none.
func (m *queue) take() *Update {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.pending
	m.pending = nil
	return p
}
