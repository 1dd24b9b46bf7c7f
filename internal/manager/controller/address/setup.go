package address

import (
	"context"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// workers is the number of concurrent reconciles. It is high because a reconcile mostly waits for
// the API server.
const workers = 32

// SetupWithManager adds the controller that releases Addresses, and its watches, to m. An Address is orphaned
// if its LoadBalancer is missing.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	return m.AddController("address", r, workers,
		m.Kind(&v1alpha1.AddressPool{}, func(_ context.Context, o client.Object) []reconcile.Request {
			// The pool's settings determine when its addresses are released, so recheck the Addresses
			// that are waiting for release.
			return requests(slices.Concat(r.Allocator.ReleasingInPool(o.GetName()), r.Allocator.OrphanedInPool(o.GetName())))
		}, setup.ContentChanged),
		// Release orphaned addresses as soon as their Tenant or namespace is being deleted.
		m.Kind(&v1alpha1.Tenant{}, func(_ context.Context, o client.Object) []reconcile.Request {
			if t, ok := o.(*v1alpha1.Tenant); ok && t.DeletionTimestamp != nil {
				return requests(r.Allocator.OrphanedInNamespace(t.NamespaceName()))
			}
			return nil
		}, setup.ContentChanged),
		m.Kind(setup.Metadata(kube.NamespaceKind), func(_ context.Context, o client.Object) []reconcile.Request {
			if o.GetDeletionTimestamp() != nil {
				return requests(r.Allocator.OrphanedInNamespace(o.GetName()))
			}
			return nil
		}, setup.ContentChanged),
		m.Barrier(r.Queue, func(context.Context) error {
			for _, name := range r.Allocator.Names() {
				r.Queue.Add("", name)
			}
			return nil
		}),
	)
}

func requests(addresses []allocator.Address) []reconcile.Request {
	var out []reconcile.Request
	for _, a := range addresses {
		out = append(out, setup.Request("", a.Object.Name))
	}
	return out
}
