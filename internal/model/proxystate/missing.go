package proxystate

import (
	"slices"
	"time"
)

// OrphanRetention is how long an Address is retained after its LoadBalancer disappears without
// releasing it. That usually happens because the hub was restored from a backup.
const OrphanRetention = 24 * time.Hour

// Missing records the LoadBalancers that hold an Address but do not exist in the hub.
type Missing struct {
	// Holders lists the missing LoadBalancers as namespace/name.
	Holders []string
	// Until is when the Address stops being reserved for the missing LoadBalancers. It is wall-clock
	// time because operators can edit it.
	Until time.Time
}

// EvaluateMissing returns the deadline for releasing an Address whose LoadBalancers (holders) no
// longer exist, and reports whether it has passed. It keeps the recorded deadline unless another
// LoadBalancer has gone missing, which restarts the retention period.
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
