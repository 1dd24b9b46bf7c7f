package throttle

import (
	"sync"
	"time"
)

// WriteLimiter limits how often informational status is written for each key. While writes
// continue, the interval between them doubles from MinInterval to MaxInterval. It resets after a
// quiet period. It is safe for concurrent use.
type WriteLimiter struct {
	From, UpTo time.Duration

	mu sync.Mutex
	of map[string]pace
}

type pace struct {
	written time.Time
	pause   time.Duration
}

// Delay returns how long to wait before the next write for key. A result of zero or less means no
// wait.
func (p *WriteLimiter) Rest(key string, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.of[key]
	return k.written.Add(k.pause).Sub(now)
}

// RecordWrite records a write for key and adjusts its interval.
func (p *WriteLimiter) Wrote(key string, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	k := p.of[key]
	if now.Sub(k.written) < 2*k.pause {
		k.pause = min(2*k.pause, p.UpTo)
	} else {
		k.pause = p.From
	}
	k.written = now
	if p.of == nil {
		p.of = map[string]pace{}
	}
	p.of[key] = k
}

// Forget removes the state of a deleted key.
func (p *WriteLimiter) Forget(key string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.of, key)
}
