package address

import (
	"context"
	"fmt"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// orphanCheckInterval is the maximum time between checks of an Address whose LoadBalancer is
// missing, so that a jump of the system clock cannot delay the Address's release for long.
const orphanCheckInterval = time.Hour

// agentCheckInterval is how often to check whether an agent has recreated its LoadBalancers after a
// hub restore, so that unused Addresses can be released.
const agentCheckInterval = time.Minute

// providerCheckInterval is how often to check whether the provider object of an Address is gone.
const providerCheckInterval = 10 * time.Second

// reconcileOrphan keeps an Address allocated to LoadBalancers that no longer exist, until they are
// recreated or the retention period ends. It never releases an address that a provider object uses.
func (r *Reconciler) reconcileOrphan(ctx context.Context, a *v1alpha1.Address) (reconcile.Result, error) {
	var holders []string
	var refs []ipam.Ref
	wrote := false
	for _, h := range a.Spec.Holders {
		key := types.NamespacedName{Namespace: h.Namespace, Name: h.Name}
		found, err := r.exists(ctx, key)
		if err != nil {
			return reconcile.Result{}, err
		}
		if found {
			continue
		}
		releaseNow, err := r.isTerminating(ctx, h.Namespace)
		if err != nil {
			return reconcile.Result{}, err
		}
		if releaseNow {
			// After a hub restore, the manager recreates the Address objects for all addresses that
			// proxies still serve, so a deleted Address would reappear. Keep the Address until the
			// proxies have recovered.
			paused, err := r.isReleasePaused(ctx, a)
			if err != nil {
				return reconcile.Result{}, err
			}
			releaseNow = !paused
		}
		if releaseNow {
			user, err := r.providerObject(ctx, a)
			if err != nil {
				return reconcile.Result{}, err
			}
			if user != nil { // Garbage collection misses an object whose owner reference was removed.
				return reconcile.Result{RequeueAfter: providerCheckInterval}, allocator.DeleteProviderObject(ctx, r.Client, user)
			}
		}
		if ref := (ipam.Ref{Namespace: h.Namespace, Name: h.Name}); releaseNow {
			if err := r.removeHolder(ctx, a.Name, ref); err != nil {
				return reconcile.Result{}, err
			}
			wrote = true
		} else {
			holders, refs = append(holders, key.String()), append(refs, ref)
		}
	}
	if wrote {
		return reconcile.Result{}, nil // The update triggers another reconcile.
	}
	recorded := allocator.MissingHolders(a)
	next, expired := proxystate.EvaluateMissing(recorded, holders, r.Now())
	if expired {
		if paused, err := r.isReleasePaused(ctx, a); err != nil || paused {
			return reconcile.Result{RequeueAfter: orphanCheckInterval}, err
		}
		if pending, err := r.isAgentResyncPending(ctx, refs); err != nil || pending {
			return reconcile.Result{RequeueAfter: agentCheckInterval}, err
		}
		if user, err := r.providerObject(ctx, a); err != nil || user != nil {
			return reconcile.Result{RequeueAfter: providerCheckInterval}, err
		}
		for _, ref := range refs {
			if err := r.removeHolder(ctx, a.Name, ref); err != nil {
				return reconcile.Result{}, err
			}
		}
		return reconcile.Result{}, nil
	}
	updated, err := r.Allocator.SetMissingHolders(ctx, a, next)
	if err != nil {
		return reconcile.Result{}, err
	}
	if len(holders) == 0 {
		return reconcile.Result{}, nil
	}
	if updated && !next.Until.Equal(recorded.Until) {
		r.Logger.Warn("retaining address for missing LoadBalancers", "address", a.Name, "loadbalancers", strings.Join(holders, ","), "until", next.Until)
		if r.Events != nil {
			r.Events.Event(a, "Warning", v1alpha1.ReasonHolderMissing, fmt.Sprintf(
				"The LoadBalancers that hold this address are missing: %s. The address is retained until %s. Recreate them, or set the annotation %s to an earlier time to release it sooner.",
				diagnostic.List(holders, 3), next.Until.UTC().Format(time.RFC3339), v1alpha1.AnnotationRetainUntil))
		}
	}
	return reconcile.Result{RequeueAfter: min(orphanCheckInterval, max(next.Until.Sub(r.Now()), time.Second))}, nil
}

// providerObject returns the provider object that still uses an Address, or nil.
func (r *Reconciler) providerObject(ctx context.Context, a *v1alpha1.Address) (*unstructured.Unstructured, error) {
	if a.Annotations[v1alpha1.AnnotationImplementedBy] == "" {
		return nil, nil
	}
	return r.Allocator.ProviderObject(ctx, r.Client.RESTMapper(), r.Reader, a.Name)
}

// exists reports whether a LoadBalancer exists. It confirms a cache miss with the API server.
func (r *Reconciler) exists(ctx context.Context, key types.NamespacedName) (bool, error) {
	l := &clusterv1.LoadBalancer{}
	for _, reader := range []client.Reader{r.Client, r.Reader} {
		switch err := reader.Get(ctx, key, l); {
		case err == nil:
			return true, nil
		case !apierrors.IsNotFound(err):
			return false, fmt.Errorf("reading LoadBalancer %s: %w", key, err)
		}
	}
	return false, nil
}

// isTerminating reports whether a namespace or its Tenant is being deleted, in which case its
// addresses are not retained.
func (r *Reconciler) isTerminating(ctx context.Context, namespace string) (bool, error) {
	n := &metav1.PartialObjectMetadata{}
	n.SetGroupVersionKind(kube.NamespaceKind)
	switch err := r.Client.Get(ctx, types.NamespacedName{Name: namespace}, n); {
	case err == nil && n.DeletionTimestamp != nil:
		return true, nil
	case client.IgnoreNotFound(err) != nil:
		return false, fmt.Errorf("reading namespace %s: %w", namespace, err)
	}
	t, err := kube.TenantOf(ctx, r.Client, namespace)
	return t != nil && t.DeletionTimestamp != nil, err
}

// isAgentResyncPending reports whether an agent may still recreate one of the given LoadBalancers
// after a hub restore. If so, their Address must be kept even after its retention deadline, because
// the deadline may be an old value from the backup.
func (r *Reconciler) isAgentResyncPending(ctx context.Context, holders []ipam.Ref) (bool, error) {
	for _, h := range holders {
		t, err := kube.TenantOf(ctx, r.Client, h.Namespace)
		if err != nil || t != nil && t.Status.AgentEpoch < t.Status.HubEpoch {
			return true, err
		}
	}
	return false, nil
}

func (r *Reconciler) removeHolder(ctx context.Context, name string, ref ipam.Ref) error {
	r.Logger.Warn("releasing address of missing LoadBalancer", "address", name, "loadbalancer", ref.String())
	if err := r.Allocator.RemoveHolder(ctx, name, ref); err != nil {
		return err
	}
	r.Enqueue(ref) // The LoadBalancer may have been recreated meanwhile.
	return nil
}
