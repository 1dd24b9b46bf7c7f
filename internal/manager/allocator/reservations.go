package allocator

import (
	"net/netip"
	"time"
)

// ReserveForHub keeps Tenants from getting an address until the given time. Call it before Free.
func (k *Allocator) ReserveForHub(address netip.Addr, until time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.allocations.Reserve(address, until)
}

// ExpireReservations ends the reservations that are due. It returns the time until the next one does,
// or 0 if there is none.
func (k *Allocator) ExpireReservations() time.Duration {
	k.mu.Lock()
	defer k.unlockAndNotify()

	current := now()
	ended, next := k.allocations.ExpireReservations(current)
	k.dirty = k.dirty || ended > 0
	if next.IsZero() {
		return 0
	}
	return next.Sub(current)
}
