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
	// initialSyncTimeout is how long the hub may take for its first view before the last-good file is served.
	initialSyncTimeout = 500 * time.Millisecond
	// refusedFrom and refusedUpTo bound the pause before what was refused is tried again: a port may have become free.
	refusedFrom = time.Second
	refusedUpTo = 10 * time.Second
	// failedFrom and failedUpTo bound the pause after an Apply that failed; a Program that changed meanwhile waits for the former only.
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

// loop is the proxy's one goroutine that builds and applies.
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
	// filing made filed, of the last-good file; nil: there is none, or it is not needed any more.
	filing Builder
	filed  *lb.Program
	// wanted are the names that are followed.
	wanted map[lb.TenantID][]string

	source source
	// syncDeadline ends sourceNone. It is zero once it has passed.
	syncDeadline time.Time
	// fenceUnknown blocks the checkpoint while the hub is asked whether this proxy is fenced.
	fenceUnknown bool
	// built is what the hub's objects make, while nothing changed since.
	built    *lb.Program
	versions watch.Versions
	// changes and since were taken from the Inbox and not yet applied; of each object the last change counts.
	changes map[changed]watch.Change
	since   time.Time

	// base and applied are the Program of the last Apply without and with health.
	base    *lb.Program
	applied *lb.Program
	state   *report.State
	// fenced is what kept this proxy from serving in the last turn; unsure: the hub was in doubt then.
	fenced *v1alpha1.Fence
	unsure bool

	healthDirty, observeDirty bool
	hand
	// again is when Apply is called again, whatever happens; failures or same refusals in a row make it later.
	again     time.Time
	failures  int
	refusals  int
	failed    *lb.Program // without health, what the last Apply failed with
	attempted time.Time   // when that was
}

// changed names the object of a Change.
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

// program builds, with what is known of the names that it takes.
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

// renamed takes in that names stand for something else, or can't be looked up.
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
	l.log.Info("data plane looked at", "missing", drift.Missing, "foreign", drift.Foreign)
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

// reconcile takes what is pending, and applies it.
func (l *loop) reconcile(ctx context.Context) {
	if wake.Due(l.syncDeadline) {
		l.source, l.syncDeadline = max(l.source, sourceCheckpoint), time.Time{}
	}
	own := l.own.State() // Before what was delivered: a fence that was forgotten with its hub is followed by a new era.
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

// fence is what keeps this proxy from serving, whether that was applied or not. A hub that is in doubt lifts no fence. When it has
// changed, that of the one before it counts until this hub's own Proxy, and all that is to be served, are known: what is shown
// meanwhile was fenced.
func (l *loop) fence(own watch.SelfState, behind bool) *v1alpha1.Fence {
	if own.Fence != nil || !behind && own.Known && !l.unsure {
		l.fenced = own.Fence
	}
	return l.fenced
}

// takeIn hands what was delivered to the builder.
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
		l.log.Info("what is served is the hub's again", "epoch", l.picture.Epoch())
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
		l.log.Info("first view of the hub is complete")
	}
}

// note builds from a change.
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

// choose returns the Program that should run, without health; nil: nothing is known yet.
func (l *loop) choose(own watch.SelfState) *lb.Program {
	switch {
	case own.Fence != nil: // That is known before the first view is complete, and the file must not be served.
		if l.state == nil || l.state.Fence == nil {
			if !own.Leaving {
				l.log.Error("proxy is fenced and serves nothing", "by", own.Fence.By, "reason", own.Fence.Reason)
			}
			l.filed = nil
			return &lb.Program{}
		}
		return l.base
	case l.source == sourceCheckpoint && !l.fenceUnknown && l.filed != nil:
		switch {
		case l.base == l.filed:
		case l.role == hotStarted:
			l.log.Info("serving what the process before this one serves")
		case l.inbox.Frozen() != nil:
			l.log.Warn("hub is not the one that is served; serving what the last-good file says")
		default:
			l.log.Warn("hub is away; serving what the last-good file says")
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

// mayApply says no while Apply fails: until its pause is over, which a changed Program shortens.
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

// apply hands next to the data plane; false: it failed and will be tried again.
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
		l.log.Error("program can't be applied", "err", err, "failures", l.failures)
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
	case !now.Before(l.again): // it was tried for that
		l.refusals++
		l.again = now.Add(l.retryDelay(refusedFrom, refusedUpTo, l.refusals))
	}
	if !l.since.IsZero() {
		l.o.Metrics.lag(time.Since(l.since))
	}
	if l.state == nil || !slices.Equal(l.state.Refused, outcome.Refused) {
		for _, p := range outcome.Refused {
			l.log.Warn("port is refused", "tenant", p.Object.Namespace, "loadbalancer", p.Object.Name, "port", p.Object.Port, "reason", p.Reason, "message", p.Message)
		}
	}
	state.Refused = outcome.Refused
	l.log.Debug("program applied", "how", outcome.How, "because", outcome.Because, "listeners", len(next.Listeners), "took", time.Since(began))
	return true
}
