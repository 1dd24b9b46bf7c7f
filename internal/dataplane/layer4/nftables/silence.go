package nftables

import (
	"maps"
	"sync"
	"time"
)

const (
	// silenceTimeout is how long a TCP connection with unacknowledged data must be silent to count as dead.
	silenceTimeout = 15 * time.Second
	// expiryTolerance allows for the kernel's rounding of timeouts, and for the delay of a dump.
	expiryTolerance = 3 * time.Second
)

// silenceTracker finds TCP connections that conntrack counts as established although they have ended.
// That happens if a reset crosses data, or if one end vanishes. Such an entry has unacknowledged data
// that nobody retransmits. An idle connection has none, so it never counts as dead.
//
// The zero value is ready for concurrent use.
type silenceTracker struct {
	mu      sync.Mutex
	entries map[uint32]silence
	pruned  time.Time
}

// silence is a period in which an entry's expiry has not moved. Every packet would move it.
type silence struct{ since, expiry time.Time }

// isDead reports whether a TCP connection that conntrack still counts as open has in fact ended, so that
// drains do not wait for it. That is so if it has unacknowledged data, and no packet has moved its expiry for
// silenceTimeout. An idle connection has no such data. Each call records the expiry, so only a later call can
// return true.
func (t *silenceTracker) isDead(f *flow, now time.Time) bool {
	if !f.unacknowledged || f.isHandshake() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.entries == nil {
		t.entries = map[uint32]silence{}
	}
	if now.Sub(t.pruned) > silenceTimeout {
		maps.DeleteFunc(t.entries, func(_ uint32, s silence) bool { return s.expiry.Before(now) })
		t.pruned = now
	}

	expiry := now.Add(f.timeout)
	known, ok := t.entries[f.id]
	if !ok || expiry.Sub(known.expiry).Abs() > expiryTolerance {
		t.entries[f.id] = silence{since: now, expiry: expiry}
		return false
	}
	return now.Sub(known.since) >= silenceTimeout
}
