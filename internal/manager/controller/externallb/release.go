package externallb

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// orphanGrace is how long a Service without an Address is kept in a verified hub.
const orphanGrace = 10 * time.Minute

// Release reports whether an Address that no proxy serves anymore can be freed. Several Addresses can share a
// Service, one for each port. If all are being released, the one with the lowest name stays until the others
// are gone. It then deletes the Service and waits for the deletion, so that the tenant's quota counts the load
// balancer until the cloud has removed it.
func (r *Reconciler) Release(ctx context.Context, a *v1alpha1.Address) (bool, error) {
	address, err := netip.ParseAddr(a.Spec.Address)
	if err != nil {
		return false, fmt.Errorf("parsing Address %s: %w", a.Name, err)
	}
	addresses := r.Allocator.AddressesAt(address)
	for _, other := range addresses {
		if other.Object.Spec.Phase != v1alpha1.AddressReleasing || other.Object.Name < a.Name {
			return true, nil
		}
	}
	if len(addresses) != 1 {
		return false, nil // Proxies may still serve the other ports.
	}

	service, err := r.readService(ctx, address)
	if err != nil {
		return false, err
	}
	if service == nil || !isManagedService(service) {
		return true, nil
	}
	if service.DeletionTimestamp != nil {
		return false, nil
	}
	if err := r.deleteService(ctx, service); err != nil {
		return false, err
	}
	r.countDeletion(a, service)
	return false, nil
}

// deleteService deletes the hub Service that requests an external load balancer, such as a cloud's, for an
// address. The deletion fails if the Service has changed or was recreated since the caller read it.
func (r *Reconciler) deleteService(ctx context.Context, service *corev1.Service) error {
	if service.DeletionTimestamp != nil {
		return nil
	}
	unchanged := client.Preconditions{UID: &service.UID, ResourceVersion: &service.ResourceVersion}
	if err := r.Client.Delete(ctx, service, unchanged); client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("deleting Service %s: %w", service.Name, err)
	}
	r.Logger.Info("deleted the Service of an external load balancer", "service", service.Name)
	return nil
}

// isVerified reports whether the hub is known to have all Addresses of a pool that proxies serve.
func (r *Reconciler) isVerified(pool *v1alpha1.AddressPool) bool {
	if _, frozen := r.Allocator.Frozen(pool.Name); frozen || pool.Spec.Restoring {
		return false
	}
	return pool.DeletionTimestamp != nil || !r.Allocator.OutOfSync().NoneReported
}

// checkOwner returns a problem if a Service with the expected name exists but was not created for this
// allocation. If it is left over from an earlier allocation of the address, checkOwner deletes it, because its
// clients must not reach the new holder. The deletion waits while the hub may be incomplete after a restore.
func (r *Reconciler) checkOwner(ctx context.Context, d *demand, service *corev1.Service) (diagnostic.Problem, error) {
	if service != nil && !isManagedService(service) {
		message := fmt.Sprintf("An unrelated Service %s exists in the hub. Ask the hub administrator to delete it.", service.Name)
		return diagnostic.Problem{Reason: clusterv1.ReasonNameConflict, Message: message}, nil
	}
	if record := recordOf(service); record.Pool == "" || record.belongsTo(d.owner) {
		return diagnostic.Problem{}, nil
	}

	problem := waitingFor("will be created once an earlier one is deleted")
	if !r.isVerified(d.pool) {
		return problem, nil
	}
	return problem, r.deleteService(ctx, service)
}

// collectOrphan deletes a Service that has had no Address for orphanGrace, or whose pool is being deleted. It
// keeps the Service while the hub may be incomplete after a restore. A missing AddressPool is a sign of that,
// because a pool's finalizer waits for its Services.
func (r *Reconciler) collectOrphan(ctx context.Context, address netip.Addr, service *corev1.Service) (reconcile.Result, error) {
	if service == nil || !isManagedService(service) {
		r.forget(address)
		return reconcile.Result{}, nil
	}

	name := recordOf(service).Pool
	r.summarize(address, summary{pool: name, state: stateOrphaned})
	pool := &v1alpha1.AddressPool{}
	err := r.Client.Get(ctx, client.ObjectKey{Name: name}, pool)
	if client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("reading AddressPool %s: %w", name, err)
	}
	verified := err == nil && r.isVerified(pool)

	r.mu.Lock()
	if !verified || r.orphanedAt[address].IsZero() {
		r.orphanedAt[address] = r.Now()
	}
	expired := r.Now().Sub(r.orphanedAt[address]) >= orphanGrace
	r.mu.Unlock()

	if verified && (expired || pool.DeletionTimestamp != nil) {
		return reconcile.Result{}, r.deleteService(ctx, service)
	}
	return reconcile.Result{RequeueAfter: waitingInterval}, nil
}

// forget drops the in-memory state of an address that has no Service anymore, and updates its pool's status.
func (r *Reconciler) forget(address netip.Addr) {
	r.mu.Lock()
	pool := r.summaries[address].pool
	delete(r.summaries, address)
	delete(r.planners, address)
	delete(r.orphanedAt, address)
	r.mu.Unlock()
	if pool != "" {
		r.PoolChanged(pool)
	}
}

// ServicesOf returns the names of a pool's Services, including those being deleted.
func (r *Reconciler) ServicesOf(ctx context.Context, pool string) (names []string, err error) {
	list := &corev1.ServiceList{}
	labeled := client.HasLabels{v1alpha1.LabelExternalLoadBalancer}
	if err := r.Reader.List(ctx, list, client.InNamespace(v1alpha1.SystemNamespace), labeled); err != nil {
		return nil, fmt.Errorf("listing the Services of AddressPool %s: %w", pool, err)
	}
	for i := range list.Items {
		if recordOf(&list.Items[i]).Pool == pool {
			names = append(names, list.Items[i].Name)
		}
	}
	return names, nil
}
