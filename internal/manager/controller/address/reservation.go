package address

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ipam"
	"fairlead.dev/fairlead/internal/kube"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// DefaultReservation leaves time to recreate a LoadBalancer, or to change its DNS records.
const DefaultReservation = 24 * time.Hour

// reserve keeps Tenants from getting an address that the hub itself used. It records the reservation in
// the pool's status for the next manager, so it must succeed before the Address is deleted.
func (r *Reconciler) reserve(ctx context.Context, a *v1alpha1.Address) error {
	if r.Reservation == 0 {
		return nil
	}
	address, isWhole := wholeAddress(a)
	if !isWhole {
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
	until := r.Now().Add(r.Reservation)
	next := pool.DeepCopy()
	next.Status.Reserved = withReservation(pool.Status.Reserved, address, r.Now(), until)
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, pool, next); err != nil {
		return fmt.Errorf("reserving address %s in pool %s: %w", address, pool.Name, err)
	}

	r.Allocator.ReserveForHub(address, until)
	return nil
}

// wholeAddress returns false for the Address of one port, whose IP address all tenants share.
func wholeAddress(a *v1alpha1.Address) (netip.Addr, bool) {
	address, err := netip.ParseAddr(a.Spec.Address)
	return address, err == nil && a.Name == ipam.AddressName(address)
}

// isUsedByHub reports whether a holder of an Address is in a namespace without a Tenant.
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

// withReservation returns a new list with the address last, and without the reservations that have ended.
func withReservation(reserved []v1alpha1.ReservedAddress, address netip.Addr, now, until time.Time) []v1alpha1.ReservedAddress {
	out := slices.DeleteFunc(slices.Clone(reserved), func(r v1alpha1.ReservedAddress) bool {
		return r.Address == address.String() || !r.Until.After(now)
	})
	out = append(out, v1alpha1.ReservedAddress{Address: address.String(), Until: metav1.NewTime(until)})
	return out[max(0, len(out)-v1alpha1.MaxReservedAddresses):]
}
