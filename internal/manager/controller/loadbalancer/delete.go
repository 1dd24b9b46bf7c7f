package loadbalancer

import (
	"context"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// reconcileDelete frees the LoadBalancer's resources in every backend and then removes its
// finalizer.
func (r *Reconciler) reconcileDelete(ctx context.Context, l *clusterv1.LoadBalancer) (reconcile.Result, error) {
	ref := ipam.Ref{Namespace: l.Namespace, Name: l.Name}
	in, err := r.inputs(ctx, l)
	if err != nil {
		return reconcile.Result{}, err
	}
	for _, b := range r.Backends {
		switch wait, err := b.Delete(ctx, in); {
		case err != nil:
			return reconcile.Result{}, err
		case wait.Reason != "":
			return reconcile.Result{RequeueAfter: wait.RequeueAfter}, r.reportBlocked(ctx, l, wait)
		}
	}
	if !controllerutil.ContainsFinalizer(l, clusterv1.Finalizer) {
		return reconcile.Result{}, r.reportReleased(ctx, l)
	}
	old := l.DeepCopy()
	controllerutil.RemoveFinalizer(l, clusterv1.Finalizer)
	patch := client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{})
	if err := r.Client.Patch(ctx, l, patch, client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("removing the finalizer of LoadBalancer %s: %w", ref, err)
	}
	r.Logger.Info("released LoadBalancer resources", "loadbalancer", ref.String())
	return reconcile.Result{}, nil
}

// reportBlocked records in the Ready condition why a deletion or a change of backend is waiting.
func (r *Reconciler) reportBlocked(ctx context.Context, l *clusterv1.LoadBalancer, wait backend.Wait) error {
	next := l.DeepCopy()
	conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionReady, metav1.ConditionFalse, wait.Reason, diagnostic.Sentence(wait.Message))
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

// reportReleased clears the addresses and ports in the status of a deleted LoadBalancer that still
// has other controllers' finalizers.
func (r *Reconciler) reportReleased(ctx context.Context, l *clusterv1.LoadBalancer) error {
	if len(l.Finalizers) == 0 {
		return nil
	}
	next := l.DeepCopy()
	s := &next.Status
	s.Addresses, s.Ports = nil, nil
	text := diagnostic.Sentence("the load balancer has stopped serving and released its addresses. Deletion is waiting for finalizers: " + strings.Join(l.Finalizers, ", "))
	for _, kind := range []string{clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed, clusterv1.ConditionReady} {
		conditions.Set(&s.Conditions, l.Generation, kind, metav1.ConditionFalse, clusterv1.ReasonDeleting, text)
	}
	conditions.Set(&s.Conditions, l.Generation, clusterv1.ConditionDegraded, metav1.ConditionFalse, clusterv1.ReasonAsExpected, "")
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}
