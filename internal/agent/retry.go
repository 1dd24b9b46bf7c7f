package agent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Failed reconciles are retried with exponential backoff. The longest delay is maxFastRetryDelay
// while few objects fail. With more failures it grows toward maxRetryDelay, to keep the total near
// retryRate retries per second.
const (
	initialRetryDelay = 20 * time.Millisecond
	maxRetryDelay     = 5 * time.Second
	maxFastRetryDelay = 500 * time.Millisecond
	retryRate         = 200
)

// retryingReconciler retries failed reconciles with per-key backoff. Because an outage fails every
// key, it logs a warning only when a key starts failing or the reason changes.
type retryingReconciler struct {
	next    reconcile.Reconciler
	backoff workqueue.TypedRateLimiter[reconcile.Request]
	log     *slog.Logger
	name    string

	mu      sync.Mutex
	failing map[reconcile.Request]metav1.StatusReason // reason of the last failure
}

func newRetryingReconciler(next reconcile.Reconciler, name string, log *slog.Logger) *retryingReconciler {
	return &retryingReconciler{next: next, name: name, log: log, failing: map[reconcile.Request]metav1.StatusReason{}, backoff: workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](initialRetryDelay, maxRetryDelay)}
}

// Reconcile converts errors to delayed requeues, so it never returns an error.
func (r *retryingReconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	result, err := r.next.Reconcile(ctx, req)
	switch {
	case err == nil:
		r.reset(req)
		return result, nil
	case ctx.Err() != nil: // shutting down
		return reconcile.Result{}, nil
	}
	wait, isNew := r.recordFailure(req, err)
	level := slog.LevelDebug
	if isNew {
		level = slog.LevelWarn
	}
	r.log.Log(ctx, level, "reconcile failed; retrying", "controller", r.name, "key", req.NamespacedName, "retryAfter", wait, "err", err)
	return reconcile.Result{RequeueAfter: wait}, nil
}

func (r *retryingReconciler) reset(req reconcile.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.failing, req)
	r.backoff.Forget(req)
}

// recordFailure returns the retry delay. isNew is false if the previous attempt failed for the same
// reason.
func (r *retryingReconciler) recordFailure(req reconcile.Request, err error) (wait time.Duration, isNew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	why := apierrors.ReasonForError(err)
	before, fails := r.failing[req]
	r.failing[req] = why
	fair := time.Duration(len(r.failing)) * time.Second / retryRate
	return min(r.backoff.When(req), max(fair, maxFastRetryDelay)), !fails || before != why
}
