package address

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/ipam"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// DefaultReservation leaves time to recreate a LoadBalancer, or to change its DNS records.
const DefaultReservation = 24 * time.Hour

// DefaultSaveTimeout covers several status updates of a pool.
const DefaultSaveTimeout = 10 * time.Second

// saveInterval is how often a release checks the cached pool for its reservation.
const saveInterval = 200 * time.Millisecond

// awaitsSave reports whether the deletion of an Address must wait until its reservation appears in the pool's
// status.reserved. Without the Address or that entry, the next manager would not know the reservation. The
// wait ends after SaveTimeout.
func (r *Reconciler) awaitsSave(ctx context.Context, a *v1alpha1.Address) bool {
	pool := &v1alpha1.AddressPool{}
	err := r.Client.Get(ctx, client.ObjectKey{Name: a.Spec.Pool}, pool)
	if err != nil || !r.Allocator.HasUnsavedReservation(a.Name, pool.Status.Reserved) {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.unsavedAt[a.UID]; !ok {
		r.unsavedAt[a.UID] = r.Now()
	}
	return r.Now().Sub(r.unsavedAt[a.UID]) < r.SaveTimeout
}

// reserve keeps Tenants from getting an address that the hub itself used. It records the reservation in
// the pool's status for the next manager, so it must succeed before the Address is deleted.
func (r *Reconciler) reserve(ctx context.Context, a *v1alpha1.Address) error {
	key, err := ipam.ParseName(a.Name)
	isWhole := err == nil && key.Port == ipam.Port{} // All tenants share the IP address of a port.
	if r.Reservation == 0 || !isWhole {
		return nil
	}
	usedByHub, err := r.isUsedByHub(ctx, a)
	if err != nil || !usedByHub {
		return err
	}

	pool := &v1alpha1.AddressPool{}
	if err := r.Reader.Get(ctx, client.ObjectKey{Name: a.Spec.Pool}, pool); err != nil {
		return client.IgnoreNotFound(err)
	}
	r.Allocator.Reserve(pool.Name, ipam.Reservation{
		Key:     key,
		Holder:  ipam.Ref{Namespace: a.Spec.Holders[0].Namespace, Name: a.Spec.Holders[0].Name},
		Since:   r.Now(),
		Until:   r.Now().Add(r.Reservation),
		HubOnly: true,
	})

	next := pool.DeepCopy()
	next.Status.Reserved = r.Allocator.ReservationsOf(pool.Name)
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, pool, next); err != nil {
		return fmt.Errorf("reserving address %s in pool %s: %w", key, pool.Name, err)
	}
	return nil
}

// isUsedByHub reports whether a holder of an Address is in a namespace without a Tenant. If so, the address
// served the hub itself, and reserve keeps Tenants from getting it for a while after its release.
func (r *Reconciler) isUsedByHub(ctx context.Context, a *v1alpha1.Address) (bool, error) {
	for _, h := range a.Spec.Holders {
		if h.Namespace == v1alpha1.SystemNamespace {
			return true, nil
		}

		tenant, err := kube.TenantOf(ctx, r.Client, h.Namespace)
		if err != nil {
			return false, err
		}
		namespace := &metav1.PartialObjectMetadata{}
		namespace.SetGroupVersionKind(kube.NamespaceKind)
		err = r.Client.Get(ctx, client.ObjectKey{Name: h.Namespace}, namespace)
		if client.IgnoreNotFound(err) != nil {
			return false, fmt.Errorf("reading namespace %s: %w", h.Namespace, err)
		}

		if err == nil && tenant == nil && namespace.Labels[v1alpha1.LabelTenant] == "" {
			return true, nil
		}
	}
	return false, nil
}
