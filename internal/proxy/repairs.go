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
// proxy not ready while one of them fails.
func (l *loop) watchRepairs(ctx context.Context) {
	repairError := func() error {
		var err error
		for _, r := range l.o.Repairers {
			err = errors.Join(err, r.RepairError())
		}
		return err
	}
	l.watchError(ctx, repairError, l.setRepairError)
}

// watchError polls get, and calls set in the loop when a failure starts or ends. It keeps the first
// error of a failure, so that changing messages cause no further status updates.
func (l *loop) watchError(ctx context.Context, get func() error, set func(error)) {
	wasFailing := false
	for backoff.Sleep(ctx, repairPollInterval) {
		err := get()
		if isFailing := err != nil; isFailing != wasFailing {
			l.do(ctx, func() { set(err) })
			wasFailing = isFailing
		}
	}
}

func (l *loop) setRepairError(err error) {
	l.repairErr = err
	l.publishHostErrors()
}

func (l *loop) setReplyRoutingError(err error) {
	l.replyRoutingErr = err
	l.publishHostErrors()
}

// publishHostErrors publishes the errors of repairs and reply routing, if the loop has a state to publish.
func (l *loop) publishHostErrors() {
	if l.state == nil {
		return
	}

	next := *l.state
	next.RepairError = l.repairErr
	next.ReplyRoutingError = l.replyRoutingErr
	l.state = &next
	l.publish(report.Update{State: l.state, Lazy: true}, lb.Changes{})
}
