package proxy

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/wake"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

const (
	// initialSyncTimeout is how long the proxy waits for the initial lists before it serves the
	// checkpoint.
	initialSyncTimeout = 500 * time.Millisecond
	// Rejected ports are retried with backoff in this range, because they may have become free.
	refusedFrom = time.Second
	refusedUpTo = 10 * time.Second
	// A failed Apply is retried with backoff in this range. A changed Config waits only for the
	// minimum.
	failedFrom = 100 * time.Millisecond
	failedUpTo = 5 * time.Second
)

// source is where the loop takes its configuration from. It only advances.
type source int

const (
	// sourceNone serves nothing while the proxy waits briefly for the hub.
	sourceNone source = iota
	// sourceCheckpoint serves the checkpoint, if there is one.
	sourceCheckpoint
	// sourceHub starts once every kind has been listed and the proxy has registered.
	sourceHub
)

// loop builds and applies the configuration. It runs in a single goroutine.
type loop struct {
	o        Options
	log      *slog.Logger
	inbox    *watch.Inbox
	own      *watch.Self
	reporter *report.Reporter
	ready    *atomic.Bool

	builder Builder
	picture *recovery.Store
	watched *report.Index
	probes  probes
	// checkpointBuilder builds checkpointConfig. Each is nil if there is no checkpoint or it is no
	// longer needed.
	filing Builder
	filed  *lb.Program
	// dnsNames are the target names that are being resolved.
	wanted map[lb.TenantID][]string

	source source
	// syncDeadline ends sourceNone. It is zero once it has passed.
	syncDeadline time.Time
	// fenceUnknown blocks the checkpoint while the hub is asked whether this proxy is fenced.
	fenceUnknown bool
	// built caches the Config for the hub's objects. It is nil after a change.
	built    *lb.Program
	versions watch.Versions
	// changes holds the latest unapplied change of each object. since is when the oldest arrived.
	changes map[changed]watch.Change
	since   time.Time

	// base and applied are the last applied Config, without and with health results.
	base    *lb.Program
	applied *lb.Program
	state   *report.State
	// fenced is the fence in effect, if any. unverified is true if the hub's identity was unverified
	// in the last reconcile.
	fenced *v1alpha1.Fence
	unsure bool

	healthDirty, observeDirty bool
	hand
	// retryAt is when a failed or partly rejected Apply is retried.
	again     time.Time
	failures  int
	refusals  int
	failed    *lb.Program // the Config of the last failed Apply, without health
	attempted time.Time   // the time of the last failed Apply
}

// changeKey identifies the object of a Change.
type changed struct {
	resource watch.Resource
	key      watch.Key
}

// newLoop returns a loop that starts from the checkpoint g, which may be nil.
func (p *Proxy) newLoop(r *report.Reporter, g *checkpoint.Checkpoint, role role) *loop {
	o := p.o
	l := &loop{o: o, log: o.Logger, inbox: p.inbox, own: p.own, reporter: r, ready: &p.ready, builder: o.NewBuilder(), watched: report.NewIndex(o.Pool, o.Addresses), changes: map[changed]watch.Change{}, hand: newHand()}
	l.role = role
	var saved watch.Objects
	if g != nil {
		saved, l.filing = g.Objects, o.NewBuilder()
		for c := range saved.All {
			l.filing.Set(c.Object)
			l.note(c)
		}
		l.filed, l.fenceUnknown = l.program(l.filing), role == coldStarted
	}
	l.picture = recovery.NewStore(o.Pool, saved)
	if role == hotStarted || g != nil && g.Hub.Frozen != "" {
		l.source = sourceCheckpoint // The checkpoint has the configuration to serve, so do not wait for the hub.
	}
	return l
}

// buildConfig builds a Config with the current addresses of the targets' DNS names.
func (l *loop) program(b Builder) *lb.Program {
	p := b.Program()
	if l.o.Names == nil {
		return p
	}
	if names := b.Names(); !maps.EqualFunc(names, l.wanted, slices.Equal[[]string]) {
		l.wanted = names
		l.o.Names.SetNames(names)
	}
	b.SetNames(l.o.Names.Addresses())
	return b.Program()
}

// onDNSChange invalidates the Config after a DNS result changes.
func (l *loop) renamed() {
	l.built, l.healthDirty = nil, true
	if l.source != sourceHub && l.filed != nil {
		l.filed = l.program(l.filing)
	}
}

// start inspects the data plane and schedules the first reconcile.
func (l *loop) start(ctx context.Context) error {
	drift, err := l.o.Dataplane.Recover(ctx, l.filed)
	if err != nil {
		return err
	}
	l.log.Info("inspected existing data plane state", "missing", drift.Missing, "unexpected", drift.Foreign)
	l.syncDeadline = time.Now().Add(initialSyncTimeout)
	wake.Signal(l.own.WakeLoop)
	return nil
}

// run reconciles after every event until ctx is done. Stepper.StepLoop polls the same events.
func (l *loop) run(ctx context.Context) error {
	if err := l.start(ctx); err != nil {
		return err
	}
	var names, fenceRead <-chan struct{}
	if l.o.Names != nil {
		names = l.o.Names.Changed()
	}
	if l.fenceUnknown {
		fenceRead = l.askFence(ctx)
	}
	for {
		select {
		case <-ctx.Done():
		case <-l.inbox.Changed():
		case <-l.own.WakeLoop:
		case <-l.o.Checker.Changed():
			l.healthDirty = true
		case <-l.o.Dataplane.Changed():
			l.observeDirty = true
		case <-names:
			l.renamed()
		case <-fenceRead:
			l.fenceUnknown, fenceRead = false, nil
		case <-wake.At(l.due()):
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

// due returns when the loop reconciles next without an event.
func (l *loop) due() time.Time { return wake.Earlier(l.syncDeadline, l.again) }

// reconcile applies all pending changes and submits the result to the reporter.
func (l *loop) reconcile(ctx context.Context) {
	if wake.Due(l.syncDeadline) {
		l.source, l.syncDeadline = max(l.source, sourceCheckpoint), time.Time{}
	}
	own := l.own.State() // Read before the inbox, so that a hub change that cleared the fence is seen too.
	l.takeIn(own)
	own.Fence = l.fence(own, !l.picture.InSync())
	base := l.choose(own)
	if base == nil || !l.mayApply(base) {
		return
	}
	state := &report.State{FromHub: l.source == sourceHub, Fence: own.Fence, Leaving: own.Leaving, Frozen: l.picture.Frozen(), Generation: l.picture.Generation(), Epoch: l.picture.Epoch()}
	turned := l.state == nil || l.state.FromHub != state.FromHub || (l.state.Fence == nil) != (state.Fence == nil) || l.state.Leaving != state.Leaving ||
		(l.state.Frozen == nil) != (state.Frozen == nil) || l.state.Generation != state.Generation || l.state.Epoch != state.Epoch
	p := report.Update{State: state, Health: l.healthDirty, Urgent: turned, Removal: turned}
	if !turned && l.state.Frozen != state.Frozen {
		turned, p.Urgent = true, true
	}
	if l.source == sourceHub {
		state.Versions = l.versions
		p.Changes, p.Lazy = slices.Collect(maps.Values(l.changes)), len(l.changes) > 0
	}
	if l.state != nil {
		p.Urgent = p.Urgent || (l.state.Versions == watch.Versions{}) != (state.Versions == watch.Versions{})
		state.Refused, state.Observation, state.Failures = l.state.Refused, l.state.Observation, l.state.Failures
	}

	forced := wake.Due(l.again)
	if base != l.base || l.healthDirty || forced || l.failures > 0 {
		if base != l.base {
			l.carry(base)
		}
		next := *base
		next.Health = l.verdicts()
		changes := lb.Diff(l.applied, &next)
		if l.applied == nil || !changes.Empty() || forced {
			if !l.apply(ctx, &next, changes, state) {
				l.failed, l.attempted = base, time.Now()
				return
			}
			l.observeDirty = true
			if structural(&changes) {
				l.builder.SetLastGood(&next)
			}
		}
		p.Urgent = p.Urgent || structural(&changes) || l.touches(&next) || !slices.Equal(state.Refused, l.state.Refused)
		p.Removal = p.Removal || removes(&changes)
		p.Health = p.Health || len(changes.Health) > 0
		l.base, l.applied = base, &next
		if all, distinct, changed := l.probes.update(&next); changed {
			if l.role != replaced {
				l.o.Checker.SetProbes(all)
			}
			l.uncarry(all)
			l.o.Metrics.probes(distinct)
		}
		l.o.Metrics.program(&next)
	} else if !turned && !p.Lazy && !l.observeDirty && l.state.Versions == state.Versions {
		return
	}
	if l.observeDirty {
		state.Observation = l.o.Dataplane.Observe()
	}
	state.Program = l.applied
	l.watched.Describe(state)
	l.state, l.healthDirty, l.observeDirty = state, false, false
	if l.source == sourceHub {
		l.since = time.Time{}
		clear(l.changes)
	}
	if !l.ready.Swap(true) {
		close(l.first)
	}
	l.tell(p)
}

// effectiveFence returns the fence to enforce. A new fence takes effect immediately. It is lifted
// only when the hub is verified and its objects are in sync, because the store may otherwise still
// hold addresses that were reallocated.
func (l *loop) fence(own watch.SelfState, behind bool) *v1alpha1.Fence {
	if own.Fence != nil || !behind && own.Known && !l.unsure {
		l.fenced = own.Fence
	}
	return l.fenced
}

// processInbox passes pending watch events through the store to the builder.
func (l *loop) takeIn(own watch.SelfState) {
	d := l.inbox.Take()
	l.unsure = !d.Verified
	if l.fence(own, !l.picture.InSync() || d.Generation != l.picture.Generation()) != nil {
		l.picture.Unfreeze()
		d.Frozen, d.ResyncedEpoch = nil, 0
	}
	was := l.picture.Frozen()
	changes := l.picture.Apply(d)
	if was != nil && l.picture.Frozen() == nil {
		l.log.Info("resynchronized with the hub", "epoch", l.picture.Epoch())
	}
	if l.picture.InSync() {
		l.inbox.Adopt(l.picture.Generation(), l.picture.Epoch(), l.picture.ResyncedEpoch())
	}
	for _, c := range changes {
		l.note(c)
		l.changes[changed{c.Resource, c.Key}] = c
	}
	if len(changes) > 0 {
		l.built = nil
		if l.since.IsZero() {
			l.since = d.Since
		}
	}
	l.versions = l.picture.Versions(d.Versions)
	if l.source != sourceHub && d.Complete && own.Known {
		l.source, l.filing = sourceHub, nil
		l.log.Info("initial sync with the hub completed")
	}
}

// recordChange passes a change to the builder and the report index.
func (l *loop) note(c watch.Change) {
	if c.Object != nil {
		l.builder.Set(c.Object)
	} else {
		deleted := c.Resource.New()
		deleted.SetNamespace(c.Key.Namespace)
		deleted.SetName(c.Key.Name)
		l.builder.Delete(deleted)
	}
	l.watched.Apply(c)
}

// desiredConfig returns the Config to apply, without health results, or nil if none is available
// yet.
func (l *loop) choose(own watch.SelfState) *lb.Program {
	switch {
	case own.Fence != nil: // A fence overrides the checkpoint, even before the initial sync.
		if l.state == nil || l.state.Fence == nil {
			if !own.Leaving {
				l.log.Error("proxy is fenced (spec.fenced is set) and serves no traffic", "by", own.Fence.By, "reason", own.Fence.Reason)
			}
			l.filed = nil
			return &lb.Program{}
		}
		return l.base
	case l.source == sourceCheckpoint && !l.fenceUnknown && l.filed != nil:
		switch {
		case l.base == l.filed:
		case l.role == hotStarted:
			l.log.Info("serving the previous process's configuration")
		case l.inbox.Frozen() != nil:
			l.log.Warn("hub was restored or replaced; serving the configuration from the checkpoint")
		default:
			l.log.Warn("hub is unreachable; serving the configuration from the checkpoint")
		}
		return l.filed
	case l.source != sourceHub:
		return nil
	}
	if l.built == nil {
		began := time.Now()
		l.built = l.program(l.builder)
		l.o.Metrics.built(time.Since(began))
	}
	return l.built
}

// mayApply returns false during the backoff after a failed Apply. A changed Config shortens the
// backoff.
func (l *loop) mayApply(base *lb.Program) bool {
	if l.failures == 0 {
		return true
	}
	if base != l.failed {
		l.again = wake.Earlier(l.again, l.attempted.Add(failedFrom))
	}
	return !time.Now().Before(l.again)
}

// retryDelay returns an exponential delay, shortened at random by up to a quarter.
func (l *loop) retryDelay(initial, limit time.Duration, retries int) time.Duration {
	return l.o.env.Jitter(backoff.Exponential(initial, limit, retries), 0.75, 1)
}

// apply passes next to the data plane. On failure, it schedules a retry and returns false.
func (l *loop) apply(ctx context.Context, next *lb.Program, changes lb.Changes, state *report.State) bool {
	began := time.Now()
	outcome, err := l.o.Dataplane.Apply(ctx, next, changes)
	l.o.Metrics.applied(outcome, err, time.Since(began))
	if err != nil {
		if ctx.Err() != nil {
			return false
		}
		l.again = time.Now().Add(l.retryDelay(failedFrom, failedUpTo, l.failures))
		l.failures++
		l.log.Error("failed to apply configuration", "err", err, "failures", l.failures)
		if l.state != nil {
			failed := *l.state
			failed.ApplyError = err
			l.state = &failed
			l.tell(report.Update{State: l.state, Lazy: true})
		}
		return false
	}
	l.failures, l.failed = 0, nil
	switch now := time.Now(); {
	case len(outcome.Refused) == 0:
		l.again, l.refusals = time.Time{}, 0
	case l.state == nil || !slices.Equal(l.state.Refused, outcome.Refused):
		l.again, l.refusals = now.Add(l.retryDelay(refusedFrom, refusedUpTo, 0)), 0
	case !now.Before(l.again): // The scheduled retry was rejected again.
		l.refusals++
		l.again = now.Add(l.retryDelay(refusedFrom, refusedUpTo, l.refusals))
	}
	if !l.since.IsZero() {
		l.o.Metrics.lag(time.Since(l.since))
	}
	if l.state == nil || !slices.Equal(l.state.Refused, outcome.Refused) {
		for _, p := range outcome.Refused {
			l.log.Warn("data plane rejected a port", "tenant", p.Object.Namespace, "loadbalancer", p.Object.Name, "port", p.Object.Port, "reason", p.Reason, "message", p.Message)
		}
	}
	state.Refused = outcome.Refused
	l.log.Debug("applied configuration", "result", outcome.How, "reason", outcome.Because, "listeners", len(next.Listeners), "duration", time.Since(began))
	return true
}
