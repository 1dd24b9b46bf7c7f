package class

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "class"

// SetupWithManager adds the controller and its watches to m.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	allClasses := func(ctx context.Context, _ client.Object) []reconcile.Request {
		list := &v1alpha1.LoadBalancerClassList{}
		if err := m.Client.List(ctx, list); err != nil {
			m.Logger.Error("failed to list LoadBalancerClasses", "err", err)
		}
		var out []reconcile.Request
		for i := range list.Items {
			out = append(out, setup.Request("", list.Items[i].Name))
		}
		return out
	}
	classesOfLoadBalancer := func(ctx context.Context, l client.Object) []reconcile.Request {
		if l.GetNamespace() == v1alpha1.SystemNamespace { // Any class can name it as its shared LoadBalancer.
			return allClasses(ctx, l)
		}
		return r.classInDeletion(ctx, l)
	}

	return m.AddController(Name, r, 1,
		m.Kind(&v1alpha1.LoadBalancerClass{}, nil),
		m.Kind(&v1alpha1.AddressPool{}, allClasses),
		m.Kind(&clusterv1.LoadBalancer{}, classesOfLoadBalancer, setup.ContentChanged),
		m.Kind(&v1alpha1.Route{}, r.classInDeletion, setup.ContentChanged),
		m.Barrier(&kube.Queue{}, nil),
	)
}

// classInDeletion maps a LoadBalancer or Route to its class if the class is being deleted, because
// the object may have been its last user.
func (r *Reconciler) classInDeletion(ctx context.Context, o client.Object) []reconcile.Request {
	var key types.NamespacedName
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		key.Name = o.Spec.ClassName
	case *v1alpha1.Route:
		key.Name = o.Spec.ClassName
	}
	c := &v1alpha1.LoadBalancerClass{}
	if err := r.Client.Get(ctx, key, c); err != nil || c.DeletionTimestamp == nil {
		return nil
	}
	return []reconcile.Request{setup.Request("", c.Name)}
}
