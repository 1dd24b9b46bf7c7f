package adoption

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	// Any change to these kinds can affect which Addresses must be recreated after a
	// hub restore.
	enqueue := func(context.Context, client.Object) []reconcile.Request { r.Enqueue(); return nil }
	return m.AddController("adoption", r, 1,
		m.Kind(&v1alpha1.Address{}, enqueue, setup.ContentChanged),
		m.Kind(&v1alpha1.AddressPool{}, enqueue, setup.ContentChanged),
		m.Kind(&v1alpha1.LoadBalancerClass{}, enqueue, setup.ContentChanged),
		m.Barrier(r.Queue, func(context.Context) error { r.Enqueue(); return nil }),
	)
}
