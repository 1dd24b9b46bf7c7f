package report

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/verdict"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

const (
	// RenewInterval is the time between Lease renewals.
	RenewInterval = verdict.RenewInterval
	// MinRenewInterval rate-limits the renewals that managers request.
	MinRenewInterval = time.Second
	// renewalsPerCount is the number of Lease renewals after which the proxy recounts the hub's
	// Proxies. The more there are, the less often it updates its status.
	renewalsPerCount = 6
)

// errUnverified is returned instead of writing to the hub while the proxy is checking whether the
// hub was restored from a backup or replaced.
var errUnverified = errors.New("still checking whether the hub was restored or replaced")

// Lease renews the Lease object that shows that the proxy is alive. Once the proxy has registered
// with the hub, it renews periodically and whenever a manager asks. Each renewal also records the
// resource versions of the hub objects that the proxy has applied, so an idle proxy does not need
// to update its Proxy status.
type Lease struct {
	o          Options
	instanceID string
	log        *slog.Logger
	r          *Reporter
	object     *coordinationv1.Lease
	// handledRequest is the last value of the renew-request annotation that led to a renewal.
	handledRequest string
	// attempted and err describe the last attempt. next is when the following one is scheduled.
	attempted, next    time.Time
	err                error
	attempts, failures int
}

// NewLease returns a Lease that publishes which resource versions the proxy has applied, according
// to r.
func NewLease(r *Reporter) *Lease {
	return &Lease{o: r.o, instanceID: r.instanceID, log: r.log, r: r, next: time.Now()}
}

// Run renews the Lease until ctx is done.
func (l *Lease) Run(ctx context.Context) {
	for ctx.Err() == nil {
		l.Step(ctx)
		select {
		case <-ctx.Done():
		case <-l.r.self.WakeLease:
		case <-wake.At(l.due()):
		}
	}
}

// due returns when to renew the Lease next. The renewal is brought forward if a manager has
// requested one, or if the last attempt failed with errUnverified and writes are allowed again.
func (l *Lease) due() time.Time {
	switch unverified := errors.Is(l.err, errUnverified); {
	case l.r.registeredGeneration.Load() == unregistered:
		return time.Time{}
	case unverified && l.canRenew():
		return l.attempted
	case !unverified && l.r.self.RenewRequest() != l.handledRequest:
		return wake.Earlier(l.next, l.attempted.Add(MinRenewInterval))
	}
	return l.next
}

// Step makes one attempt to renew the proxy's Lease in the hub, if one is due, and schedules the next. The
// manager counts a proxy as live only while it renews its Lease.
func (l *Lease) Step(ctx context.Context) {
	if !wake.Due(l.due()) {
		return
	}
	pause, request := RenewInterval, l.r.self.RenewRequest()
	sent := time.Now()
	l.err = l.renew(ctx)
	switch {
	case ctx.Err() != nil:
	case l.err != nil:
		l.failures++
		if l.failures == 1 && !errors.Is(l.err, errUnverified) {
			l.log.Warn("failed to renew Lease", "err", l.err)
		}
		l.o.Metrics.write("failed", "lease")
		pause = l.o.Jitter(backoff.Exponential(100*time.Millisecond, 2*time.Second, l.failures), 0.5, 1)
	default:
		l.failures = 0
		if l.o.Monitor != nil {
			l.o.Monitor.LeaseRenewed(sent)
		}
		if request != l.handledRequest {
			l.handledRequest = request
			pause = l.o.Jitter(pause, 0.5, 1) // All proxies get a manager's renewal request at once, so spread out their next renewals.
		}
		l.o.Metrics.write("written", "lease")
		if l.attempts%renewalsPerCount == 0 {
			l.scaleStatusInterval(ctx)
		}
	}
	l.attempts++
	l.attempted = time.Now()
	l.next = l.attempted.Add(pause)
}

// canRenew reports whether this process is registered and no check for a hub restore is pending.
func (l *Lease) canRenew() bool {
	generation, _ := l.r.inbox.Generation()
	return l.r.inbox.Verified() && l.r.registeredGeneration.Load() == int64(generation)
}

// scaleStatusInterval lengthens the time between status updates in proportion to the number of
// proxies.
func (l *Lease) scaleStatusInterval(ctx context.Context) {
	if n, err := l.o.Hub.CountProxies(ctx); err == nil {
		l.r.interval.Store(int64(max(minStatusInterval, time.Duration(n)*statusIntervalPerProxy)))
	}
}

// renew creates or updates the Lease, with the resource versions that the Reporter last published. If the
// Lease was changed or deleted since the last renewal, the hub may have been restored. renew then requests a
// check for that, and returns errUnverified.
func (l *Lease) renew(ctx context.Context) error {
	if !l.canRenew() {
		return errUnverified
	}
	versions, seq := "{}", int64(0)
	if p := l.r.published.Load(); p != nil {
		seq = p.seq
		b, err := json.Marshal(p.versions)
		if err != nil {
			return fmt.Errorf("encoding the resource versions that the proxy has applied: %w", err)
		}
		versions = string(b)
	}
	for range 3 {
		var next *coordinationv1.Lease
		var err error
		if l.object == nil {
			next, err = l.o.Hub.CreateLease(ctx, l.fill(&coordinationv1.Lease{
				ObjectMeta: metav1.ObjectMeta{Namespace: v1alpha1.SystemNamespace, Name: l.o.Name},
			}, versions, seq))
		} else {
			next, err = l.o.Hub.UpdateLease(ctx, l.fill(l.object.DeepCopy(), versions, seq))
		}
		switch {
		case err == nil:
			l.object = next
			return nil
		case l.object != nil && (apierrors.IsNotFound(err) || apierrors.IsConflict(err)):
			// Another client modified the Lease, or the hub was restored.
			l.object = nil
			l.r.inbox.RequestVerification()
			return errUnverified
		case apierrors.IsAlreadyExists(err):
			if l.object, err = l.o.Hub.GetLease(ctx, v1alpha1.SystemNamespace, l.o.Name); err != nil {
				l.object = nil
				return fmt.Errorf("reading lease: %w", err)
			}
		default:
			return fmt.Errorf("renewing lease: %w", err)
		}
	}
	return fmt.Errorf("renewing lease %s: too many conflicts", l.o.Name)
}

// fill turns to into a renewal by this process, and returns it. seq is the status.sequence to which versions
// belongs.
func (l *Lease) fill(to *coordinationv1.Lease, versions string, seq int64) *coordinationv1.Lease {
	now := metav1.NowMicro()
	to.ManagedFields = nil
	metav1.SetMetaDataAnnotation(&to.ObjectMeta, v1alpha1.AnnotationInstanceID, l.instanceID)
	metav1.SetMetaDataAnnotation(&to.ObjectMeta, v1alpha1.AnnotationAppliedResourceVersions, versions)
	metav1.SetMetaDataAnnotation(&to.ObjectMeta, v1alpha1.AnnotationSequence, strconv.FormatInt(seq, 10))
	if ptr.Deref(to.Spec.HolderIdentity, "") != l.instanceID {
		to.Spec.AcquireTime = &now
	}
	to.Spec.HolderIdentity = &l.instanceID
	to.Spec.LeaseDurationSeconds = ptr.To(int32(verdict.LeaseDuration / time.Second))
	to.Spec.RenewTime = &now
	return to
}
