package connector

import (
	"sync"
	"time"
)

const (
	// cutOffAfter leaves time for one repeated SYN.
	cutOffAfter = 2 * time.Second
	// silenceMemory is how long a silence lasts without further attempts. A connector that the proxies avoid
	// gets no connections that could end it.
	silenceMemory = 30 * time.Second
)

// silence detects a connector that reaches the proxies but no target, for example because the network plugin
// on its Node has failed. If the targets themselves are down, both connectors find that, and neither is preferred.
type silence struct {
	mu sync.Mutex
	// since is the first connection attempt after the last answer of any target, or zero.
	since, lastAttempt time.Time
}

func (s *silence) attempted(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.since.IsZero() || now.Sub(s.lastAttempt) > silenceMemory {
		s.since = now
	}
	s.lastAttempt = now
}

// answered records that a target has accepted or refused a connection.
func (s *silence) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
}

func (s *silence) isCutOff(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.since.IsZero() && now.Sub(s.since) >= cutOffAfter && now.Sub(s.lastAttempt) <= silenceMemory
}
