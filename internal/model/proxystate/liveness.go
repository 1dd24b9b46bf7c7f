package proxystate

import (
	"time"

	"fairlead.dev/fairlead/internal/model/verdict"
)

// LeaseTimeout is how long a proxy's Lease stays live after the last observed renewal.
const LeaseTimeout = verdict.LeaseDuration

// Liveness tracks Lease renewals by the observer's clock, so clock skew does not matter. It is not
// safe for concurrent use.
type Liveness struct {
	// Timeout is how long after its last observed renewal a Lease expires. The default is
	// LeaseTimeout.
	Timeout time.Duration
	leases  map[string]*leaseState
}

type leaseState struct {
	renewal string
	seen    time.Time
	renewed bool
}

// NewLiveness returns a Liveness that uses LeaseTimeout and has not observed any Lease yet.
func NewLiveness() *Liveness {
	return &Liveness{Timeout: LeaseTimeout, leases: map[string]*leaseState{}}
}

// ObserveInitial records a Lease that already existed at startup. The Lease counts as live for a
// full Timeout, but Renewed returns false until its renewTime changes.
func (l *Liveness) ObserveInitial(name, renewal string, now time.Time) {
	if l.leases[name] == nil {
		l.leases[name] = &leaseState{renewal: renewal, seen: now}
	}
}

// Observe records a Lease and reports whether it is new or was renewed. renewal is its renewTime,
// which is treated as an opaque string.
func (l *Liveness) Observe(name, renewal string, now time.Time) bool {
	s := l.leases[name]
	switch {
	case s == nil:
		l.leases[name] = &leaseState{renewal: renewal, seen: now, renewed: true}
	case s.renewal != renewal:
		s.renewal, s.seen, s.renewed = renewal, now, true
	default:
		return false
	}
	return true
}

// Postpone restarts the timeout of a Lease. Call it when renewals could not be observed.
func (l *Liveness) Postpone(name string, now time.Time) {
	if s := l.leases[name]; s != nil {
		s.seen = now
	}
}

// Forget drops a Lease that was deleted.
func (l *Liveness) Forget(name string) { delete(l.leases, name) }

// Live reports whether a renewal of the named Lease was observed within the last Timeout.
func (l *Liveness) Live(name string, now time.Time) bool {
	s := l.leases[name]
	return s != nil && now.Sub(s.seen) < l.Timeout
}

// Renewed reports whether the named Lease was renewed since the Leases were first listed.
func (l *Liveness) Renewed(name string) bool {
	s := l.leases[name]
	return s != nil && s.renewed
}

// LastSeen returns the time of the last observed renewal, or the zero time for an unknown Lease.
func (l *Liveness) LastSeen(name string) time.Time {
	if s := l.leases[name]; s != nil {
		return s.seen
	}
	return time.Time{}
}

// NextExpiry returns the earliest time at which a live Lease expires. ok is false if none is live.
func (l *Liveness) NextExpiry(now time.Time) (next time.Time, ok bool) {
	for name, s := range l.leases {
		if end := s.seen.Add(l.Timeout); l.Live(name, now) && (!ok || end.Before(next)) {
			next, ok = end, true
		}
	}
	return next, ok
}
