package gateway

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"fairlead.dev/fairlead/internal/agent/syncer"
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

// pass is one run from the input to the status.
type pass struct {
	*source
	model   *model
	desired *desired
	outcome outcome
}

// newPass computes the desired state of the hub, which it reads from hubReader. It returns nil without
// an error while the installed kinds or the Tenant are unknown. Their arrival requests another pass.
func (s *source) newPass(ctx context.Context, hubReader client.Reader) (*pass, error) {
	installed := s.installed.Load()
	if installed == nil || s.Defaults.Tenant() == nil {
		return nil, nil
	}
	hub, err := readHub(ctx, hubReader, s.Namespace)
	if err != nil {
		return nil, err
	}
	m, err := s.buildModel(ctx, *installed, hub)
	if err != nil {
		return nil, err
	}

	p := &pass{source: s, model: m}
	p.resolvePorts(ctx)
	p.desired = m.desired(s.KubeProxyWait)
	if len(p.desired.postponed) > 0 {
		p.outcome.markIncomplete()
		p.outcome.requeue(p.desired.requeueAfter)
	}
	return p, nil
}

// outcome collects the results of a pass. Its methods are safe for concurrent use. Its fields can be
// read between steps.
type outcome struct {
	mu sync.Mutex
	// incomplete is true if the hub may lack some of the desired state.
	incomplete   bool
	requeueAfter time.Duration
	errs         []error
}

func (o *outcome) markIncomplete() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.incomplete = true
}

// requeue requests another pass after at most the given delay. It ignores 0.
func (o *outcome) requeue(after time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.requeueAfter = syncer.Soonest(o.requeueAfter, after)
}

// fail makes the pass return err, so that the controller repeats it with backoff. It ignores nil.
func (o *outcome) fail(err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err != nil && len(o.errs) < maxErrors {
		o.errs = append(o.errs, err)
	}
}

func (o *outcome) err() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return errors.Join(o.errs...)
}

// inParallel calls do for the items, and reports whether it started all calls within writeBudget. If
// not, it requests another pass at once.
func inParallel[T any](ctx context.Context, result *outcome, items []T, do func(context.Context, T)) bool {
	budget, cancel := context.WithTimeout(ctx, writeBudget)
	defer cancel()
	var done atomic.Int64
	workqueue.ParallelizeUntil(budget, workers, len(items), func(i int) {
		ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
		defer cancel()
		do(ctx, items[i])
		done.Add(1)
	})

	if int(done.Load()) < len(items) {
		result.markIncomplete()
		result.requeue(time.Millisecond)
		return false
	}
	return true
}
