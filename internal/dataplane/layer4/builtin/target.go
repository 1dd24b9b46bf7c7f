package builtin

import (
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

type targetKey struct {
	tenant lb.TenantID
	key    lb.TargetKey
}

// sharedTarget is the state that exists once per target, even if several target groups contain that
// target.
type sharedTarget struct {
	targetKey
	metrics *targetMetrics
	// serving counts the groups in which the target accepts new connections.
	serving atomic.Int64
	// refs counts the groups that contain the target. It is guarded by Dataplane.mu.
	refs int
}

// target tracks the open connections and drain state of one target within one target group.
type target struct {
	shared  *sharedTarget
	tracker *drainTracker
	open    atomic.Int64
	// removed is true if the target is no longer in the group, not even at another address.
	removed atomic.Bool
	// resets counts consecutive connections that the target reset before sending data.
	resets atomic.Int32

	mu sync.Mutex
	// draining is true if the target accepts no new connections. Open connections are aborted
	// drainTimeout after drainStart.
	draining     bool
	drainStart   time.Time
	drainTimeout time.Duration
	sessions     sessionList
	timer        *time.Timer
}

// admit registers a new session. It returns false if the target is draining.
func (m *target) admit(t *link) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.draining {
		return false
	}
	m.sessions.add(t)
	m.open.Add(1)
	return true
}

// remove unregisters a session that has ended or failed to connect. If it was the last one of a draining target, the
// drain is complete.
func (m *target) remove(t *link) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sessions.remove(t)
	m.open.Add(-1)
	if !m.draining {
		return
	}
	if m.sessions.n == 0 {
		m.stopTimer()
		m.tracker.removeTarget(m)
	}
	m.tracker.notify()
}

// drain stops admitting sessions and sets the drain timeout. If the target is already draining, the
// timeout counts from the original start of the drain.
func (m *target) drain(drainTimeout time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.draining {
		m.draining, m.drainStart = true, time.Now()
		m.shared.serving.Add(-1)
		if m.sessions.n > 0 {
			m.tracker.addTarget(m)
		}
	}
	m.drainTimeout = drainTimeout
	m.arm()
}

// serve makes the target accept new sessions and cancels any drain.
func (m *target) serve() {
	m.removed.Store(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.draining {
		return
	}
	m.draining = false
	m.shared.serving.Add(1)
	m.stopTimer()
	m.tracker.removeTarget(m)
}

// rearm recomputes the drain timer, for example after a pool's DrainTimeout changed.
func (m *target) rearm() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.draining {
		m.arm()
	}
}

// arm sets the timer to the earliest drain deadline of any session. The caller must hold m.mu.
func (m *target) arm() {
	m.stopTimer()
	var first time.Time
	for t := m.sessions.first; t != nil; t = t.next {
		if due := m.deadline(t.session); !due.IsZero() && (first.IsZero() || due.Before(first)) {
			first = due
		}
	}
	if !first.IsZero() {
		m.timer = time.AfterFunc(time.Until(first), m.abortExpired)
	}
}

// deadline returns when c must be aborted, or the zero time if there is no limit or c is already
// closed. The caller must hold m.mu.
func (m *target) deadline(c session) time.Time {
	limit := m.drainTimeout
	if limit == lb.DrainUnset {
		limit = c.frontend().config.Load().pool.config.Load().DrainTimeout
	}
	if limit <= 0 || c.isClosed() {
		return time.Time{}
	}
	return m.drainStart.Add(limit)
}

// abortExpired runs when the drain timer fires. It aborts the sessions whose drain timeout has passed, and sets the
// timer for the others, whose pools may have longer timeouts.
func (m *target) abortExpired() {
	m.mu.Lock()
	var sessions []session
	if now := time.Now(); m.draining {
		for t := m.sessions.first; t != nil; t = t.next {
			if due := m.deadline(t.session); !due.IsZero() && !due.After(now) {
				sessions = append(sessions, t.session)
			}
		}
	}
	m.mu.Unlock()
	for _, c := range sessions {
		c.abort()
	}
	m.rearm()
}

func (m *target) stopTimer() {
	if m.timer != nil {
		m.timer.Stop()
		m.timer = nil
	}
}
