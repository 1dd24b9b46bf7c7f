package proxy

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/wake"
)

const (
	// initialSyncTimeout is how long a starting proxy waits for the hub's objects before it serves
	// the configuration saved on disk.
	initialSyncTimeout = 500 * time.Millisecond
	// Ports that the data plane could not open are retried with backoff in this range.
	minRejectedBackoff = time.Second
	maxRejectedBackoff = 10 * time.Second
	// A failed data plane update is retried with a backoff between these limits. If the configuration
	// has changed since the failure, the delay is only minApplyBackoff.
	minApplyBackoff = 100 * time.Millisecond
	maxApplyBackoff = 5 * time.Second
)

// source is where the loop takes its configuration from. The loop switches sources in the order of
// the constants below, and never switches back.
type source int

const (
	// sourceNone means that the proxy has no configuration yet, while it waits briefly for the hub at
	// startup.
	sourceNone source = iota
	// sourceCheckpoint means that the proxy serves the configuration saved on disk, if any.
	sourceCheckpoint
	// sourceHub means that the configuration comes from the hub. The loop switches to it once every
	// kind has been listed and the proxy has registered.
	sourceHub
)

// loop builds and applies the configuration. It runs in a single goroutine.
type loop struct {
	o        Options
	log      *slog.Logger
	inbox    *watch.Inbox
	self     *watch.Self
	reporter *report.Reporter
	ready    *atomic.Bool

	builder Builder
	store   *recovery.Store
	index   *report.Index
	probes  probeTracker
	// checkpointConfig is the configuration restored from the checkpoint file, and checkpointBuilder
	// builds it. Each is nil if there is no checkpoint, or once the loop no longer needs the field.
	checkpointBuilder  Builder
	checkpointConfig   *lb.Config
	checkpointVersions watch.Versions
	// diagnosed holds the last result of the diagnoser.
	diagnosed map[lb.ObjectRef]lb.Problem
	// dnsNames holds the DNS names of targets that are being resolved.
	dnsNames map[lb.TenantID][]string

	source source
	// syncDeadline is when a starting proxy stops waiting for the initial sync with the hub. The
	// field is reset to zero after that time.
	syncDeadline time.Time
	// fenceUnknown is true at startup until the proxy has read its spec.fenced field, which takes it
	// out of service. The saved configuration is not served until then.
	fenceUnknown bool
	// built caches the configuration built from the hub's objects. It is reset to nil when it needs
	// to be rebuilt.
	built    *lb.Config
	versions watch.Versions
	// changes holds the latest unapplied change of each object. since is when the oldest arrived.
	changes map[changeKey]watch.Change
	since   time.Time

	// applied is the last applied Config. base is the same Config without health check results.
	base    *lb.Config
	applied *lb.Config
	state   *report.State
	// fenced is the spec.fenced value in effect; while it is set, the proxy serves nothing.
	// unverified is true until the proxy has checked that the hub was not restored or replaced.
	fenced     *v1alpha1.Fence
	unverified bool

	healthDirty, observeDirty bool
	// These fields provide the health of targets whose health checks have not run yet.
	// inheritedHealth holds results from before the restart. presumedHealth holds the assumed health
	// of new targets and of targets whose health check settings changed.
	inheritedHealth, presumedHealth lb.Health
	inheritedUntil                  time.Time
	// calls carries functions that the loop runs between reconciles.
	calls chan func()
	// retryAt is when to call Dataplane.Apply again after it failed or rejected some ports.
	retryAt    time.Time
	failures   int
	rejections int
	failed     *lb.Config // the Config of the last failed Apply, without health check results
	attempted  time.Time  // the time of the last failed Apply
}

type changeKey struct {
	resource watch.Resource
	key      watch.Key
}

// newLoop returns a loop that starts from the checkpoint g, which may be nil.
func (p *Proxy) newLoop(r *report.Reporter, g *checkpoint.Checkpoint) *loop {
	o := p.o
	l := &loop{source: sourceNone, o: o, log: o.Logger, inbox: p.inbox, self: p.self, reporter: r, ready: &p.ready, builder: o.NewBuilder(), index: report.NewIndex(o.Pool, o.Addresses), changes: map[changeKey]watch.Change{}, calls: make(chan func())}
	l.builder.SetLocalAddresses(o.local)
	var saved watch.Objects
	if g != nil {
		saved, l.checkpointVersions, l.checkpointBuilder = g.Objects, g.Versions, o.NewBuilder()
		l.checkpointBuilder.SetLocalAddresses(o.local)
		for c := range saved.All {
			l.checkpointBuilder.Set(c.Object)
			l.recordChange(c)
		}
		l.checkpointConfig, l.fenceUnknown = l.buildConfig(l.checkpointBuilder), true
	}
	l.store = recovery.NewStore(o.Pool, saved)
	if g != nil && g.Hub.Frozen != "" {
		l.source = sourceCheckpoint // The checkpoint has the configuration to serve, so do not wait for the hub.
	}
	return l
}

// buildConfig builds a Config with the current addresses of the targets' DNS names.
func (l *loop) buildConfig(b Builder) *lb.Config {
	p := b.Config()
	if l.o.Names == nil {
		return p
	}
	if names := b.Names(); !maps.EqualFunc(names, l.dnsNames, slices.Equal[[]string]) {
		l.dnsNames = names
		l.o.Names.SetNames(names)
	}
	b.SetNames(l.o.Names.Addresses())
	return b.Config()
}

func (l *loop) onAddressesChanged() {
	l.built, l.healthDirty = nil, true
	if l.source != sourceHub && l.checkpointConfig != nil {
		l.checkpointConfig = l.buildConfig(l.checkpointBuilder)
	}
}

func (l *loop) start(ctx context.Context) error {
	drift, err := l.o.Dataplane.Recover(ctx, l.checkpointConfig)
	if err != nil {
		return err
	}
	l.log.Info("compared the ports served on this host with the saved configuration", "missing", drift.Missing, "unexpected", drift.Unexpected)
	l.syncDeadline = time.Now().Add(initialSyncTimeout)
	wake.Signal(l.self.WakeLoop)
	return nil
}

// run reconciles after every event until ctx is done. Keep the set of events in sync with
// Stepper.StepLoop, the single-step version of this loop.
func (l *loop) run(ctx context.Context) error {
	if err := l.start(ctx); err != nil {
		return err
	}
	var names, announced, httpChanged, httpStale, fenceRead <-chan struct{}
	if l.o.HTTP != nil {
		httpChanged, httpStale = l.o.HTTP.Changed(), l.o.HTTP.Stale()
	}
	if l.o.Announcer != nil {
		announced = l.o.Announcer.Changed()
	}
	if l.o.Names != nil {
		names = l.o.Names.Changed()
	}
	if l.fenceUnknown {
		fenceRead = l.startFenceCheck(ctx)
	}
	for {
		select {
		case <-ctx.Done():
		case <-l.inbox.Changed():
		case <-l.self.WakeLoop:
		case <-l.o.Checker.Changed():
			l.healthDirty = true
		case <-l.o.Dataplane.Changed():
			l.observeDirty = true
		case <-httpChanged:
			l.observeDirty = true
		case <-httpStale:
			if l.applied != nil {
				l.retryAt = time.Now()
			}
		case <-names:
			l.onAddressesChanged()
		case <-fenceRead:
			l.fenceUnknown, fenceRead = false, nil
		case <-wake.At(l.due()):
		case <-announced:
			l.reportFailures(true)
			continue
		case f := <-l.calls:
			f()
			continue
		}
		if ctx.Err() != nil {
			return nil
		}
		l.reconcile(ctx)
	}
}

// do runs f in the loop's goroutine and waits for it. It returns false if ctx is done first.
func (l *loop) do(ctx context.Context, f func()) bool {
	done := make(chan struct{})
	select {
	case l.calls <- func() { defer close(done); f() }:
		<-done
		return true
	case <-ctx.Done():
		return false
	}
}

// due returns the time of the next scheduled reconcile: the initial sync deadline or the next
// retry, whichever is earlier.
func (l *loop) due() time.Time { return wake.Earlier(l.syncDeadline, l.retryAt) }

// reconcile applies all pending changes and submits the result to the reporter.
func (l *loop) reconcile(ctx context.Context) {
	if wake.Due(l.syncDeadline) {
		l.source, l.syncDeadline = max(l.source, sourceCheckpoint), time.Time{}
	}
	self := l.self.State() // Read the Proxy before processInbox checks for a hub restore. Otherwise, an undetected restore could clear spec.fenced and put this proxy back in service.
	l.processInbox(self)
	self.Fence = l.effectiveFence(self, !l.store.InSync())
	base := l.desiredConfig(self)
	if base == nil || !l.mayApply(base) {
		return
	}
	state := &report.State{FromHub: l.source == sourceHub, Fence: self.Fence, Decommissioning: self.Decommissioning, Frozen: l.store.Frozen(), Generation: l.store.Generation(), Epoch: l.store.Epoch()}
	modeChanged := l.state == nil || l.state.FromHub != state.FromHub || (l.state.Fence == nil) != (state.Fence == nil) || l.state.Decommissioning != state.Decommissioning ||
		(l.state.Frozen == nil) != (state.Frozen == nil) || l.state.Generation != state.Generation || l.state.Epoch != state.Epoch
	p := report.Update{State: state, Health: l.healthDirty, Urgent: modeChanged, Removal: modeChanged}
	if !modeChanged && l.state.Frozen != state.Frozen {
		modeChanged, p.Urgent = true, true
	}
	if l.source == sourceHub {
		state.Versions = l.versions
		p.Changes, p.Lazy = slices.Collect(maps.Values(l.changes)), len(l.changes) > 0
	}
	if l.state != nil {
		p.Urgent = p.Urgent || (l.state.Versions == watch.Versions{}) != (state.Versions == watch.Versions{})
		state.Rejected, state.Observation, state.Failures = l.state.Rejected, l.state.Observation, l.state.Failures
	}

	forced := wake.Due(l.retryAt)
	var frontends []lb.FrontendChange
	if base != l.base || l.healthDirty || forced || l.failures > 0 {
		if base != l.base {
			l.presumeHealth(base)
		}
		next := *base
		next.Health = l.currentHealth()
		changes := lb.Diff(l.applied, &next)
		if l.applied == nil || !changes.Empty() || forced {
			if !l.apply(ctx, &next, changes, state) {
				l.failed, l.attempted = base, time.Now()
				return
			}
			l.observeDirty = true
			if isStructural(&changes) {
				l.builder.SetLastGood(&next)
			}
		}
		p.Urgent = p.Urgent || isStructural(&changes) || l.servedObjectChanged(&next) || !slices.Equal(state.Rejected, l.state.Rejected)
		p.Removal = p.Removal || removesOrModifies(&changes)
		p.Health = p.Health || len(changes.Health) > 0
		l.base, l.applied, frontends = base, &next, slices.Concat(changes.Frontends, changes.HTTPFrontends)
		if all, distinct, changed := l.probes.update(&next); changed {
			l.o.Checker.SetRateLimits(checkRateLimits(&next))
			l.o.Checker.SetProbes(all)
			l.prunePresumedHealth(all)
			l.o.Metrics.probes(distinct)
		}
		l.o.Metrics.recordConfig(&next)
	} else if !modeChanged && !p.Lazy && !l.observeDirty && l.state.Versions == state.Versions {
		return
	}
	if l.observeDirty {
		state.Observation = l.observe()
	}
	state.Config = l.applied
	l.index.Describe(state)
	l.state, l.healthDirty, l.observeDirty = state, false, false
	l.announce(frontends)
	if l.source == sourceHub {
		l.since = time.Time{}
		l.hintHealth()
		clear(l.changes)
	}
	l.ready.Store(true)
	l.reporter.Submit(p)
}

func (l *loop) observe() dataplane.Observation {
	if l.o.HTTP == nil {
		return l.o.Dataplane.Observe()
	}
	return l.o.Dataplane.Observe().Add(l.o.HTTP.Observe())
}

// effectiveFence returns the spec.fenced value to enforce. Setting the field stops traffic
// immediately. Clearing it takes effect only once the proxy is in sync with the hub, so that it
// does not resume serving addresses that were reallocated in the meantime.
func (l *loop) effectiveFence(self watch.SelfState, outOfSync bool) *v1alpha1.Fence {
	if self.Fence != nil || !outOfSync && self.Known && !l.unverified {
		l.fenced = self.Fence
	}
	return l.fenced
}

// processInbox updates the object store and the configuration builder with the pending watch
// events.
func (l *loop) processInbox(self watch.SelfState) {
	d := l.inbox.Take()
	l.unverified = !d.Verified
	if l.effectiveFence(self, !l.store.InSync() || d.Generation != l.store.Generation()) != nil {
		l.store.Unfreeze()
		d.Frozen, d.ResyncedEpoch = nil, 0
	}
	previous := l.store.Frozen()
	changes := l.store.Apply(d)
	l.o.Metrics.recordRetained(l.store.Retained())
	if previous != nil && l.store.Frozen() == nil {
		l.log.Info("resynchronized with the hub", "epoch", l.store.Epoch())
	}
	if l.store.InSync() {
		l.inbox.Adopt(l.store.Generation(), l.store.Epoch(), l.store.ResyncedEpoch())
	}
	for _, c := range changes {
		l.recordChange(c)
		l.changes[changeKey{c.Resource, c.Key}] = c
	}
	if len(changes) > 0 {
		l.built = nil
		if l.since.IsZero() {
			l.since = d.Since
		}
	}
	l.versions = l.store.Versions(d.Versions)
	if l.source != sourceHub && d.Complete && self.Known {
		l.source, l.checkpointBuilder = sourceHub, nil
		l.log.Info("initial sync with the hub completed")
	}
}

func (l *loop) recordChange(c watch.Change) {
	if c.Object != nil {
		l.builder.Set(c.Object)
	} else {
		deleted := c.Resource.New()
		deleted.SetNamespace(c.Key.Namespace)
		deleted.SetName(c.Key.Name)
		l.builder.Delete(deleted)
	}
	l.index.Apply(c)
}

// desiredConfig returns the Config to apply, without health results, or nil if none is available
// yet.
func (l *loop) desiredConfig(self watch.SelfState) *lb.Config {
	switch {
	case self.Fence != nil: // spec.fenced stops all traffic, even before the initial sync.
		if l.state == nil || l.state.Fence == nil {
			if !self.Decommissioning {
				l.log.Error("proxy serves no traffic because spec.fenced marks it as out of service", "by", self.Fence.By, "reason", self.Fence.Reason)
			}
			l.checkpointConfig = nil
			return &lb.Config{}
		}
		return l.base
	case l.source == sourceCheckpoint && !l.fenceUnknown && l.checkpointConfig != nil:
		switch {
		case l.base == l.checkpointConfig:
		case l.inbox.Frozen() != nil:
			l.log.Warn("hub was restored or replaced; serving the configuration from the checkpoint file")
		default:
			l.log.Warn("hub is unreachable; serving the configuration from the checkpoint file")
		}
		return l.checkpointConfig
	case l.source != sourceHub:
		return nil
	}
	if l.built == nil {
		started := time.Now()
		l.built = l.buildConfig(l.builder)
		l.o.Metrics.built(time.Since(started))
	}
	return l.built
}

// mayApply returns false during the backoff after a failed Apply. A changed Config shortens the
// backoff.
func (l *loop) mayApply(base *lb.Config) bool {
	if l.failures == 0 {
		return true
	}
	if base != l.failed {
		l.retryAt = wake.Earlier(l.retryAt, l.attempted.Add(minApplyBackoff))
	}
	return !time.Now().Before(l.retryAt)
}

// retryDelay returns an exponential delay, shortened at random by up to a quarter.
func (l *loop) retryDelay(initial, limit time.Duration, retries int) time.Duration {
	return l.o.env.Jitter(backoff.Exponential(initial, limit, retries), 0.75, 1)
}

// apply passes next to the data plane. On failure, it schedules a retry and returns false.
func (l *loop) apply(ctx context.Context, next *lb.Config, changes lb.Changes, state *report.State) bool {
	started := time.Now()
	outcome, err := l.o.Dataplane.Apply(ctx, next, changes)
	l.o.Metrics.applied(outcome, err, time.Since(started))
	if err != nil {
		if ctx.Err() != nil {
			return false
		}
		l.retryAt = time.Now().Add(l.retryDelay(minApplyBackoff, maxApplyBackoff, l.failures))
		l.failures++
		l.log.Error("failed to apply configuration", "err", err, "failures", l.failures)
		if l.state != nil {
			failed := *l.state
			failed.ApplyError = err
			l.state = &failed
			l.announce(nil)
			l.reporter.Submit(report.Update{State: l.state, Lazy: true})
		}
		return false
	}
	if l.o.HTTP != nil {
		outcome.Rejected = slices.Concat(outcome.Rejected, l.o.HTTP.Apply(ctx, next, changes, wake.Due(l.retryAt)))
	}
	l.failures, l.failed = 0, nil
	switch now := time.Now(); {
	case len(outcome.Rejected) == 0:
		l.retryAt, l.rejections = time.Time{}, 0
	case l.state == nil || !slices.Equal(l.state.Rejected, outcome.Rejected):
		l.retryAt, l.rejections = now.Add(l.retryDelay(minRejectedBackoff, maxRejectedBackoff, 0)), 0
	case !now.Before(l.retryAt): // The data plane rejected ports again on the scheduled retry.
		l.rejections++
		l.retryAt = now.Add(l.retryDelay(minRejectedBackoff, maxRejectedBackoff, l.rejections))
	}
	if !l.since.IsZero() {
		l.o.Metrics.lag(time.Since(l.since))
	}
	if l.state == nil || !slices.Equal(l.state.Rejected, outcome.Rejected) {
		for _, p := range outcome.Rejected {
			l.log.Warn("data plane rejected a port or route", "tenant", p.Object.Namespace, strings.ToLower(p.Object.Kind), p.Object.Name, "port", p.Object.Port, "reason", p.Reason, "message", p.Message)
		}
	}
	state.Rejected = outcome.Rejected
	l.log.Debug("applied configuration", "result", outcome.Result, "reason", outcome.Reason, "listeners", len(next.Listeners), "duration", time.Since(started))
	return true
}
