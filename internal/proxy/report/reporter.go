package report

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// checkpointDelay is the maximum delay before a change is saved to disk. Removals are saved
	// immediately.
	checkpointDelay = time.Second
	// minStatusInterval is the minimum time between urgent status updates. Under continuous change,
	// the interval doubles up to MaxStatusInterval.
	minStatusInterval = 50 * time.Millisecond
	MaxStatusInterval = 500 * time.Millisecond
	// statusIntervalPerProxy is multiplied by the number of proxies to get the minimum time between
	// status updates. This limits all proxies together to about 100 updates per second.
	statusIntervalPerProxy = 10 * time.Millisecond
	// lazyStatusDelay is the delay of status updates that are not urgent.
	lazyStatusDelay = 500 * time.Millisecond
	// firstCheckDelay is how long reports and the status wait for the first health check of a new target.
	// It normally passes at once, which saves reporting the target as unhealthy and withdrawing that.
	firstCheckDelay = 50 * time.Millisecond
)

// unregistered is the value of Reporter.registeredGeneration before the proxy first registers with
// the hub.
const unregistered = -1

// Options configures a Reporter.
type Options struct {
	// These fields are published in the Proxy object.
	Name, Pool, Zone, Version, Dataplane string
	// InHub is true if the proxy runs as a Pod on the hub's Node of the same name.
	InHub     bool
	Addresses []netip.Addr
	// MissingKernelFeatures is published in the Proxy status.
	MissingKernelFeatures []v1alpha1.KernelFeature

	Hub watch.Hub
	// Explain returns why a probe fails. It may be nil.
	Explain func(lb.Probe) string
	// Names provides DNS lookup errors. It is nil if the proxy does not resolve DNS names.
	Names NameErrors
	// Announcer adds the state of address announcement to a status. It may be nil.
	Announcer interface{ Describe(*v1alpha1.ProxyStatus) }
	// Tunnels and Monitor may be nil.
	Tunnels Tunnels
	Monitor Monitor
	Logger  *slog.Logger
	Metrics *Metrics
	// Jitter randomizes delays, like backoff.Jitter.
	Jitter func(d time.Duration, low, high float64) time.Duration
	// Go starts the write of one ProxyReport, normally in a new goroutine.
	Go func(func())
}

// Tunnels describes the tunnels to tenants. Its results are at least as new as the last submitted State.
type Tunnels interface {
	// Status returns nil if the pool has no tunnels.
	Status() *v1alpha1.ProxyTunnel
	// Unreachable returns the ordinals of the connectors that have not answered, by namespace.
	Unreachable() map[string][]int32
	// AwaitsFirstPings is true for a few seconds after a restart, unless all connectors answer earlier.
	AwaitsFirstPings() bool
}

// Monitor keeps the proxy's verdict. *monitor.Monitor implements it.
type Monitor interface {
	// LeaseRenewed records the time at which a successful renewal was sent.
	LeaseRenewed(time.Time)
	// ImpairedAddresses returns the value of that status field. The result is immutable.
	ImpairedAddresses() []v1alpha1.ImpairedAddress
}

// NameErrors returns the error from the last lookup of a DNS name, if any.
type NameErrors interface{ Err(name string) error }

// Reporter records the configuration that the proxy has applied: first in the checkpoint file on
// disk, then in the ProxyReports, and then in the Proxy status. It runs in a single goroutine.
type Reporter struct {
	o          Options
	instanceID string
	log        *slog.Logger
	self       *watch.Self
	updates    *queue
	inbox      *watch.Inbox

	// file writes the checkpoint, the on-disk copy of the configuration. It is nil if the proxy keeps
	// none.
	file *checkpoint.Writer
	// unsaved holds the configuration changes that are not yet in the checkpoint file. removal is
	// true if they must be written immediately, because they remove something or the last write
	// failed.
	unsaved      []watch.Change
	unsavedSince time.Time
	removal      bool
	// checkpointErr is the error from the last attempt to save the checkpoint file.
	// markerErrGeneration identifies the last hub restore that could not be recorded on disk, so that
	// this error is logged only once per restore.
	checkpointErr       error
	markerErrGeneration int

	// state is the most recently submitted State.
	state       *State
	healthDirty bool
	// firstCheckDue is when firstCheckDelay ends. It is zero while no target awaits its first check.
	firstCheckDue time.Time

	// hubUID is empty until this process registers with the hub. generation counts hub restores and
	// replacements, after each of which the process must register again. registeredGeneration is the
	// generation in which it last registered.
	hubUID               string
	generation           int
	registeredGeneration atomic.Int64
	failures             int

	reports reports
	status  status
	// writers tracks the goroutines that write ProxyReports.
	writers sync.WaitGroup

	// published holds the resource versions of the hub changes that the proxy has applied. The next
	// Lease renewal reports them to the manager.
	published atomic.Pointer[published]
	// interval is the minimum time between status updates, in nanoseconds. The Lease goroutine sets
	// it.
	interval atomic.Int64
	// due is when the Reporter runs next, unless an event wakes it earlier.
	due time.Time
}

// published holds the resource versions that the proxy has applied, and the status.sequence of the
// corresponding Proxy status update.
type published struct {
	versions v1alpha1.ResourceVersions
	seq      int64
}

// New returns a Reporter for the process with the given instance ID.
// file is nil if the proxy keeps no checkpoint.
func New(o Options, instanceID string, inbox *watch.Inbox, self *watch.Self, file *checkpoint.Writer) *Reporter {
	r := &Reporter{o: o, instanceID: instanceID, log: o.Logger, self: self, updates: newQueue(), inbox: inbox, file: file, markerErrGeneration: -1, reports: newReports(o, instanceID), due: time.Now()}
	r.registeredGeneration.Store(unregistered)
	r.interval.Store(int64(minStatusInterval))
	return r
}

// Submit queues the result of a data plane update for reporting. It never blocks, and may be called
// from any goroutine.
func (r *Reporter) Submit(p Update) { r.updates.put(p) }

// Run reports the proxy's status to the hub until ctx is done. Call Flush afterwards.
func (r *Reporter) Run(ctx context.Context) {
	defer r.writers.Wait()
	for ctx.Err() == nil {
		r.due = r.step(ctx)
		select {
		case <-ctx.Done():
		case <-r.updates.wake:
		case <-r.self.WakeReporter:
		case <-r.reports.completed.wake:
		case <-wake.At(r.due):
		}
	}
}

// Step performs one iteration of Run if one is due, and reports whether it did.
func (r *Reporter) Step(ctx context.Context) bool {
	if !wake.Pending(r.updates.wake, r.self.WakeReporter, r.reports.completed.wake) && !wake.Due(r.due) {
		return false
	}
	r.due = r.step(ctx)
	return true
}

// Flush writes all submitted configuration changes to the checkpoint file and closes the file.
func (r *Reporter) Flush() {
	if p := r.updates.take(); p != nil {
		r.take(p, time.Now())
	}
	r.syncCheckpoint(time.Now().Add(checkpointDelay))
	if r.file != nil {
		r.file.Close()
	}
}

// step saves pending configuration changes to disk and reports the proxy's status to the hub. It
// returns when to call step again, or the zero time if no work is waiting.
func (r *Reporter) step(ctx context.Context) time.Time {
	now := time.Now()
	if p := r.updates.take(); p != nil {
		r.take(p, now)
		if r.file != nil && p.Health && p.State.Config != nil && p.State.Fence == nil {
			if err := r.file.SaveHealth(p.State.Config.Health); err != nil {
				r.log.Warn("failed to save health check results; unhealthy targets may briefly receive traffic after a restart", "err", err)
			}
		}
	}
	nextRun, err := r.sync(ctx, now)
	switch {
	case err == nil:
		r.failures = 0
	case ctx.Err() != nil:
		return time.Time{}
	default:
		r.failures++
		// Hub outages are expected, so only the first failure is a warning.
		if r.failures == 1 {
			r.log.Warn("failed to report proxy status to the hub", "err", err)
		}
		r.log.Debug("retrying the status report to the hub", "err", err, "failures", r.failures)
		r.o.Metrics.write("failed", "any")
		pause := backoff.Exponential(50*time.Millisecond, 2*time.Second, r.failures)
		nextRun = wake.Earlier(nextRun, now.Add(r.o.Jitter(pause, 0.5, 1)))
	}
	return nextRun
}

// take makes the State of p the one to report, queues its changes for the checkpoint, and schedules a status
// update if p asks for one.
func (r *Reporter) take(p *Update, now time.Time) {
	if !p.State.PresumesHealth {
		r.firstCheckDue = time.Time{}
	} else if r.firstCheckDue.IsZero() {
		r.firstCheckDue = now.Add(firstCheckDelay)
	}

	r.state = p.State
	r.healthDirty = r.healthDirty || p.Health
	if r.file != nil {
		if len(p.Changes) > 0 && len(r.unsaved) == 0 {
			r.unsavedSince = now
		}
		r.unsaved = append(r.unsaved, p.Changes...)
		r.removal = r.removal || p.Removal
	}
	if p.State.FromHub {
		r.status.schedule(p, now)
	}
}

// sync saves the configuration to the checkpoint file, and then reports the proxy's status to the
// hub.
func (r *Reporter) sync(ctx context.Context, now time.Time) (nextRun time.Time, err error) {
	generation, _ := r.inbox.Generation()
	nextRun, r.checkpointErr = r.syncCheckpoint(now)
	if allowed, markerErr := r.canWriteHub(generation); allowed {
		var due time.Time
		due, err = r.syncHub(ctx, now, generation)
		nextRun = wake.Earlier(nextRun, due)
	} else {
		err = markerErr
	}
	if r.checkpointErr != nil {
		err = errors.Join(err, r.reportCheckpointFailure(ctx, generation))
	}
	if err != nil {
		r.reports.needsRelist = true
	}
	return nextRun, errors.Join(r.checkpointErr, err)
}

// canWriteHub reports whether the Reporter may write to the hub. The configuration must be saved to
// disk first, so that a restart cannot undo a change that was reported. If saving fails after a hub
// restore, it is enough to note the restore in a small preallocated file. markerErr is the error
// from writing that file.
func (r *Reporter) canWriteHub(generation int) (allowed bool, markerErr error) {
	switch {
	case r.checkpointErr == nil:
		return true, nil
	case r.state != nil && r.state.Fence != nil:
		return false, nil // Do not report that the proxy stopped serving: after a restart, it would serve the configuration still on disk.
	case !r.file.Frozen():
		return generation != r.generation, nil
	}
	err := r.file.WriteMarker()
	if err != nil && r.markerErrGeneration != generation {
		r.markerErrGeneration = generation
		r.log.Error("cannot report to the restored or replaced hub because the proxy cannot save its state to disk; free disk space in the state directory", "err", err)
	}
	return err == nil, err
}

// acknowledgesNothing reports whether the next Proxy status would omit the resource versions that
// confirm which hub changes the proxy has applied. Such a status cannot make the manager release an
// address or target.
func (r *Reporter) acknowledgesNothing() bool {
	return r.state == nil || r.state.Generation != r.generation || r.state.Frozen.BlocksAcknowledgement()
}

// syncHub registers the proxy if needed, and writes the ProxyReports and the status. Any hub
// restore or replacement must already be recorded on disk.
func (r *Reporter) syncHub(ctx context.Context, now time.Time, generation int) (nextRun time.Time, err error) {
	if !r.inbox.Verified() {
		return nextRun, nil // The Reporter runs again once the proxy has checked whether the hub was restored.
	}
	if next, _ := r.inbox.Generation(); next != generation {
		return now, nil // The hub was just restored or replaced. Record that on disk first.
	}
	r.checkExternalChanges(now)
	if generation != r.generation {
		r.resetRegistration(generation)
	}
	if r.hubUID == "" || r.isProxyDeleted() {
		if due := r.status.registered.Add(minRegisterInterval); due.After(now) {
			return wake.Earlier(nextRun, due), nil
		}
		if err := r.register(ctx); err != nil {
			return nextRun, err
		}
	}
	if r.status.isBackingOff(now) {
		return wake.Earlier(nextRun, r.status.backoffUntil), nil
	}
	if r.checkpointErr != nil && !r.acknowledgesNothing() {
		return nextRun, nil
	}
	if r.o.Tunnels != nil && r.o.Tunnels.AwaitsFirstPings() {
		return wake.Earlier(nextRun, now.Add(lazyStatusDelay)), nil
	}
	if now.Before(r.firstCheckDue) {
		return wake.Earlier(nextRun, r.firstCheckDue), nil
	}
	if r.state != nil && r.state.FromHub {
		due, err := r.writeReports(ctx, now)
		nextRun = wake.Earlier(nextRun, due)
		if err != nil {
			return nextRun, err
		}
	}
	due, err := r.writeStatus(ctx, now)
	return wake.Earlier(nextRun, due), err
}

// syncCheckpoint saves the hub objects that the proxy has applied to disk. Deletions are fsynced
// immediately, so that a restarted proxy cannot serve an address or target that it has reported as
// removed.
func (r *Reporter) syncCheckpoint(now time.Time) (nextRun time.Time, err error) {
	if r.file == nil {
		return time.Time{}, nil
	}
	r.file.SetIdentity(r.inbox.Identity())
	if r.state == nil || !r.state.FromHub && r.state.Fence == nil {
		if r.file.Resumed() {
			return time.Time{}, r.logCheckpointError(r.file.SaveIdentity())
		}
		return time.Time{}, nil
	}
	if r.state.Fence != nil {
		r.file.Stage(r.unsaved)
		r.unsaved, r.removal = nil, false
		if err := r.file.Remove(); err != nil {
			r.log.Error("failed to remove the saved configuration from disk; the proxy reports no status to the hub until a retry succeeds", "err", err)
			return time.Time{}, err
		}
		return time.Time{}, nil
	}
	if !r.removal {
		due := time.Time{}
		if len(r.unsaved) > 0 {
			due = r.unsavedSince.Add(checkpointDelay)
		}
		if due.IsZero() || now.Before(due) {
			return due, r.logCheckpointError(r.file.SaveIdentity())
		}
	}
	durable := checkpoint.Buffered
	if r.removal {
		durable = checkpoint.Synced
	}
	began := time.Now()
	if err := r.file.Write(r.unsaved, r.state.Versions, durable); err != nil {
		// r.file keeps the changes that it failed to save, and rewrites the whole file on the next
		// attempt.
		r.unsaved = nil
		r.removal = true
		if r.o.Metrics.recordCheckpoint(err, time.Since(began)); r.failures == 0 {
			r.log.Error("failed to write checkpoint; status reporting is paused", "err", err)
		}
		return time.Time{}, err
	}
	r.o.Metrics.recordCheckpoint(nil, time.Since(began))
	r.unsaved, r.removal = nil, false
	return time.Time{}, nil
}

func (r *Reporter) logCheckpointError(err error) error {
	if err != nil && r.failures == 0 {
		r.log.Error("failed to write checkpoint; status reporting is paused", "err", err)
	}
	return err
}

// resetRegistration makes the proxy register again after a hub restore or replacement.
func (r *Reporter) resetRegistration(generation int) {
	r.generation, r.hubUID, r.status.object = generation, "", nil
	r.status.duplicateID, r.status.registered = "", time.Time{}
	r.reports.reset()
	if f := r.inbox.Frozen(); f != nil {
		r.log.Error("hub was restored or replaced; serving the last known configuration", "reason", f.Reason, "message", f.Message)
	}
}

// isProxyDeleted reports whether this process's Proxy object has been deleted.
func (r *Reporter) isProxyDeleted() bool {
	px, listed := r.self.Latest()
	return listed && px == nil
}

// isUnreachable reports whether err suggests a problem with the hub as a whole, not with one
// object.
func isUnreachable(err error) bool {
	var answer apierrors.APIStatus
	return !errors.As(err, &answer) || apierrors.IsTooManyRequests(err) || apierrors.IsServiceUnavailable(err) ||
		apierrors.IsServerTimeout(err) || apierrors.IsTimeout(err) || apierrors.IsUnauthorized(err)
}
