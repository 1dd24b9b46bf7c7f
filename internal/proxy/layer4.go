package proxy

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/util/sets"
)

// layer4Updater owns the record of what the layer 4 data plane serves, and the schedule of retries after
// it failed or rejected ports. Only the loop's goroutine uses it.
type layer4Updater struct {
	dataplane dataplane.Dataplane
	env       Environment
	log       *slog.Logger
	metrics   *Metrics

	// applied is the last applied Config. base is the same Config without health check results.
	base, applied *lb.Config
	// installed is what the data planes have: applied without the addresses in withheld. foreign is the
	// value of withheld for the next update.
	installed         *lb.Config
	withheld, foreign sets.Set[netip.Addr]

	// retry schedules the next Dataplane.Apply after it failed or rejected some ports.
	retry    rejectionRetry
	failures int
	// failed is the Config of the last failed Apply, without health check results. attempted is its time.
	failed    *lb.Config
	attempted time.Time
}

// layer4Plan describes one update of the data planes.
type layer4Plan struct {
	// These are the next values of layer4Updater's fields.
	base, applied, installed *lb.Config
	// changes leads to applied, and installedChanges to installed.
	changes, installedChanges lb.Changes
	// needsInstall is false if the data planes need not be called.
	needsInstall bool
}

func newLayer4Updater(o Options) *layer4Updater {
	return &layer4Updater{dataplane: o.Dataplane, env: o.env, log: o.Logger, metrics: o.Metrics}
}

// withhold sets the addresses that the next update omits, and reports whether an update is needed.
func (u *layer4Updater) withhold(foreign sets.Set[netip.Addr]) bool {
	u.foreign = foreign
	return !u.foreign.Equal(u.withheld)
}

// mayApply returns false during the backoff after a failed Apply. A changed Config shortens the
// backoff.
func (u *layer4Updater) mayApply(base *lb.Config) bool {
	if u.failures == 0 {
		return true
	}
	if base != u.failed {
		u.retry.at = wake.Earlier(u.retry.at, u.attempted.Add(minApplyBackoff))
	}
	return !time.Now().Before(u.retry.at)
}

// needsApply reports whether the data planes may differ from base, apart from health check results.
func (u *layer4Updater) needsApply(base *lb.Config) bool {
	return base != u.base || u.failures > 0 || wake.Due(u.retry.at) || !u.foreign.Equal(u.withheld)
}

// plan compares base, its health check results and its disconnected targets with what the data planes have.
func (u *layer4Updater) plan(base *lb.Config, health lb.Health, disconnected map[lb.PoolTarget]bool) layer4Plan {
	next := *base
	next.Health = health
	next.Disconnected = disconnected

	p := layer4Plan{
		base:      base,
		applied:   &next,
		installed: withoutAddresses(&next, u.foreign),
		changes:   lb.Diff(u.applied, &next),
	}
	p.installedChanges = p.changes
	if p.installed != p.applied || u.installed != u.applied {
		p.installedChanges = lb.Diff(u.installed, p.installed)
	}
	p.needsInstall = u.applied == nil || !p.installedChanges.Empty() || wake.Due(u.retry.at)
	return p
}

// install passes a plan to the layer 4 data plane, and returns the ports that it rejected.
func (u *layer4Updater) install(ctx context.Context, p layer4Plan) ([]lb.Problem, error) {
	started := time.Now()
	outcome, err := u.dataplane.Apply(ctx, p.installed, p.installedChanges)
	elapsed := time.Since(started)
	u.metrics.applied(outcome, err, elapsed)
	if err != nil {
		return nil, err
	}

	u.failures, u.failed = 0, nil
	u.log.Debug("applied configuration",
		"result", outcome.Result, "reason", outcome.Reason, "listeners", len(p.installed.Listeners), "duration", elapsed)
	return outcome.Rejected, nil
}

// commit records that a plan is in effect.
func (u *layer4Updater) commit(p layer4Plan) {
	u.base, u.applied = p.base, p.applied
	u.installed, u.withheld = p.installed, u.foreign
}

// retryFailed schedules the next attempt to apply base, which failed with err.
func (u *layer4Updater) retryFailed(base *lb.Config, err error) {
	u.failed, u.attempted = base, time.Now()
	u.retry.at = u.attempted.Add(u.env.retryDelay(minApplyBackoff, maxApplyBackoff, u.failures))
	u.failures++
	u.log.Error("failed to apply configuration", "err", err, "failures", u.failures)
}

// retryRejected schedules the next attempt to open the rejected ports. The backoff restarts if the problems
// differ from the previous ones, and grows only after a scheduled retry, not after an unrelated update.
func (u *layer4Updater) retryRejected(previous, rejected []lb.Problem) {
	switch {
	case len(rejected) == 0:
		u.retry = rejectionRetry{}
	case !slices.Equal(previous, rejected):
		logRejections(u.log, rejected)
		u.retry.restart(u.env)
	case !time.Now().Before(u.retry.at): // This was the scheduled retry.
		u.retry.backOff(u.env)
	}
}

// capDrainTimeouts reapplies the configuration with drain timeouts of at most timeout. Decommissioning calls
// it before it removes the frontends, so that their connections end within the requested time.
func (u *layer4Updater) capDrainTimeouts(ctx context.Context, timeout time.Duration) {
	if u.applied == nil {
		return
	}
	next := capDrainTimeouts(u.applied, timeout)
	installed := withoutAddresses(next, u.withheld)
	if _, err := u.dataplane.Apply(ctx, installed, lb.Diff(u.installed, installed)); err != nil {
		u.log.Warn("failed to shorten drain timeouts; remaining connections will be closed when decommissioning ends", "err", err)
		return
	}
	u.applied, u.installed = next, installed
}
