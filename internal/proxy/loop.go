package proxy

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
)

const (
	// initialSyncTimeout is how long a starting proxy waits for the hub's objects before it serves
	// the configuration saved on disk.
	initialSyncTimeout = 500 * time.Millisecond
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

// loop builds and applies the configuration. It runs in a single goroutine, and decides the order in
// which its parts act. Other goroutines reach the parts through do.
type loop struct {
	o        Options
	log      *slog.Logger
	inbox    *watch.Inbox
	self     *watch.Self
	reporter *report.Reporter
	ready    *atomic.Bool
	// calls carries functions that the loop runs between reconciles.
	calls chan func()

	// restarted is true if an earlier process has left a checkpoint.
	restarted bool
	source    source
	// syncDeadline is when a starting proxy stops waiting for the initial sync with the hub. The
	// field is reset to zero after that time.
	syncDeadline time.Time

	store       *recovery.Store
	index       *report.Index
	pending     pendingChanges
	fence       fenceState
	allocations *allocationTracker
	configs     *configBuilder
	health      *healthTracker
	layer4      *layer4Updater
	http        *httpUpdater
	unconfirmed *httpChanges
	queue       *publishQueue

	disconnector *disconnector

	// state describes layer4.applied, without the results of the HTTP data plane.
	state *report.State
	// observeDirty is true if state.Observation may be outdated.
	observeDirty bool
	// diagnosed holds the last problems that the monitor found.
	diagnosed map[lb.ObjectRef]lb.Problem
	// repairErr is why the proxy cannot restore its rules or addresses, or nil.
	repairErr error
	// replyRoutingErr is why the proxy cannot install its rules for replies, or nil.
	replyRoutingErr error
}

// newLoop returns the proxy's main loop, which turns the hub's objects into configurations and applies them to
// the data planes. It starts from the objects in the checkpoint g, which may be nil.
func (p *Proxy) newLoop(r *report.Reporter, g *checkpoint.Checkpoint) *loop {
	o := p.o
	newBuilder := func() Builder {
		b := o.NewBuilder()
		b.SetLocalAddresses(o.local)
		return b
	}
	l := &loop{
		o:           o,
		log:         o.Logger,
		inbox:       p.inbox,
		self:        p.self,
		reporter:    r,
		ready:       &p.ready,
		calls:       make(chan func()),
		restarted:   g != nil,
		source:      sourceNone,
		index:       report.NewIndex(o.Pool, o.Addresses),
		allocations: newAllocationTracker(o.Announcer),
		configs:     &configBuilder{resolver: o.Names, metrics: o.Metrics, hub: newBuilder()},
		health:      newHealthTracker(o.Checker, o.Metrics),
		layer4:      newLayer4Updater(o),
		http:        newHTTPUpdater(o),
		unconfirmed: newHTTPChanges(),
		queue:       newPublishQueue(),

		disconnector: newDisconnector(o.Checker, o.Logger, o.Metrics),
	}

	var saved watch.Objects
	if g != nil {
		saved = g.Objects
		for c := range saved.All {
			l.trackChange(c)
		}
		l.configs.restore(newBuilder(), g)
		l.fence.unknown = true
	}
	l.store = recovery.NewStore(o.Pool, saved)
	if g != nil && g.Hub.Frozen != "" {
		l.source = sourceCheckpoint // The checkpoint has the configuration to serve, so do not wait for the hub.
	}
	return l
}

func (l *loop) fenceReader() fenceReader {
	return fenceReader{name: l.o.Name, hub: l.o.Hub, inbox: l.inbox, self: l.self, env: l.o.env, log: l.log}
}

func (l *loop) onAddressesChanged() {
	l.health.dirty = true
	l.configs.refresh()
}

// start lets the data plane inspect what a previous process left on the host, starts the wait for the initial
// sync with the hub, and triggers the first reconcile.
func (l *loop) start(ctx context.Context) error {
	drift, err := l.o.Dataplane.Recover(ctx, l.configs.checkpointConfig)
	if err != nil {
		return err
	}
	l.o.recordDataplane()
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
	defer l.http.wait()

	var names, announced, fenceRead <-chan struct{}
	if l.o.Announcer != nil {
		announced = l.o.Announcer.Changed()
	}
	if l.o.Names != nil {
		names = l.o.Names.Changed()
	}
	if l.fence.unknown {
		fenceRead = l.fenceReader().start(ctx)
	}
	for {
		select {
		case <-ctx.Done():
		case <-l.inbox.Changed():
		case <-l.self.WakeLoop:
		case <-l.o.Checker.Changed():
			l.health.dirty = true
		case <-l.o.Dataplane.Changed():
			l.observeDirty = true
		case <-l.http.dataplane.Changed():
			l.observeDirty = true
		case <-names:
			l.onAddressesChanged()
		case <-fenceRead:
			l.fence.unknown, fenceRead = false, nil
		case <-wake.At(l.due()):
		case <-l.http.dataplane.Stale():
			l.onHTTPStale(ctx)
			continue
		case result := <-l.http.results:
			l.onHTTPResult(ctx, result)
			continue
		case <-wake.At(l.httpDue()):
			l.onHTTPDeadline(ctx)
			continue
		case <-announced:
			l.reportFailures(true)
			if changed := l.layer4.withhold(l.o.Announcer.Foreign()); !changed {
				continue
			}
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

// due returns the time of the next scheduled reconcile: the initial sync deadline, the next retry,
// or the next look at failed API servers.
func (l *loop) due() time.Time {
	return wake.Earlier(wake.Earlier(l.syncDeadline, l.layer4.retry.at), l.disconnector.due)
}

// reconcile applies all pending changes and publishes the result. It does not wait for the HTTP data
// plane.
func (l *loop) reconcile(ctx context.Context) {
	if wake.Due(l.syncDeadline) {
		l.source = max(l.source, sourceCheckpoint)
		l.syncDeadline = time.Time{}
	}
	if l.disconnector.poll(l.layer4.applied, time.Now()) {
		l.health.dirty = true
	}

	// Read the Proxy before processInbox checks for a hub restore. Otherwise, an undetected restore
	// could clear spec.fenced and put this proxy back in service.
	self := l.self.State()
	l.processInbox(self)
	self.Fence = l.fence.update(self, !l.store.InSync())
	base := l.desiredConfig(self)
	if base == nil {
		return
	}
	l.applyTunnels(self)
	if !l.layer4.mayApply(base) {
		return
	}

	update := l.newUpdate(self)
	if !l.health.dirty && !l.layer4.needsApply(base) {
		if update.Urgent || update.Lazy || l.observeDirty || update.State.Versions != l.state.Versions {
			l.commit(ctx, update, lb.Changes{})
		}
		return
	}

	changes, err := l.apply(ctx, base, &update)
	switch {
	case err == nil:
		l.commit(ctx, update, changes)
	case ctx.Err() == nil:
		l.onApplyFailed(base, err)
	}
}

// newUpdate starts the Update that tells the reporter about this reconcile. It copies the data plane's
// results, such as rejected ports, from the previous State; apply and commit replace those that change. The
// Update is urgent if it is the first, or if the proxy's mode has changed, for example because it was fenced.
func (l *loop) newUpdate(self watch.SelfState) report.Update {
	state := &report.State{
		FromHub:         l.source == sourceHub,
		Fence:           self.Fence,
		Decommissioning: self.Decommissioning,
		Frozen:          l.store.Frozen(),
		Generation:      l.store.Generation(),
		Epoch:           l.store.Epoch(),
		RepairError:     l.repairErr,

		ReplyRoutingError: l.replyRoutingErr,
	}
	update := report.Update{State: state, Health: l.health.dirty}
	if state.FromHub {
		l.pending.describe(&update)
	}

	previous := l.state
	if previous == nil || modeChanged(previous, state) {
		update.Urgent, update.Removal = true, true
	}
	if previous == nil {
		return update
	}

	state.PresumesHealth = previous.PresumesHealth
	state.Rejected = previous.Rejected
	state.Observation = previous.Observation
	state.Failures = previous.Failures
	hadVersions := previous.Versions != watch.Versions{}
	hasVersions := state.Versions != watch.Versions{}
	if previous.Frozen != state.Frozen || hadVersions != hasVersions {
		update.Urgent = true
	}
	return update
}

// modeChanged reports whether the source of the configuration, or the reason to serve none, differs.
func modeChanged(a, b *report.State) bool {
	return a.FromHub != b.FromHub ||
		(a.Fence == nil) != (b.Fence == nil) ||
		a.Decommissioning != b.Decommissioning ||
		(a.Frozen == nil) != (b.Frozen == nil) ||
		a.Generation != b.Generation ||
		a.Epoch != b.Epoch
}

// commit ends a successful reconcile. It adds the applied Config and the open connections to update.State,
// makes that the current state, publishes it, and starts an HTTP update if one was requested.
func (l *loop) commit(ctx context.Context, update report.Update, changes lb.Changes) {
	state := update.State
	state.Config = l.layer4.applied
	state.Withheld = l.layer4.withheld
	if l.observeDirty {
		state.Observation = l.o.Dataplane.Observe()
	}
	if l.state == nil && l.restarted && l.o.Monitor != nil {
		l.diagnosed = l.o.Monitor.Resume(l.layer4.applied)
		state.Failures = l.diagnosed
	}
	l.index.Describe(state)
	l.state = state
	l.health.dirty, l.observeDirty = false, false

	if l.source == sourceHub {
		l.health.updateFallbacks(l.layer4.applied, l.configs.fallbacks)
		l.health.hint(l.layer4.applied, l.pending.latest)
		l.pending.reset()
	}
	l.publish(update, changes)
	l.startHTTP(ctx)
}

// observeHTTP returns the open HTTP connections, and one for each unconfirmed removal.
func (l *loop) observeHTTP() dataplane.Observation {
	return l.http.dataplane.Observe().Add(l.unconfirmed.observation())
}

// processInbox takes the pending watch events and passes them through the recovery.Store, which holds changes
// back if the hub was restored or replaced. The resulting changes go to the configuration builder and to
// l.pending. Once all kinds are listed and the proxy has registered, it switches the loop from the checkpoint
// to the hub.
func (l *loop) processInbox(self watch.SelfState) {
	d := l.inbox.Take()
	l.fence.unverified = !d.Verified
	fence := l.fence.update(self, !l.store.InSync() || d.Generation != l.store.Generation())
	if fence != nil {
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
		l.trackChange(c)
		l.configs.record(c)
		l.pending.add(c, d.Since)
	}
	l.pending.setVersions(l.store.Versions(d.Versions), d.Widened)

	if l.source != sourceHub && d.Complete && self.Known {
		l.source = sourceHub
		l.configs.leaveCheckpoint(l.store.All)
		l.log.Info("initial sync with the hub completed")
	}
}

// trackChange passes a change from the hub or the checkpoint to the parts that follow single objects.
func (l *loop) trackChange(c watch.Change) {
	l.index.Apply(c)
	l.allocations.record(c, l.knowsEarlierAddresses())
	l.health.invalidateFallbacks(c)
	if l.o.Tunnels != nil {
		l.o.Tunnels.Record(c)
	}
}

// knowsEarlierAddresses reports whether l.allocations has all addresses that the previous process may have
// served. They come from the checkpoint or, in a proxy that saves none, from the initial sync.
func (l *loop) knowsEarlierAddresses() bool {
	checkpointLoaded := l.o.StateDir != "" && l.store != nil
	return checkpointLoaded || l.source == sourceHub
}

// desiredConfig returns the Config to apply, without health results. It is empty while the proxy is fenced,
// comes from the checkpoint until the initial sync has completed, and from the hub after that. It is nil if
// no Config is available yet.
func (l *loop) desiredConfig(self watch.SelfState) *lb.Config {
	switch {
	case self.Fence != nil: // spec.fenced stops all traffic, even before the initial sync.
		if l.state == nil || l.state.Fence == nil {
			if !self.Decommissioning {
				l.log.Error("proxy serves no traffic because spec.fenced marks it as out of service", "by", self.Fence.By, "reason", self.Fence.Reason)
			}
			l.configs.discardCheckpointConfig()
			return &lb.Config{}
		}
		return l.layer4.base
	case l.source == sourceCheckpoint && !l.fence.unknown && l.configs.checkpointConfig != nil:
		switch {
		case l.layer4.base == l.configs.checkpointConfig:
		case l.inbox.Frozen() != nil:
			l.log.Warn("hub was restored or replaced; serving the configuration from the checkpoint file")
		default:
			l.log.Warn("hub is unreachable; serving the configuration from the checkpoint file")
		}
		return l.configs.checkpointConfig
	case l.source != sourceHub:
		return nil
	}
	return l.configs.fromHub()
}
