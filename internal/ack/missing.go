package ack

import (
	"slices"
	"time"
)

// OrphanRetention is how long an Address is retained after its LoadBalancer disappears. Normal
// deletion releases the address, so this usually means that the hub was restored from a backup.
const OrphanRetention = 24 * time.Hour

// Missing records the LoadBalancers that hold an Address but do not exist in the hub.
type Missing struct {
	// Holders lists the LoadBalancers as namespace/name.
	Holders []string
	// Until is the end of the retention period. It is wall-clock time because operators can edit it.
	Until time.Time
}

// EvaluateMissing updates the record with the holders that are missing now and reports whether the
// retention period has expired. A newly missing holder restarts the period. Otherwise the recorded
// deadline, which an operator may have edited, is kept.
func EvaluateMissing(recorded Missing, holders []string, now time.Time) (next Missing, expired bool) {
	if len(holders) == 0 {
		return Missing{}, false
	}
	next = Missing{slices.Sorted(slices.Values(holders)), recorded.Until}
	isNew := func(h string) bool { return !slices.Contains(recorded.Holders, h) }
	if recorded.Until.IsZero() || slices.ContainsFunc(holders, isNew) {
		next.Until = now.Add(OrphanRetention)
	}
	return next, !now.Before(next.Until)
}
