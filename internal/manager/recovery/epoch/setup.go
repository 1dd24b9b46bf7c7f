package epoch

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	coordinationv1 "k8s.io/api/coordination/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// SetupWithManager adds the controller that asks agents to write their objects again after the hub was
// restored or replaced. It raises the epoch on each Tenant, and watches the agent's Lease for the
// confirmation. When one Tenant's epoch rises, the Tenants with an older one are queued too.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	informer, err := m.GetCache().GetInformer(context.Background(), &v1alpha1.Tenant{})
	if err != nil {
		return err
	}
	if _, err := informer.AddEventHandler(kube.Handler(func(*v1alpha1.Tenant) {}, r.Forget)); err != nil {
		return err
	}
	return m.AddController("epoch", r, 4,
		m.Kind(&v1alpha1.Tenant{}, nil),
		m.Kind(&v1alpha1.Tenant{}, func(ctx context.Context, o client.Object) []reconcile.Request {
			var out []reconcile.Request
			if t, ok := o.(*v1alpha1.Tenant); ok && t.Status.HubEpoch > 0 {
				for _, name := range r.OutdatedTenants(ctx) {
					out = append(out, setup.Request("", name))
				}
			}
			return out
		}, hubEpochChanged, setup.AfterInitialList),
		m.Kind(&coordinationv1.Lease{}, m.TenantsOf(client.Object.GetNamespace), setup.Named(v1alpha1.AgentLease)),
		m.Kind(&v1alpha1.LoadBalancerClass{}, func(ctx context.Context, _ client.Object) []reconcile.Request {
			r.proxiesChanged(ctx)
			return nil
		}, setup.ContentChanged),
		m.Barrier(r.Queue, func(ctx context.Context) error {
			for _, name := range r.OutdatedTenants(ctx) {
				r.Queue.Add("", name)
			}
			return nil
		}),
	)
}

var hubEpochChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	return e.ObjectOld.(*v1alpha1.Tenant).Status.HubEpoch != e.ObjectNew.(*v1alpha1.Tenant).Status.HubEpoch
}}
