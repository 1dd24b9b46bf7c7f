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

// apply adds the health results to base, applies it to the layer 4 data plane, and requests an HTTP
// update. It records the outcome in update. On error, the previous Config remains in effect.
func (l *loop) apply(ctx context.Context, base *lb.Config, update *report.Update) (lb.Changes, error) {
	if base != l.layer4.base {
		l.health.presume(l.layer4.applied, base)
	}
	results := l.health.current()
	plan := l.layer4.plan(base, results, l.disconnector.update(base, results, time.Now()))
	update.State.PresumesHealth = len(l.health.presumed) > 0

	if plan.needsInstall {
		if err := l.install(ctx, plan, update); err != nil {
			return lb.Changes{}, err
		}
	}

	next, changes := plan.applied, plan.changes
	if isStructural(&changes) {
		l.configs.setLastGood(next)
	}
	update.Urgent = update.Urgent || isStructural(&changes) || l.pending.servedObjectChanged(next)
	update.Removal = update.Removal || removesOrModifies(&changes)
	update.Health = update.Health || len(changes.Health) > 0

	l.layer4.commit(plan)
	if l.o.Applied != nil {
		l.o.Applied(plan.installed)
	}
	l.health.updateFallbacks(next, l.configs.fallbacks)
	l.health.updateProbes(next)
	l.o.Metrics.recordConfig(next)
	return changes, nil
}

// install passes a plan to both data planes, and records the rejected layer 4 ports in update.
func (l *loop) install(ctx context.Context, plan layer4Plan, update *report.Update) error {
	frontends := slices.Concat(plan.installedChanges.Frontends, plan.installedChanges.HTTPFrontends)
	if l.o.Announcer != nil && len(frontends) > 0 {
		l.o.Announcer.Prepare(frontends)
	}

	rejected, err := l.layer4.install(ctx, plan)
	if err != nil {
		return err
	}

	l.observeDirty = true
	if !l.pending.since.IsZero() {
		l.o.Metrics.lag(time.Since(l.pending.since))
	}

	l.layer4.retryRejected(update.State.Rejected, rejected)
	update.Urgent = update.Urgent || !slices.Equal(update.State.Rejected, rejected)
	update.State.Rejected = rejected
	l.trackHTTP(l.layer4.installed, plan.installed, plan.installedChanges)
	return nil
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

// onApplyFailed schedules a retry of base, and publishes err with the last applied state. If nothing has been
// applied yet, there is no state to publish, and the error is only logged.
func (l *loop) onApplyFailed(base *lb.Config, err error) {
	l.layer4.retryFailed(base, err)
	if l.state == nil {
		return
	}

	failed := *l.state
	failed.ApplyError = err
	l.state = &failed
	l.publish(report.Update{State: l.state, Lazy: true}, lb.Changes{})
}
