package proxy

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/util/backoff"
)

const repairPollInterval = time.Second

// watchRepairs passes failed repairs to the reporter. It keeps the first error until all repairs succeed,
// so that changing messages cause no further status updates.
func (l *loop) watchRepairs(ctx context.Context) {
	wasFailing := false
	for backoff.Sleep(ctx, repairPollInterval) {
		var err error
		for _, r := range l.o.Repairers {
			err = errors.Join(err, r.RepairError())
		}

		if isFailing := err != nil; isFailing != wasFailing {
			l.reporter.SetRepairError(err)
			wasFailing = isFailing
		}
	}
}
