package proxy

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/report"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/wake"
	"k8s.io/apimachinery/pkg/util/sets"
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
	// restarted is true if an earlier process has left a checkpoint.
	restarted bool
	// diagnosed holds the last problems that the monitor found.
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
	// widened is true if versions must be acknowledged even without changes. See watch.Update.
	widened bool
	// changes holds the latest unapplied change of each object. since is when the oldest arrived.
	changes map[changeKey]watch.Change
	since   time.Time

	// applied is the last applied Config. base is the same Config without health check results.
	base    *lb.Config
	applied *lb.Config
	// installed is what the data planes have: applied without the addresses in withheld. foreign is the
	// value of withheld for the next update.
	installed         *lb.Config
	withheld, foreign sets.Set[netip.Addr]
	// allocated holds the ports of the Address objects of each IP address. A whole address has the zero Port.
	allocated map[netip.Addr][]ipam.Port
	// state describes applied, without the results of the HTTP data plane.
	state *report.State
	// fenced is the spec.fenced value in effect; while it is set, the proxy serves nothing.
	// unverified is true until the proxy has checked that the hub was not restored or replaced.
	fenced     *v1alpha1.Fence
	unverified bool

	healthDirty, observeDirty bool
	// These fields provide the health of targets whose health checks have not run yet.
	// inheritedHealth holds results from before the restart. presumedHealth holds the assumed health
	// of new targets and of targets whose health check settings changed.
	inheritedHealth, presumedHealth lb.Health
	// fallbackSources holds the snapshots from which the Checker's fallbacks were derived. An entry is
	// nil if a LoadBalancer of the tenant has changed since then.
	fallbackSources map[lb.TenantID]*lb.Snapshot
	inheritedUntil  time.Time
	// calls carries functions that the loop runs between reconciles.
	calls chan func()
	// retry schedules the next Dataplane.Apply after it failed or rejected some ports.
	retry     rejectionRetry
	failures  int
	failed    *lb.Config // the Config of the last failed Apply, without health check results
	attempted time.Time  // the time of the last failed Apply

	http        *httpUpdater
	unconfirmed *httpChanges
	// held queues the Updates that wait for the HTTP data plane, oldest first.
	held []heldUpdate
	// unannounced holds the changes that the announcer has yet to receive, and announcedHTTP the HTTP
	// frontends that it has received.
	unannounced   []lb.FrontendChange
	announcedHTTP sets.Set[lb.FrontendID]
}

type changeKey struct {
	resource watch.Resource
	key      watch.Key
}

// newLoop returns a loop that starts from the checkpoint g, which may be nil.
func (p *Proxy) newLoop(r *report.Reporter, g *checkpoint.Checkpoint) *loop {
	o := p.o
	l := &loop{
		source:        sourceNone,
		o:             o,
		log:           o.Logger,
		inbox:         p.inbox,
		self:          p.self,
		reporter:      r,
		ready:         &p.ready,
		builder:       o.NewBuilder(),
		index:         report.NewIndex(o.Pool, o.Addresses),
		changes:       map[changeKey]watch.Change{},
		allocated:     map[netip.Addr][]ipam.Port{},
		calls:         make(chan func()),
		http:          newHTTPUpdater(o),
		unconfirmed:   newHTTPChanges(),
		announcedHTTP: sets.New[lb.FrontendID](),
	}
	l.builder.SetLocalAddresses(o.local)
	var saved watch.Objects
	if g != nil {
		saved = g.Objects
		l.checkpointVersions = g.Versions
		l.checkpointBuilder = o.NewBuilder()
		l.checkpointBuilder.SetLocalAddresses(o.local)
		for c := range saved.All {
			l.checkpointBuilder.Set(c.Object)
			l.recordChange(c)
		}
		l.checkpointConfig = l.buildConfig(l.checkpointBuilder)
		l.fenceUnknown = true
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
		case <-l.http.dataplane.Changed():
			l.observeDirty = true
		case <-names:
			l.onAddressesChanged()
		case <-fenceRead:
			l.fenceUnknown, fenceRead = false, nil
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
			l.foreign = l.o.Announcer.Foreign()
			if l.foreign.Equal(l.withheld) {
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

// due returns the time of the next scheduled reconcile: the initial sync deadline or the next
// retry, whichever is earlier.
func (l *loop) due() time.Time { return wake.Earlier(l.syncDeadline, l.retry.at) }

// reconcile applies all pending changes and publishes the result. It does not wait for the HTTP data
// plane.
func (l *loop) reconcile(ctx context.Context) {
	if wake.Due(l.syncDeadline) {
		l.source = max(l.source, sourceCheckpoint)
		l.syncDeadline = time.Time{}
	}

	// Read the Proxy before processInbox checks for a hub restore. Otherwise, an undetected restore
	// could clear spec.fenced and put this proxy back in service.
	self := l.self.State()
	l.processInbox(self)
	self.Fence = l.effectiveFence(self, !l.store.InSync())
	base := l.desiredConfig(self)
	if base == nil {
		return
	}
	l.applyTunnels(self)
	if !l.mayApply(base) {
		return
	}

	update := l.newUpdate(self)
	if !l.needsApply(base) {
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

// newUpdate returns the Update for the pending changes. The data plane's results in its State are
// still those of the previous one.
func (l *loop) newUpdate(self watch.SelfState) report.Update {
	state := &report.State{
		FromHub:         l.source == sourceHub,
		Fence:           self.Fence,
		Decommissioning: self.Decommissioning,
		Frozen:          l.store.Frozen(),
		Generation:      l.store.Generation(),
		Epoch:           l.store.Epoch(),
	}
	update := report.Update{State: state, Health: l.healthDirty}
	if state.FromHub {
		state.Versions = l.versions
		update.Changes = slices.Collect(maps.Values(l.changes))
		update.Lazy = len(l.changes) > 0
		update.Urgent = l.widened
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

// commit completes the State of update, makes it the current one and publishes it.
func (l *loop) commit(ctx context.Context, update report.Update, changes lb.Changes) {
	state := update.State
	state.Config = l.applied
	state.Withheld = l.withheld
	if l.observeDirty {
		state.Observation = l.o.Dataplane.Observe()
	}
	if l.state == nil && l.restarted && l.o.Monitor != nil {
		l.diagnosed = l.o.Monitor.Resume(l.applied)
		state.Failures = l.diagnosed
	}
	l.index.Describe(state)
	l.state = state
	l.healthDirty, l.observeDirty = false, false

	if l.source == sourceHub {
		l.since = time.Time{}
		l.updateFallbacks()
		l.hintHealth()
		clear(l.changes)
		l.widened = false
	}
	l.publish(update, changes)
	l.startHTTP(ctx)
}

// observeHTTP returns the open HTTP connections, and one for each unconfirmed removal.
func (l *loop) observeHTTP() dataplane.Observation {
	return l.http.dataplane.Observe().Add(l.unconfirmed.observation())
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
	l.widened = l.widened || d.Widened
	fence := l.effectiveFence(self, !l.store.InSync() || d.Generation != l.store.Generation())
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
		l.source = sourceHub
		l.leaveCheckpoint()
		l.log.Info("initial sync with the hub completed")
	}
}

// leaveCheckpoint frees the checkpoint's configuration, and fills l.builder. Until then, l.builder stays
// empty, so that a proxy without a hub does not index every object twice.
func (l *loop) leaveCheckpoint() {
	if l.checkpointBuilder == nil {
		return
	}

	l.checkpointBuilder, l.checkpointConfig = nil, nil
	for c := range l.store.All {
		l.builder.Set(c.Object)
	}
}

func (l *loop) recordChange(c watch.Change) {
	l.index.Apply(c)
	l.trackAllocation(c)
	l.invalidateFallbacks(c)
	if l.o.Tunnels != nil {
		l.o.Tunnels.Record(c)
	}
	if l.checkpointBuilder != nil {
		return // See leaveCheckpoint.
	}

	if c.Object != nil {
		l.builder.Set(c.Object)
	} else {
		deleted := c.Resource.New()
		deleted.SetNamespace(c.Key.Namespace)
		deleted.SetName(c.Key.Name)
		l.builder.Delete(deleted)
	}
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
