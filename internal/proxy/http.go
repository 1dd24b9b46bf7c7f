package proxy

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/util/wake"
)

// httpStallTimeout is how long an HTTP update may run before the Proxy's Ready condition reports it.
const httpStallTimeout = 10 * time.Second

var errHTTPStalled = errors.New("the update is taking too long; check the logs of the proxy and of Envoy or nginx")

// httpUpdater runs the updates of the HTTP data plane outside the loop, one at a time. Requests that
// arrive in the meantime are merged into the next update. Only the loop calls its methods.
type httpUpdater struct {
	dataplane dataplane.HTTP
	env       Environment
	log       *slog.Logger
	// results receives the result of the running update, which must be passed to finish.
	results chan httpResult

	// Requests are numbered from 1. requested is the latest one, started is the latest one that an
	// update included, and confirmed is the latest one that the data plane has applied.
	requested, started, confirmed int
	running                       bool
	// stallAt is when the running update counts as stalled.
	stallAt time.Time
	retry   rejectionRetry

	// problems is the result of the last confirmed update. err is set if a later one failed or stalled.
	problems []lb.Problem
	err      error
}

type httpResult struct {
	// state is the State whose Config the update applied.
	state    *report.State
	problems []lb.Problem
	err      error
}

func newHTTPUpdater(o Options) *httpUpdater {
	u := &httpUpdater{dataplane: o.HTTP, env: o.env, log: o.Logger, results: make(chan httpResult, 1)}
	if u.dataplane == nil {
		u.dataplane = noHTTP{}
	}
	return u
}

// request asks for an update, and returns the number of the request.
func (u *httpUpdater) request() int {
	u.requested++
	return u.requested
}

// start begins to apply config, the installed part of state, if an update was requested and none is
// running. It reports whether it did.
func (u *httpUpdater) start(ctx context.Context, state *report.State, config *lb.Config) bool {
	if u.running || u.started == u.requested {
		return false
	}
	u.running = true
	u.started = u.requested
	u.stallAt = time.Now().Add(httpStallTimeout)
	u.retry.at = time.Time{}

	u.env.Go(func() {
		problems, err := u.dataplane.Apply(ctx, config)
		u.results <- httpResult{state: state, problems: problems, err: err}
	})
	return true
}

// finish records the HTTP data plane's answer to the running configuration update. It schedules a retry if the
// update failed or had problems. An update with problems still counts as confirmed.
func (u *httpUpdater) finish(result httpResult) {
	u.running = false
	u.stallAt = time.Time{}
	u.err = result.err

	switch {
	case result.err != nil:
		u.log.Error("the HTTP data plane did not confirm its configuration", "err", result.err)
		u.retry.backOff(u.env)
		return
	case len(result.problems) == 0:
		u.retry = rejectionRetry{}
	case slices.Equal(result.problems, u.problems):
		u.retry.backOff(u.env)
	default:
		logRejections(u.log, result.problems)
		u.retry.restart(u.env)
	}
	u.confirmed = u.started
	u.problems = result.problems
}

// due returns when to call checkDeadlines.
func (u *httpUpdater) due() time.Time { return wake.Earlier(u.stallAt, u.retry.at) }

// checkDeadlines marks the running update as stalled after httpStallTimeout, and requests a retry if one is
// due.
func (u *httpUpdater) checkDeadlines() {
	if wake.Due(u.stallAt) {
		u.stallAt = time.Time{}
		u.err = errHTTPStalled
	}
	if wake.Due(u.retry.at) {
		u.retry.at = time.Time{}
		u.request()
	}
}

// wait returns when no update is running. The caller must first cancel the context of the update.
func (u *httpUpdater) wait() {
	if u.running {
		<-u.results
	}
}

// trackHTTP requests an HTTP update if the changes from before to next need one.
func (l *loop) trackHTTP(before, next *lb.Config, changes lb.Changes) {
	if l.http.dataplane.Track(next, changes) {
		l.unconfirmed.record(l.http.request(), before, next, changes)
	}
}

func (l *loop) startHTTP(ctx context.Context) {
	if l.http.start(ctx, l.state, l.layer4.installed) {
		l.unconfirmed.updateStarted()
	}
}

// onHTTPStale applies the current configuration again, if there is one.
func (l *loop) onHTTPStale(ctx context.Context) {
	if l.state != nil {
		l.http.request()
		l.startHTTP(ctx)
	}
}

// onHTTPResult publishes the result of an HTTP update, and starts the next one.
func (l *loop) onHTTPResult(ctx context.Context, result httpResult) {
	previous := l.http.problems
	l.http.finish(result)
	if ctx.Err() != nil {
		return
	}

	update := report.Update{State: l.state, Urgent: !slices.Equal(previous, l.http.problems)}
	if result.err == nil {
		// If the wait was overdue, the last status held back the version of the Routes.
		update.Urgent = update.Urgent || l.unconfirmed.overdue()
		l.unconfirmed.confirm(l.http.confirmed, result.state)
	}
	l.publish(update, lb.Changes{})
	l.startHTTP(ctx)
}

// httpDue returns when to call onHTTPDeadline.
func (l *loop) httpDue() time.Time {
	if len(l.queue.held) > 0 {
		return wake.Earlier(l.http.due(), l.unconfirmed.graceEnd)
	}
	return l.http.due()
}

// onHTTPDeadline runs when an HTTP update stalls, a retry is due, or a grace period ends. It publishes the
// current state, which also releases the held Updates whose grace period is over.
func (l *loop) onHTTPDeadline(ctx context.Context) {
	l.http.checkDeadlines()
	l.publish(report.Update{State: l.state}, lb.Changes{})
	l.startHTTP(ctx)
}

// noHTTP stands in for a missing HTTP data plane.
type noHTTP struct{}

func (noHTTP) Track(*lb.Config, lb.Changes) bool                       { return false }
func (noHTTP) Apply(context.Context, *lb.Config) ([]lb.Problem, error) { return nil, nil }
func (noHTTP) Stale() <-chan struct{}                                  { return nil }
func (noHTTP) Changed() <-chan struct{}                                { return nil }
func (noHTTP) Observe() dataplane.Observation                          { return dataplane.Observation{} }
func (noHTTP) OutlivesProxy() bool                                     { return false }
func (noHTTP) Close(context.Context) error                             { return nil }
