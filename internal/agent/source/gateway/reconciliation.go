package gateway

import (
	"context"
	"slices"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
	graph "fairlead.dev/fairlead/internal/model/source/gatewaygraph"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

const (
	// workers is the number of concurrent writes.
	workers = 16
	// writeBudget is how long a step of a reconcile starts new writes. The rest wait for the next reconcile, so
	// that a large batch does not delay status updates.
	writeBudget = 2 * time.Second
	// maxErrors limits the errors that a reconcile returns. An outage fails all writes for the same reason.
	maxErrors = 3
)

// reconciliation holds the state of one run of source.Reconcile or source.Resync. Its methods are the
// steps of that run: resolve the backends, write the desired objects to the hub,
// delete unused ones, and update the status of the Gateway API objects. State that outlives a reconcile, such as
// the model, belongs to source.
type reconciliation struct {
	*source
	desired *desired
	// outcome records errors and requeue delays for one object. That is allGateways, unless this
	// reconciliation is a copy made by forObject.
	outcome outcome
}

// forObject returns a copy of rec whose delays and errors make a later reconcile return to ref.
func (rec *reconciliation) forObject(ref graph.ObjectRef) *reconciliation {
	narrowed := *rec
	narrowed.outcome.ref = ref
	return &narrowed
}

// newReconciliation computes the desired state of the hub, which it reads from hubReader. It returns nil
// without an error while the installed kinds or the Tenant are unknown. Their arrival requests another reconcile.
func (s *source) newReconciliation(ctx context.Context, hubReader client.Reader) (*reconciliation, error) {
	changed := s.inbox.take()
	installed := s.installed.Load()
	if installed == nil || s.Defaults.Tenant() == nil {
		s.model = nil
		return nil, nil
	}

	if !s.updateModel(ctx, changed) {
		s.model = nil // It must not be used again, even if there is no new one.
		m, err := s.buildModel(ctx, *installed, hubReader)
		if err != nil {
			return nil, err
		}
		s.model = m
	}
	s.requeues.begin(s.model.Affected)

	rec := &reconciliation{source: s, outcome: outcome{requeues: &s.requeues, ref: allGateways}}
	rec.resolvePorts(ctx)
	rec.desired = s.model.desired(s.ports, s.KubeProxyWait, s.postponements)
	rec.keepLoadedCopies(ctx)
	rec.delayTakeovers(ctx)
	s.postponements.update(rec.desired)
	for o, wait := range rec.desired.postponed {
		rec.completeLater(ownerOf(o), wait)
	}
	for o, wait := range rec.desired.opening {
		rec.completeLater(ownerOf(o), wait)
	}
	return rec, nil
}

func (rec *reconciliation) completeLater(ref graph.ObjectRef, wait time.Duration) {
	result := rec.forObject(ref).outcome
	result.markIncomplete()
	result.requeue(wait)
}

// keepLoadedCopies handles RouteCertificates whose name has changed while their data has not. The desired Routes keep
// the old name until the proxies have had time to load the new copy.
func (rec *reconciliation) keepLoadedCopies(ctx context.Context) {
	for id, next := range rec.desired.routes {
		wait, err := rec.resolver.KeepLoadedCopies(ctx, graph.FindOwn(rec.model.hubState.routes, id), next, rec.model.Certificates)
		result := rec.forObject(ownerOf(next)).outcome
		result.fail(err)
		if wait > 0 {
			rec.model.KeptCopies = true
			result.requeue(wait)
		}
	}
}

// task is an item of work for an object.
type task[T any] struct {
	ref  graph.ObjectRef
	item T
}

// inParallel calls do concurrently for tasks such as API writes, and reports whether it started all of them. It
// starts none after writeBudget, so that a large batch does not delay status updates, and requests another
// reconcile for the rest.
func inParallel[T any](ctx context.Context, rec *reconciliation, tasks []task[T], do func(*reconciliation, context.Context, T)) bool {
	budget, cancel := context.WithTimeout(ctx, writeBudget)
	defer cancel()
	started := make([]bool, len(tasks))
	workqueue.ParallelizeUntil(budget, workers, len(tasks), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		defer cancel()
		started[i] = true
		do(rec.forObject(tasks[i].ref), ctx, tasks[i].item)
	})

	for i, t := range tasks {
		if !started[i] {
			rec.forObject(t.ref).outcome.requeueNow()
		}
	}
	return !slices.Contains(started, false)
}
