package throttle

import (
	"sync"
	"time"
)

// WriteLimiter limits how often non-urgent status updates are written for each key. While writes
// continue, the interval between them doubles from MinInterval to MaxInterval. The interval resets
// after a period without writes. A WriteLimiter is safe for concurrent use.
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

// RecordWrite records a write for key and adjusts the minimum delay before the next write for that
// key.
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

// Forget discards the rate limiting state for key. Call it when the object is deleted.
func (p *WriteLimiter) Forget(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.byKey, key)
}
