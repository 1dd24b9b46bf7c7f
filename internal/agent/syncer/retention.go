package syncer

import "time"

// RetentionPeriod is how long the agent keeps a hub object or a target whose source is missing, if
// it did not see the source being deleted. The cluster may have been restored from an old backup.
const RetentionPeriod = 24 * time.Hour

// Retention is the period for which the agent keeps something whose source is missing.
type Retention struct {
	// Until is the end of the period.
	Until time.Time
	// Recorded is true if Until comes from the hub. Otherwise the period starts now, and the caller
	// must store Until in the retain-until annotation.
	Recorded bool
	// Expired is true if the period is over.
	Expired bool
}

// EvaluateRetention returns the retention period for a value of the retain-until annotation, which
// administrators can edit. A value that is not in RFC 3339 format counts as unset.
func EvaluateRetention(retainUntil string, now time.Time) Retention {
	until, err := time.Parse(time.RFC3339, retainUntil)
	if err != nil {
		// The annotation stores whole seconds.
		return Retention{Until: now.Add(RetentionPeriod).Truncate(time.Second)}
	}
	return Retention{Until: until, Recorded: true, Expired: !now.Before(until)}
}
