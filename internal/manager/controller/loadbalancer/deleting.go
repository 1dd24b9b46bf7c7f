package loadbalancer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// release gives up what a LoadBalancer holds, then lets it go.
func (r *Reconciler) release(ctx context.Context, l *clusterv1.LoadBalancer) (reconcile.Result, error) {
	ref := ipam.Ref{Namespace: l.Namespace, Name: l.Name}
	r.forget(ref)
	if _, moves := l.Annotations[clusterv1.MoveAnnotation]; moves {
		moved, err := r.Keeper.Move(ctx, ref)
		if err != nil {
			return reconcile.Result{}, err
		}
		if len(moved) > 0 {
			r.Logger.Info("moved to another hub", "loadbalancer", ref.String(), "addresses", strings.Join(moved, ","))
		}
	}
	if left, err := r.Services.Release(ctx, ref); err != nil || left != "" {
		return reconcile.Result{}, errors.Join(err, r.sayLeft(ctx, l, left))
	}
	if left, err := r.releaseProvider(ctx, l); err != nil || left != "" {
		return again(left), errors.Join(err, r.sayLeft(ctx, l, left))
	}
	if err := r.Keeper.Release(ctx, ref); err != nil {
		return reconcile.Result{}, err
	}
	if !controllerutil.ContainsFinalizer(l, clusterv1.Finalizer) {
		return reconcile.Result{}, r.sayReleased(ctx, l)
	}
	old := l.DeepCopy()
	controllerutil.RemoveFinalizer(l, clusterv1.Finalizer)
	patch := client.MergeFromWithOptions(old, client.MergeFromWithOptimisticLock{})
	if err := r.Client.Patch(ctx, l, patch, client.FieldOwner(kube.FieldManager)); client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("removing the finalizer of LoadBalancer %s: %w", ref, err)
	}
	r.Logger.Info("released", "loadbalancer", ref.String())
	return reconcile.Result{}, nil
}

// standsStill says that nothing may be given up now: proxies serve on what they had before the hub changed, and go back
// to the hub when the ledger grants just that. The LoadBalancer says so.
func (r *Reconciler) standsStill(ctx context.Context, l *clusterv1.LoadBalancer) (bool, error) {
	for _, e := range r.Keeper.HeldBy(ipam.Ref{Namespace: l.Namespace, Name: l.Name}) {
		frozen := r.Keeper.FrozenBy(e.Pool)
		if len(frozen) == 0 || e.Phase != ipam.Granted {
			continue
		}
		next := l.DeepCopy()
		conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonHubChanged,
			diag.Sentence("it is being deleted, and can't be released yet. "+ack.FrozenText(frozen)))
		if _, err := kube.PatchStatusAsRead(ctx, r.Client, l, next); err != nil {
			return true, fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
		}
		return true, nil
	}
	return false, nil
}

// sayLeft says what a LoadBalancer that is being deleted waits for; "": nothing.
func (r *Reconciler) sayLeft(ctx context.Context, l *clusterv1.LoadBalancer, left string) error {
	if left == "" {
		return nil
	}
	next := l.DeepCopy()
	conditions.Set(&next.Status.Conditions, l.Generation, clusterv1.ConditionReady, metav1.ConditionFalse, clusterv1.ReasonDeleting, diag.Sentence(left))
	if _, err := kube.PatchStatusAsRead(ctx, r.Client, l, next); err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

// sayReleased says of a LoadBalancer that others' finalizers keep that it has nothing any more.
func (r *Reconciler) sayReleased(ctx context.Context, l *clusterv1.LoadBalancer) error {
	if len(l.Finalizers) == 0 {
		return nil
	}
	next := l.DeepCopy()
	s := &next.Status
	s.Addresses, s.Ports = nil, nil
	text := diag.Sentence("it is being deleted, is served no longer and holds no address. It goes when its finalizers are taken off: " + strings.Join(l.Finalizers, ", "))
	for _, kind := range []string{clusterv1.ConditionAddressGranted, clusterv1.ConditionProgrammed, clusterv1.ConditionReady} {
		conditions.Set(&s.Conditions, l.Generation, kind, metav1.ConditionFalse, clusterv1.ReasonDeleting, text)
	}
	conditions.Set(&s.Conditions, l.Generation, clusterv1.ConditionDegraded, metav1.ConditionFalse, clusterv1.ReasonAsExpected, "")
	if _, err := kube.PatchStatusAsRead(ctx, r.Client, l, next); err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}
