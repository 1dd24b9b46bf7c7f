package builtin

import (
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/lb"
)

type targetKey struct {
	tenant lb.TenantID
	member lb.MemberKey
}

// sharedTarget holds the state of a target that is shared by all of a tenant's groups that contain
// it.
type target struct {
	targetKey
	metrics *targetMetrics
	// serving counts the groups in which the target accepts new connections.
	serving atomic.Int64
	// refs counts the groups that contain the target. It is guarded by Dataplane.mu.
	refs int
}

// target is the runtime state of an lb.Target in one group. It tracks connections from all pools of
// that group.
type member struct {
	target  *target
	leaving *leaving
	open    atomic.Int64
	// removed is true if the target is no longer in the group.
	removed atomic.Bool
	// resets counts consecutive connections that the target reset before sending data.
	resets atomic.Int32

	mu sync.Mutex
	// draining is true if the target accepts no new connections. Open connections are aborted
	// drainTimeout after drainStart.
	drains   bool
	since    time.Time
	drainFor time.Duration
	held     ties
	timer    *time.Timer
}

// admit registers a new session. It returns false if the target is draining.
func (m *member) admit(t *tie) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.drains {
		return false
	}
	m.held.add(t)
	m.open.Add(1)
	return true
}

// adopt registers an established session, even if the target is draining.
func (m *member) take(t *tie) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held.add(t)
	m.open.Add(1)
	if m.drains {
		m.leaving.addMember(m)
		m.arm()
	}
}

// remove unregisters a session.
func (m *member) dismiss(t *tie) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held.remove(t)
	m.open.Add(-1)
	if !m.drains {
		return
	}
	if m.held.n == 0 {
		m.stopTimer()
		m.leaving.dropMember(m)
	}
	m.leaving.notify()
}

// drain stops admitting sessions and sets the drain timeout. If the target is already draining, the
// timeout counts from the original start of the drain.
func (m *member) drain(drainFor time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.drains {
		m.drains, m.since = true, time.Now()
		m.target.serving.Add(-1)
		if m.held.n > 0 {
			m.leaving.addMember(m)
		}
	}
	m.drainFor = drainFor
	m.arm()
}

// serve makes the target accept new sessions and cancels any drain.
func (m *member) serve() {
	m.removed.Store(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.drains {
		return
	}
	m.drains = false
	m.target.serving.Add(1)
	m.stopTimer()
	m.leaving.dropMember(m)
}

// rearm recomputes the drain timer, for example after a pool's DrainTimeout changed.
func (m *member) rearm() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.drains {
		m.arm()
	}
}

// arm sets the timer to the earliest drain deadline of any session. The caller must hold m.mu.
func (m *member) arm() {
	m.stopTimer()
	var first time.Time
	for t := m.held.first; t != nil; t = t.next {
		if due := m.due(t.of); !due.IsZero() && (first.IsZero() || due.Before(first)) {
			first = due
		}
	}
	if !first.IsZero() {
		m.timer = time.AfterFunc(time.Until(first), m.cutDue)
	}
}

// deadline returns when c must be aborted, or the zero time if there is no limit or c is already
// closed. The caller must hold m.mu.
func (m *member) due(c carried) time.Time {
	limit := m.drainFor
	if limit == lb.DrainUnset {
		limit = c.through().config.Load().pool.config.Load().DrainTimeout
	}
	if limit <= 0 || c.over() {
		return time.Time{}
	}
	return m.since.Add(limit)
}

func (m *member) cutDue() {
	m.mu.Lock()
	var cut []carried
	if now := time.Now(); m.drains {
		for t := m.held.first; t != nil; t = t.next {
			if due := m.due(t.of); !due.IsZero() && !due.After(now) {
				cut = append(cut, t.of)
			}
		}
	}
	m.mu.Unlock()
	for _, c := range cut {
		c.cut()
	}
	m.rearm()
}

func (m *member) stopTimer() {
	if m.timer != nil {
		m.timer.Stop()
		m.timer = nil
	}
}
