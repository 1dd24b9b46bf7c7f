package addresspool

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "pool"

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	return m.AddController(Name, r, 1, m.Kind(&v1alpha1.AddressPool{}, nil, setup.ContentChanged), m.Barrier(r.Queue, nil),
		m.Kind(&v1alpha1.Proxy{}, func(_ context.Context, o client.Object) []reconcile.Request {
			r.leasesChanged(o.(*v1alpha1.Proxy).Spec.Pool)
			return nil
		}))
}
