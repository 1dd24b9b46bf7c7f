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
	"fairlead.dev/fairlead/internal/backoff"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/checkpoint"
	"fairlead.dev/fairlead/internal/proxy/wake"
	"fairlead.dev/fairlead/internal/proxy/watch"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

const (
	// additionsWithin is how long plain additions may wait for the last-good file.
	additionsWithin = time.Second
	// statusEvery is the least time between two writes of status for what somebody waits for. It is doubled after each
	// that was waited for, up to statusMost: while everything changes, more writes hold up more than they tell.
	statusEvery       = 50 * time.Millisecond
	MaxStatusInterval = 500 * time.Millisecond
	// statusPerProxy makes that longer in large fleets: about 100 such writes a second for a hub.
	statusPerProxy = 10 * time.Millisecond
	// lazyStatus is how long a write of status may wait that nobody waits for.
	lazyStatus = 500 * time.Millisecond
)

// unregistered is the registered watch generation of a process that has never registered.
const unregistered = -1

// Options configures a Reporter.
type Options struct {
	// These fields are published in the Proxy object.
	Name, Pool, Zone, Version, Dataplane string
	Addresses                            []netip.Addr

	Hub watch.Hub
	// Explain returns why a probe fails. It may be nil.
	Explain func(lb.Probe) string
	// Names is nil if the proxy does not resolve DNS names.
	Names   NameErrors
	Logger  *slog.Logger
	Metrics *Metrics
	// Jitter randomizes delays, like backoff.Jitter.
	Jitter func(d time.Duration, low, high float64) time.Duration
	// Go starts the write of one ProxyReport, normally in a new goroutine.
	Go func(func())
}

// NameErrors returns the error from the last lookup of a DNS name, if any.
type NameErrors interface{ Err(name string) error }

// Reporter says what was applied: file, ProxyReports, Proxy.status, in this
// order. One goroutine runs it.
type Reporter struct {
	o    Options
	boot string
	log  *slog.Logger
	own  *watch.Self
	box  *queue
	// inbox knows the hub again.
	inbox *watch.Inbox

	// file is nil where none is kept.
	file *checkpoint.Writer
	// unfiled waits for the file since unfiledSince; removal makes it wait no longer.
	unfiled      []watch.Change
	unfiledSince time.Time
	removal      bool
	// fileFails is why the file can't be written now. unheard is the era of which it was logged that its hub hears nothing therefore; -1: of none.
	fileFails error
	unheard   int

	// state is the newest that was posted.
	state       *State
	healthDirty bool

	// hubUID is "" while this boot is not registered. era is the hub's in which it is, spoken its copy for the Lease.
	hubUID   string
	era      int
	spoken   atomic.Int64
	failures int

	reports reports
	status  status
	// writers of reports.
	writers sync.WaitGroup

	// published is what the Lease may repeat: its exceptions are written, and status says so.
	published atomic.Pointer[published]
	// interval is the least time between two writes of status, in nanoseconds; the lease sets it.
	interval atomic.Int64
	// due is when the reporter runs next without a signal.
	due time.Time
}

// published is how far the proxy is through, and the seq of the status that belongs to it.
type published struct {
	through v1alpha1.ResourceVersions
	seq     int64
}

// New returns a Reporter for the process with the given instance ID.
// file is nil if the proxy keeps no checkpoint.
func New(o Options, boot string, inbox *watch.Inbox, own *watch.Self, file *checkpoint.Writer) *Reporter {
	r := &Reporter{o: o, boot: boot, log: o.Logger, own: own, box: newQueue(), inbox: inbox, file: file, unheard: -1, reports: newReports(o, boot), due: time.Now()}
	r.spoken.Store(unregistered)
	r.interval.Store(int64(statusEvery))
	return r
}

// Submit queues the result of an Apply. It never blocks, and may be called from any goroutine.
func (r *Reporter) Submit(p Update) { r.box.put(p) }

// Run reports until ctx is done, and then flushes the checkpoint. It may be called again afterwards.
func (r *Reporter) Run(ctx context.Context) {
	defer r.writers.Wait()
	for ctx.Err() == nil {
		r.due = r.step(ctx)
		select {
		case <-ctx.Done():
		case <-r.box.wake:
		case <-r.own.WakeReporter:
		case <-r.reports.landed.wake:
		case <-wake.At(r.due):
		}
	}
	r.Flush()
}

// Step performs one iteration of Run if one is due, and reports whether it did.
func (r *Reporter) Step(ctx context.Context) bool {
	if !wake.Pending(r.box.wake, r.own.WakeReporter, r.reports.landed.wake) && !wake.Due(r.due) {
		return false
	}
	r.due = r.step(ctx)
	return true
}

// Flush writes all submitted changes to the checkpoint and closes it. Persisted reports the result.
func (r *Reporter) Flush() {
	if p := r.box.take(); p != nil {
		r.take(p, time.Now())
	}
	r.keepFile(time.Now().Add(additionsWithin))
	if r.file != nil {
		r.file.Close()
	}
}

// Persisted reports, after Flush, whether the checkpoint contains everything that was applied.
func (r *Reporter) Persisted() bool {
	s := r.state
	return s == nil || !s.FromHub && s.Fence == nil || len(r.unfiled) == 0 && !r.removal && r.file.FreezeSaved()
}

// step does what is due, and returns when something will be; zero: not by itself.
func (r *Reporter) step(ctx context.Context) time.Time {
	now := time.Now()
	if p := r.box.take(); p != nil {
		r.take(p, now)
		if r.file != nil && p.Health && p.State.Program != nil && p.State.Fence == nil {
			if err := r.file.SaveHealth(p.State.Program.Health); err != nil {
				r.log.Warn("a restart will ask of no check what it found", "err", err)
			}
		}
	}
	again, err := r.tell(ctx, now)
	switch {
	case err == nil:
		r.failures = 0
	case ctx.Err() != nil:
		return time.Time{}
	default:
		r.failures++
		// Hub away is a normal state; it is said once, and when it is over.
		if r.failures == 1 {
			r.log.Warn("hub can't be told", "err", err)
		}
		r.log.Debug("hub still can't be told", "err", err, "failures", r.failures)
		r.o.Metrics.write("failed", "any")
		pause := backoff.Exponential(50*time.Millisecond, 2*time.Second, r.failures)
		again = wake.Earlier(again, now.Add(r.o.Jitter(pause, 0.5, 1)))
	}
	return again
}

func (r *Reporter) take(p *Update, now time.Time) {
	r.state = p.State
	r.healthDirty = r.healthDirty || p.Health
	if r.file != nil {
		if len(p.Changes) > 0 && len(r.unfiled) == 0 {
			r.unfiledSince = now
		}
		r.unfiled = append(r.unfiled, p.Changes...)
		r.removal = r.removal || p.Removal
	}
	if p.State.FromHub {
		r.status.want(p, now)
	}
}

// tell does what is due. An error means that the hub can't be reached, or that
// the file can't be kept and so little may be said.
func (r *Reporter) tell(ctx context.Context, now time.Time) (again time.Time, err error) {
	era, _ := r.inbox.Generation()
	again, r.fileFails = r.keepFile(now)
	if may, unmarked := r.maySpeak(era); may {
		var due time.Time
		due, err = r.say(ctx, now, era)
		again = wake.Earlier(again, due)
	} else {
		err = unmarked
	}
	if r.fileFails != nil {
		err = errors.Join(err, r.sayFileFailed(ctx, era))
	}
	if err != nil {
		r.reports.reread = true
	}
	return again, errors.Join(r.fileFails, err)
}

// maySpeak says that this hub may be told something. Where the file can't be written, that is only a hub that took the first
// one's place, or the first one again after that; and the former not before the file's mark says so, which is tried here.
func (r *Reporter) maySpeak(era int) (may bool, unmarked error) {
	switch {
	case r.fileFails == nil:
		return true, nil
	case r.state != nil && r.state.Fence != nil:
		return false, nil // The file is to be gone first.
	case !r.file.Frozen():
		return era != r.era, nil
	}
	err := r.file.WriteMarker()
	if err != nil && r.unheard != era {
		r.unheard = era
		r.log.Error("hub has changed, and hears nothing from this proxy: neither the last-good file nor its mark can be written; free space there", "err", err)
	}
	return err == nil, err
}

// provesNothing says that what is said now would have nobody give away anything.
func (r *Reporter) provesNothing() bool {
	return r.state == nil || r.state.Generation != r.era || r.state.Frozen.BlocksAcknowledgement()
}

// say tells the hub what is due, once the file says what it must of that era.
func (r *Reporter) say(ctx context.Context, now time.Time, era int) (again time.Time, err error) {
	if !r.inbox.Verified() {
		return again, nil // Another hub must not take this for its own; the answer wakes.
	}
	if next, _ := r.inbox.Generation(); next != era {
		return now, nil // The hub has become another meanwhile: the file says so first.
	}
	r.lookForOthers(now)
	if era != r.era {
		r.startAnew(era)
	}
	if r.hubUID == "" || r.gone() {
		if due := r.status.registered.Add(registerEvery); due.After(now) {
			return wake.Earlier(again, due), nil
		}
		if err := r.register(ctx); err != nil {
			return again, err
		}
	}
	if r.status.yields(now) {
		return wake.Earlier(again, r.status.claimAt), nil
	}
	if r.fileFails != nil && !r.provesNothing() {
		return again, nil
	}
	if r.state != nil && r.state.FromHub {
		due, err := r.writeReports(ctx, now)
		again = wake.Earlier(again, due)
		if err != nil {
			return again, err
		}
	}
	due, err := r.writeStatus(ctx, now)
	return wake.Earlier(again, due), err
}

// keepFile brings the last-good file up to date: at once and synced if
// something was removed, since that will be reported.
func (r *Reporter) keepFile(now time.Time) (again time.Time, err error) {
	if r.file == nil {
		return time.Time{}, nil
	}
	r.file.SetIdentity(r.inbox.Identity())
	if r.state == nil || !r.state.FromHub && r.state.Fence == nil {
		if r.file.Resumed() {
			return time.Time{}, r.filed(r.file.SaveIdentity())
		}
		return time.Time{}, nil
	}
	if r.state.Fence != nil {
		r.file.Stage(r.unfiled)
		r.unfiled, r.removal = nil, false
		if err := r.file.Remove(); err != nil {
			r.log.Error("last-good file can't be removed; nothing is reported meanwhile", "err", err)
			return time.Time{}, err
		}
		return time.Time{}, nil
	}
	if !r.removal {
		due := time.Time{}
		if len(r.unfiled) > 0 {
			due = r.unfiledSince.Add(additionsWithin)
		}
		if due.IsZero() || now.Before(due) {
			return due, r.filed(r.file.SaveIdentity())
		}
	}
	durable := checkpoint.Buffered
	if r.removal {
		durable = checkpoint.Synced
	}
	began := time.Now()
	if err := r.file.Write(r.unfiled, r.state.Versions, durable); err != nil {
		// Its changes are in memory, and the next write is of the whole file.
		r.unfiled = nil
		r.removal = true
		if r.o.Metrics.filed(err, time.Since(began)); r.failures == 0 {
			r.log.Error("last-good file can't be written; nothing is reported meanwhile", "err", err)
		}
		return time.Time{}, err
	}
	r.o.Metrics.filed(nil, time.Since(began))
	r.unfiled, r.removal = nil, false
	return time.Time{}, nil
}

// filed logs why what nobody waits for can't be filed.
func (r *Reporter) filed(err error) error {
	if err != nil && r.failures == 0 {
		r.log.Error("last-good file can't be written; nothing is reported meanwhile", "err", err)
	}
	return err
}

// startAnew forgets what the hub before this one knew of this proxy.
func (r *Reporter) startAnew(era int) {
	r.era, r.hubUID, r.status.object = era, "", nil
	r.status.other, r.status.registered = "", time.Time{}
	r.reports.reset()
	if f := r.inbox.Frozen(); f != nil {
		r.log.Error("hub has changed; what was served is served on", "reason", f.Reason, "because", f.Message)
	}
}

// gone says that the Proxy object that this boot registered was deleted.
func (r *Reporter) gone() bool {
	px, listed := r.own.Latest()
	return listed && px == nil
}

// unreachable says that an error is not the hub's answer about one object, but no answer, or that it answers nobody now.
func unreachable(err error) bool {
	var answer apierrors.APIStatus
	return !errors.As(err, &answer) || apierrors.IsTooManyRequests(err) || apierrors.IsServiceUnavailable(err) ||
		apierrors.IsServerTimeout(err) || apierrors.IsTimeout(err) || apierrors.IsUnauthorized(err)
}
