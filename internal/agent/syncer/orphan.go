package syncer

import (
	"time"

	"fairlead.dev/fairlead/internal/model/source/retention"
)

// OrphanState describes a LoadBalancer that the agent created, and whose Service is not in the
// synced cache.
type OrphanState struct {
	// Absent is true if an uncached read confirmed that the Service does not exist.
	Absent bool
	// Deleted is true if a watch observed the deletion of the Service.
	Deleted bool
	// RetainUntil is when the LoadBalancer is due to be deleted, in RFC 3339 format. An invalid value
	// counts as unset.
	RetainUntil string
	Now         time.Time
}

// EvaluateOrphan decides whether to delete a LoadBalancer whose Service is missing. keep is the
// reason to keep it, or "" if it should be deleted now. until is the time at which to delete it, if
// one is scheduled.
//
// A missing Service was not necessarily deleted. Its cluster may have been restored from an old or
// partial backup.
func EvaluateOrphan(e OrphanState) (keep string, until time.Time) {
	switch {
	case !e.Absent:
		return "the Service still exists", until
	case e.Deleted:
		return "", until
	}

	period := retention.Evaluate(e.RetainUntil, e.Now)
	if period.Expired {
		return "", time.Time{}
	}
	return "the Service is missing, but the agent did not see it being deleted", period.Until
}
