// Package retention decides how long the agent keeps something whose source is missing.
package retention

import "time"

// Duration is how long the agent keeps a hub object or a target whose source is missing, if
// it did not see the source being deleted. The cluster may have been restored from an old backup.
const Duration = 24 * time.Hour

// Period is the period for which the agent keeps something whose source is missing.
type Period struct {
	// Until is the end of the period.
	Until time.Time
	// Recorded is true if Until comes from the hub. Otherwise the period starts now, and the caller
	// must store Until in the retain-until annotation.
	Recorded bool
	// Expired is true if the period is over.
	Expired bool
}

// Evaluate returns the retention period for a value of the retain-until annotation, which
// administrators can edit. A value that is not in RFC 3339 format counts as unset.
func Evaluate(retainUntil string, now time.Time) Period {
	until, err := time.Parse(time.RFC3339, retainUntil)
	if err != nil {
		// The annotation stores whole seconds.
		return Period{Until: now.Add(Duration).Truncate(time.Second)}
	}
	return Period{Until: until, Recorded: true, Expired: !now.Before(until)}
}
