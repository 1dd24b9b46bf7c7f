// Package wake has the primitives with which goroutines wake each other.
// Channels have a buffer of one, and a zero deadline means never.
package wake

import (
	"time"
)

// Signal wakes the receiver of c without blocking.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Pending drains the channels and reports whether any of them was signaled.
func Pending(channels ...<-chan struct{}) (signaled bool) {
	for _, c := range channels {
		select {
		case <-c:
			signaled = true
		default:
		}
	}
	return signaled
}

// Due reports whether the deadline has been reached.
func Due(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

// At returns a channel that receives at the deadline.
func At(deadline time.Time) <-chan time.Time {
	if deadline.IsZero() {
		return nil
	}
	return time.After(time.Until(deadline))
}

// Earlier returns the earlier of two deadlines.
func Earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
