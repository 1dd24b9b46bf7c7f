package proxy

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// Ports that the data plane could not open are retried with backoff in this range.
	minRejectedBackoff = time.Second
	maxRejectedBackoff = 10 * time.Second
	// A failed data plane update is retried with a backoff between these limits. If the configuration
	// has changed since the failure, the delay is only minApplyBackoff.
	minApplyBackoff = 100 * time.Millisecond
	maxApplyBackoff = 5 * time.Second
)

// rejectionRetry schedules the retries of an update that a data plane did not apply completely.
type rejectionRetry struct {
	// at is the time of the next retry, or zero if there is none.
	at      time.Time
	retries int
}

// restart schedules a retry after the shortest delay.
func (r *rejectionRetry) restart(env Environment) {
	r.retries = 0
	r.at = time.Now().Add(env.retryDelay(minRejectedBackoff, maxRejectedBackoff, r.retries))
}

// backOff schedules a retry after a longer delay than the last one.
func (r *rejectionRetry) backOff(env Environment) {
	r.retries++
	r.at = time.Now().Add(env.retryDelay(minRejectedBackoff, maxRejectedBackoff, r.retries))
}

// retryDelay returns an exponential delay, shortened at random by up to a quarter.
func (e Environment) retryDelay(initial, limit time.Duration, retries int) time.Duration {
	return e.Jitter(backoff.Exponential(initial, limit, retries), 0.75, 1)
}

// mayApply returns false during the backoff after a failed Apply. A changed Config shortens the
// backoff.
func (l *loop) mayApply(base *lb.Config) bool {
	if l.failures == 0 {
		return true
	}
	if base != l.failed {
		l.retry.at = wake.Earlier(l.retry.at, l.attempted.Add(minApplyBackoff))
	}
	return !time.Now().Before(l.retry.at)
}

// needsApply reports whether the data planes may differ from base and the current health results.
func (l *loop) needsApply(base *lb.Config) bool {
	return base != l.base || l.healthDirty || l.failures > 0 || wake.Due(l.retry.at) || !l.foreign.Equal(l.withheld)
}

// apply adds the health results to base, applies it to the layer 4 data plane, and requests an HTTP
// update. It records the outcome in update. On error, the previous Config remains in effect.
func (l *loop) apply(ctx context.Context, base *lb.Config, update *report.Update) (lb.Changes, error) {
	if base != l.base {
		l.presumeHealth(base)
	}
	next := *base
	next.Health = l.currentHealth()
	update.State.PresumesHealth = len(l.presumedHealth) > 0
	changes := lb.Diff(l.applied, &next)

	installed, installedChanges := withoutAddresses(&next, l.foreign), changes
	if installed != &next || l.installed != l.applied {
		installedChanges = lb.Diff(l.installed, installed)
	}

	if l.applied == nil || !installedChanges.Empty() || wake.Due(l.retry.at) {
		rejected, err := l.applyLayer4(ctx, installed, installedChanges)
		if err != nil {
			return lb.Changes{}, err
		}
		l.retryRejected(update.State.Rejected, rejected)
		update.Urgent = update.Urgent || !slices.Equal(update.State.Rejected, rejected)
		update.State.Rejected = rejected
		l.trackHTTP(l.installed, installed, installedChanges)
	}
	if isStructural(&changes) {
		l.builder.SetLastGood(&next)
	}

	update.Urgent = update.Urgent || isStructural(&changes) || l.servedObjectChanged(&next)
	update.Removal = update.Removal || removesOrModifies(&changes)
	update.Health = update.Health || len(changes.Health) > 0

	l.base, l.applied = base, &next
	l.installed, l.withheld = installed, l.foreign
	if l.o.Applied != nil {
		l.o.Applied(installed)
	}
	l.updateFallbacks()
	l.updateProbes(&next)
	l.o.Metrics.recordConfig(&next)
	return changes, nil
}

// applyLayer4 passes next to the layer 4 data plane, and returns the ports that it rejected.
func (l *loop) applyLayer4(ctx context.Context, next *lb.Config, changes lb.Changes) ([]lb.Problem, error) {
	started := time.Now()
	outcome, err := l.o.Dataplane.Apply(ctx, next, changes)
	elapsed := time.Since(started)
	l.o.Metrics.applied(outcome, err, elapsed)
	if err != nil {
		return nil, err
	}

	l.failures, l.failed = 0, nil
	l.observeDirty = true
	if !l.since.IsZero() {
		l.o.Metrics.lag(time.Since(l.since))
	}
	l.log.Debug("applied configuration", "result", outcome.Result, "reason", outcome.Reason, "listeners", len(next.Listeners), "duration", elapsed)
	return outcome.Rejected, nil
}

// retryRejected schedules the next attempt to open the rejected ports.
func (l *loop) retryRejected(previous, rejected []lb.Problem) {
	switch {
	case len(rejected) == 0:
		l.retry = rejectionRetry{}
	case !slices.Equal(previous, rejected):
		logRejections(l.log, rejected)
		l.retry.restart(l.o.env)
	case !time.Now().Before(l.retry.at): // This was the scheduled retry.
		l.retry.backOff(l.o.env)
	}
}

func logRejections(log *slog.Logger, rejected []lb.Problem) {
	for _, p := range rejected {
		level, text := slog.LevelWarn, "data plane rejected a port or route"
		if p.Effect == lb.Degraded {
			level, text = slog.LevelInfo, "data plane serves a port without one of its settings"
		}
		log.Log(context.Background(), level, text,
			"tenant", p.Object.Namespace, strings.ToLower(p.Object.Kind), p.Object.Name, "port", p.Object.Port,
			"reason", p.Reason, "message", p.Message)
	}
}

// onApplyFailed schedules a retry of base, and reports err.
func (l *loop) onApplyFailed(base *lb.Config, err error) {
	l.failed, l.attempted = base, time.Now()
	l.retry.at = l.attempted.Add(l.o.env.retryDelay(minApplyBackoff, maxApplyBackoff, l.failures))
	l.failures++
	l.log.Error("failed to apply configuration", "err", err, "failures", l.failures)
	if l.state == nil {
		return
	}

	failed := *l.state
	failed.ApplyError = err
	l.state = &failed
	l.publish(report.Update{State: l.state, Lazy: true}, lb.Changes{})
}

func (l *loop) updateProbes(next *lb.Config) {
	probes, distinct, changed := l.probes.update(next)
	if !changed {
		return
	}
	l.o.Checker.SetRateLimits(checkRateLimits(next))
	l.o.Checker.SetProbes(probes)
	l.prunePresumedHealth(probes)
	l.o.Metrics.probes(distinct)
}
