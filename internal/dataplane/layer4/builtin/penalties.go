package builtin

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// refusedPenalty and unreachablePenalty are how long new clients avoid a target after a failed
	// dial, which gives health checks time to detect the failure. An unreachable target is avoided
	// for longer, because each attempt on it waits for a timeout.
	refusedPenalty     = time.Second
	unreachablePenalty = 5 * time.Second
	// maxPenalties limits how many recently failed targets are tracked. At the limit, all are
	// forgotten.
	maxPenalties = 10_000
)

// penalties tracks the targets that failed recently and are therefore tried last. An entry with
// port 0 applies to all ports of its address.
type penalties struct {
	nonEmpty atomic.Bool
	mu       sync.RWMutex
	until    map[netip.AddrPort]time.Time
}

func newPenalties() penalties { return penalties{until: map[netip.AddrPort]time.Time{}} }

// add makes new clients try target a last for the duration d, because a connection to it has just failed. That
// covers the time until the health checks notice. Port 0 stands for all ports of the address. A full map is
// cleared to bound its memory, which is safe because penalties only change the order of attempts.
func (p *penalties) add(a netip.AddrPort, d time.Duration) {
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.until) >= maxPenalties {
		clear(p.until)
	}
	p.until[a] = now.Add(d)
	p.nonEmpty.Store(true)
}

// has reports whether target a failed recently. It takes no lock if no target did.
func (p *penalties) has(a netip.AddrPort) bool {
	if !p.nonEmpty.Load() {
		return false
	}
	now, all := time.Now(), netip.AddrPortFrom(a.Addr(), 0)
	p.mu.RLock()
	until, hasPort := p.until[a]
	untilAll, hasAll := p.until[all]
	p.mu.RUnlock()
	if hasPort && now.Before(until) || hasAll && now.Before(untilAll) {
		return true
	}
	if hasPort || hasAll {
		p.expire(now, a, all)
	}
	return false
}

// expire forgets the recent failures of the given targets if their time is over. It compares the time again,
// because a target may have failed again since the caller read it. Once no entry is left, new connections skip
// the lock.
func (p *penalties) expire(now time.Time, keys ...netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range keys {
		if until, ok := p.until[k]; ok && !now.Before(until) {
			delete(p.until, k)
		}
	}
	p.nonEmpty.Store(len(p.until) > 0)
}
