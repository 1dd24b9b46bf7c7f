package kube

import (
	"context"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// conflictRequeueDelay gives the cache time to observe the write that caused a conflict.
const conflictRequeueDelay = 20 * time.Millisecond

// RequeueOnConflict wraps a reconciler and turns conflict errors into a quick requeue, because they
// only indicate a stale cache. For other errors it clears the result, which controller-runtime
// would ignore with a warning.
type RequeueOnConflict struct{ reconcile.Reconciler }

// Reconcile implements reconcile.Reconciler.
func (p RequeueOnConflict) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	result, err := p.Reconciler.Reconcile(ctx, req)
	switch {
	case apierrors.IsConflict(err):
		return reconcile.Result{RequeueAfter: conflictRequeueDelay}, nil
	case err != nil:
		return reconcile.Result{}, err
	}
	return result, nil
}
