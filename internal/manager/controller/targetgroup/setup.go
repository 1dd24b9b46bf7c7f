package targetgroup

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "targetgroup"

// SetupWithManager adds the controller that writes the status of TargetGroups to m. It queues each change
// after StatusDelay, so that a burst of changes costs one write. A Tenant's quota applies to all its groups,
// so a changed Tenant queues them all.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	enqueueDelayed := func(_ context.Context, o client.Object) []reconcile.Request {
		r.Queue.AddAfter(o.GetNamespace(), o.GetName(), StatusDelay)
		return nil
	}
	return m.AddController(Name, r, 4,
		m.Kind(&v1alpha1.TargetGroup{}, enqueueDelayed, setup.ContentChanged),
		m.Kind(&v1alpha1.Tenant{}, func(ctx context.Context, o client.Object) []reconcile.Request {
			t, ok := o.(*v1alpha1.Tenant)
			if !ok {
				return nil
			}
			list := &v1alpha1.TargetGroupList{}
			if err := m.Client.List(ctx, list, client.InNamespace(t.NamespaceName()), client.UnsafeDisableDeepCopy); err != nil {
				m.Logger.Error("failed to list TargetGroups", "namespace", t.NamespaceName(), "err", err)
			}
			for i := range list.Items {
				enqueueDelayed(ctx, &list.Items[i])
			}
			return nil
		}, setup.ContentChanged),
		m.Barrier(r.Queue, nil),
	)
}
