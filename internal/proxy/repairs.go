package proxy

import (
	"context"
	"errors"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/util/backoff"
)

const repairPollInterval = time.Second

// watchRepairs polls the components that restore the proxy's rules and addresses on the host, and makes the
// proxy not ready while one of them fails. It keeps the first error until all repairs succeed, so that
// changing messages cause no further status updates.
func (l *loop) watchRepairs(ctx context.Context) {
	wasFailing := false
	for backoff.Sleep(ctx, repairPollInterval) {
		var err error
		for _, r := range l.o.Repairers {
			err = errors.Join(err, r.RepairError())
		}

		if isFailing := err != nil; isFailing != wasFailing {
			l.do(ctx, func() { l.setRepairError(err) })
			wasFailing = isFailing
		}
	}
}

// setRepairError records why a repair fails, or nil, and publishes it if the loop has a state to publish.
func (l *loop) setRepairError(err error) {
	l.repairErr = err
	if l.state == nil {
		return
	}

	next := *l.state
	next.RepairError = err
	l.state = &next
	l.publish(report.Update{State: l.state, Lazy: true}, lb.Changes{})
}
