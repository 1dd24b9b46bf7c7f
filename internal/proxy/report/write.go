package report

import (
	"context"
	"fmt"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/util/backoff"
	"fairlead.dev/fairlead/internal/util/wake"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	// writeWaitTimeout is how long a Proxy status update waits for a ProxyReport write. After that,
	// the update goes ahead and lists the report's namespace in status.unconfirmedNamespaces.
	writeWaitTimeout = 2 * time.Second
	// maxMissedWrites is how many ProxyReport writes in a row may fail to connect, while the hub is
	// otherwise reachable, before the Proxy status lists the namespace as out of date.
	maxMissedWrites = 2
)

// task is the write of one ProxyReport.
type task struct {
	namespace  string
	want       *content
	current    *report
	diff       difference
	generation int
	object     *v1alpha1.ProxyReport
	absent     bool
	err        error
}

type resultQueue struct {
	mu    sync.Mutex
	tasks []*task
	wake  chan struct{}
}

func newResultQueue() *resultQueue { return &resultQueue{wake: make(chan struct{}, 1)} }

func (l *resultQueue) put(t *task) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.tasks = append(l.tasks, t)
	wake.Signal(l.wake)
}

func (l *resultQueue) take() []*task {
	l.mu.Lock()
	defer l.mu.Unlock()
	tasks := l.tasks
	l.tasks = nil
	return tasks
}

// runWrites starts the ProxyReport writes and waits for them for up to writeWaitTimeout. It does
// not wait for namespaces whose writes are already failing. reached says whether the caller has
// just had a response from the hub. runWrites returns an error if the hub seems unreachable.
func (r *Reporter) runWrites(ctx context.Context, tasks []*task, reached bool) error {
	s := &r.reports
	waiting := map[*task]struct{}{}
	for _, t := range tasks {
		s.inFlight[t.namespace], t.generation = t, r.generation
		gate := s.writeSlots
		if h := s.failing[t.namespace]; h != nil {
			gate = s.retrySlots
			h.next = time.Time{}
		} else {
			waiting[t] = struct{}{}
		}
		r.writers.Add(1)
		r.o.Go(func() {
			defer r.writers.Done()
			gate <- struct{}{}
			t.object, t.absent, t.err = r.writeReport(ctx, t)
			<-gate
			s.completed.put(t)
		})
	}
	timeout := time.NewTimer(writeWaitTimeout)
	defer timeout.Stop()
	var failed []*task
	for len(waiting) > 0 {
		select {
		case <-s.completed.wake:
			for _, t := range s.completed.take() {
				delete(waiting, t)
				if t.err != nil && s.failing[t.namespace] == nil && isUnreachable(t.err) {
					failed = append(failed, t)
					continue
				}
				reached = reached || t.err == nil || !isUnreachable(t.err)
				r.recordResults([]*task{t}, time.Now())
			}
		case <-timeout.C:
			for t := range waiting {
				r.markFailing(t.namespace, fmt.Errorf("no response within %s", writeWaitTimeout))
			}
			clear(waiting)
		}
	}
	return r.handleUnreachable(failed, reached)
}

// handleUnreachable processes ProxyReport writes that failed with connectivity errors. If one
// namespace's writes keep failing although the hub is reachable, it marks only that namespace as
// failing. Otherwise it returns the error.
func (r *Reporter) handleUnreachable(failed []*task, reached bool) (err error) {
	s := &r.reports
	for _, t := range failed {
		if reached && s.missed[t.namespace] >= maxMissedWrites {
			r.recordResults([]*task{t}, time.Now())
			continue
		}
		if reached {
			s.missed[t.namespace]++
		}
		delete(s.inFlight, t.namespace)
		r.o.Metrics.write("failed", "report")
		err = fmt.Errorf("writing ProxyReport in namespace %s: %w", t.namespace, t.err)
	}
	return err
}

// writeReport creates, updates or deletes one ProxyReport. absent is true if the namespace is
// missing or terminating.
func (r *Reporter) writeReport(ctx context.Context, t *task) (out *v1alpha1.ProxyReport, absent bool, err error) {
	old := t.current.object
	for range 3 {
		switch {
		case old == nil && t.want.empty():
			return nil, false, nil
		case old == nil:
			out, err = r.o.Hub.CreateReport(ctx, r.reports.newObject(t, nil))
		case t.want.empty() && (!t.current.content.hasGone() || old.InstanceID != r.instanceID):
			out, err = nil, r.o.Hub.DeleteReport(ctx, t.namespace, r.o.Name)
		default:
			out, err = r.o.Hub.UpdateReport(ctx, r.reports.newObject(t, old))
		}
		switch {
		case err == nil:
			return out, false, nil
		case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
			return nil, true, nil
		case apierrors.IsNotFound(err):
			if old == nil {
				return nil, true, nil
			}
			old = nil
		case apierrors.IsConflict(err), apierrors.IsAlreadyExists(err):
			latest, getErr := r.o.Hub.GetReport(ctx, t.namespace, r.o.Name)
			switch {
			case getErr == nil:
				old = latest
			case apierrors.IsNotFound(getErr):
				old = nil
			default:
				return nil, false, getErr
			}
		default:
			return nil, false, err
		}
	}
	return nil, false, err
}

// newObject returns the ProxyReport that t writes. It keeps the metadata of old, which is nil for a new
// report.
func (s *reports) newObject(t *task, old *v1alpha1.ProxyReport) *v1alpha1.ProxyReport {
	out := &v1alpha1.ProxyReport{ObjectMeta: metav1.ObjectMeta{Namespace: t.namespace, Name: s.name}}
	if old != nil {
		out.ObjectMeta = *old.ObjectMeta.DeepCopy()
		out.ManagedFields = nil
	}
	out.InstanceID = s.instanceID
	out.Degraded = t.want.Degraded
	out.UnreachableConnectors = t.want.UnreachableConnectors
	out.AddressClaims, out.OrphanedAddressClaims = t.want.Claims, t.want.OrphanedClaims
	out.Rejected, out.Targets, out.Addresses, out.Truncated = t.want.Rejected, t.want.Targets, t.want.Addresses, t.want.Truncated
	return out
}

// recordResults updates the cached ProxyReports after writes have finished. A failed write is retried with
// backoff. A successful one schedules an update of the Proxy's status.reportResourceVersion.
func (r *Reporter) recordResults(tasks []*task, now time.Time) {
	s := &r.reports
	for _, t := range tasks {
		delete(s.inFlight, t.namespace)
		if t.generation != r.generation { // The hub was restored or replaced during the write, so its effect is unknown.
			s.needsRelist = true
			continue
		}
		if t.err != nil {
			r.o.Metrics.write("failed", "report")
			h := r.markFailing(t.namespace, t.err)
			h.next = now.Add(r.o.Jitter(backoff.Exponential(minWriteBackoff, maxWriteBackoff, h.retries), 0.5, 1))
			h.retries++
			continue
		}
		s.forget(t.namespace)
		if t.object == nil && !t.absent && t.want.empty() {
			r.o.Metrics.write("deleted", "report")
			delete(s.current, t.namespace)
			continue
		}
		rep := &report{object: t.object, content: *t.want, written: now}
		if t.absent {
			rep.absent = now.Add(absentRetryDelay)
		}
		s.current[t.namespace] = rep
		if t.object != nil {
			r.o.Metrics.write("written", "report")
			s.statusStale = true
			s.statusUrgent = s.statusUrgent || t.diff == diffUrgent
			if watch.Newer(t.object.ResourceVersion, s.version) {
				s.version = t.object.ResourceVersion
			}
		}
	}
}

// markFailing adds a namespace to status.unconfirmedNamespaces until its ProxyReport is written.
func (r *Reporter) markFailing(ns string, cause error) *retryState {
	h := r.reports.failing[ns]
	if h == nil {
		h = &retryState{}
		r.reports.failing[ns] = h
		r.log.Error("failed to write ProxyReport; until a retry succeeds, the manager cannot tell that this proxy has applied changes in this namespace", "namespace", ns, "err", cause)
	}
	return h
}
