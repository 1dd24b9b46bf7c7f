package throttle

import (
	"sync"
	"time"
)

// WriteLimiter limits how often informational status is written for each key. While writes
// continue, the interval between them doubles from MinInterval to MaxInterval. It resets after a
// quiet period. It is safe for concurrent use.
type WriteLimiter struct {
	MinInterval, MaxInterval time.Duration

	mu    sync.Mutex
	byKey map[string]writeState
}

type writeState struct {
	written  time.Time
	interval time.Duration
}

// Delay returns how long to wait before the next write for key. A result of zero or less means no
// wait.
func (p *WriteLimiter) Delay(key string, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.byKey[key]
	return k.written.Add(k.interval).Sub(now)
}

// RecordWrite records a write for key and adjusts its interval.
func (p *WriteLimiter) RecordWrite(key string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.byKey[key]
	if now.Sub(k.written) < 2*k.interval {
		k.interval = min(2*k.interval, p.MaxInterval)
	} else {
		k.interval = p.MinInterval
	}
	k.written = now
	if p.byKey == nil {
		p.byKey = map[string]writeState{}
	}
	p.byKey[key] = k
}

// Forget removes the state of a deleted key.
func (p *WriteLimiter) Forget(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byKey, key)
}
