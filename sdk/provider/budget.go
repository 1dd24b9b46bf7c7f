package provider

import (
	"sync"
	"time"
)

// Budget limits the rate of API calls for idle load balancers by spacing out their periodic
// reconciles. It never delays a change. Controllers that use the same account should share one.
type Budget struct {
	// CallsPerSecond must be positive. Each reconcile counts as State.Calls.
	CallsPerSecond float64

	mu   sync.Mutex
	free time.Time
}

// reserve returns the first time, not before earliest, at which a reconcile may make its calls.
func (b *Budget) reserve(earliest time.Time, calls int) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	at := b.free
	if at.Before(earliest) {
		at = earliest
	}
	b.free = at.Add(time.Duration(float64(max(calls, 1)) / b.CallsPerSecond * float64(time.Second)))
	return at
}
