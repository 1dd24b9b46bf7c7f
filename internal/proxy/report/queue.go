package report

import (
	"sync"

	"fairlead.dev/fairlead/internal/proxy/wake"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Update is what the loop hands to the reporter: the newest state, and what
// happened since the last post was taken.
type Update struct {
	State *State
	// Changes of the inputs, for the last-good file.
	Changes []watch.Change
	// Removal: something is no longer served, so the file must not bring it back.
	Removal bool
	// Urgent: something served is new or different; lazy: the inputs moved, and nobody waits for it.
	Urgent, Lazy bool
	// Health: verdicts may differ.
	Health bool
}

func (p *Update) merge(q Update) {
	p.State = q.State
	p.Changes = append(p.Changes, q.Changes...)
	p.Removal = p.Removal || q.Removal
	p.Urgent = p.Urgent || q.Urgent
	p.Lazy = p.Lazy || q.Lazy
	p.Health = p.Health || q.Health
}

// queue holds posts until the reporter takes them as one. The loop never waits for it.
type queue struct {
	mu   sync.Mutex
	held *Update
	wake chan struct{}
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

func (m *queue) put(p Update) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held == nil {
		m.held = &Update{}
	}
	m.held.merge(p)
	wake.Signal(m.wake)
}

// take returns nil when there is nothing.
func (m *queue) take() *Update {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.held
	m.held = nil
	return p
}
