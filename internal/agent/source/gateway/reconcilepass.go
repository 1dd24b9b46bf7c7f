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
	// writeBudget is how long a step of a pass starts new writes. The rest wait for the next pass, so
	// that a large batch does not delay status updates.
	writeBudget = 2 * time.Second
	// maxErrors limits the errors that a pass returns. An outage fails all writes for the same reason.
	maxErrors = 3
)

// reconcilePass holds the state of one run of source.Reconcile or source.Resync, which this package calls a
// pass. Its methods are the steps of that run: resolve the backends, write the desired objects to the hub,
// delete unused ones, and update the status of the Gateway API objects. State that outlives a pass, such as
// the model, belongs to source.
type reconcilePass struct {
	*source
	desired *desired
	// outcome records errors and requeue delays for one subject. That is allGateways, unless this
	// reconcilePass is a copy made by about.
	outcome outcome
}

// about returns a copy of p whose delays and errors make a later pass return to subject.
func (p *reconcilePass) about(subject graph.ObjectRef) *reconcilePass {
	narrowed := *p
	narrowed.outcome.subject = subject
	return &narrowed
}

// newReconcilePass computes the desired state of the hub, which it reads from hubReader. It returns nil
// without an error while the installed kinds or the Tenant are unknown. Their arrival requests another pass.
func (s *source) newReconcilePass(ctx context.Context, hubReader client.Reader) (*reconcilePass, error) {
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
	s.agenda.begin(s.model.Affected)

	p := &reconcilePass{source: s, outcome: outcome{agenda: &s.agenda, subject: allGateways}}
	p.resolvePorts(ctx)
	p.desired = s.model.desired(s.ports, s.KubeProxyWait, s.postponements)
	p.keepLoadedCopies(ctx)
	s.postponements.update(p.desired)
	for o, wait := range p.desired.postponed {
		p.completeLater(subjectOf(o), wait)
	}
	for o, wait := range p.desired.opening {
		p.completeLater(subjectOf(o), wait)
	}
	return p, nil
}

func (p *reconcilePass) completeLater(subject graph.ObjectRef, wait time.Duration) {
	result := p.about(subject).outcome
	result.markIncomplete()
	result.requeue(wait)
}

// keepLoadedCopies handles RouteCertificates whose name has changed while their data has not. The desired Routes keep
// the old name until the proxies have had time to load the new copy.
func (p *reconcilePass) keepLoadedCopies(ctx context.Context) {
	for id, next := range p.desired.routes {
		wait, err := p.resolver.KeepLoadedCopies(ctx, graph.FindOwn(p.model.hubState.routes, id), next, p.model.Certificates)
		result := p.about(subjectOf(next)).outcome
		result.fail(err)
		if wait > 0 {
			p.model.KeptCopies = true
			result.requeue(wait)
		}
	}
}

// task is an item of work for a subject.
type task[T any] struct {
	subject graph.ObjectRef
	item    T
}

// inParallel calls do concurrently for tasks such as API writes, and reports whether it started all of them. It
// starts none after writeBudget, so that a large batch does not delay status updates, and requests another run
// of the reconciler (pass) for the rest.
func inParallel[T any](ctx context.Context, p *reconcilePass, tasks []task[T], do func(*reconcilePass, context.Context, T)) bool {
	budget, cancel := context.WithTimeout(ctx, writeBudget)
	defer cancel()
	started := make([]bool, len(tasks))
	workqueue.ParallelizeUntil(budget, workers, len(tasks), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		defer cancel()
		started[i] = true
		do(p.about(tasks[i].subject), ctx, tasks[i].item)
	})

	for i, t := range tasks {
		if !started[i] {
			p.about(t.subject).outcome.leaveToNextPass()
		}
	}
	return !slices.Contains(started, false)
}
