package class

import (
	"context"
	"fmt"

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

// byClass indexes LoadBalancers and Routes by the name of their class.
const byClass = "className"

func classNameOf(o client.Object) string {
	if route, ok := o.(*v1alpha1.Route); ok {
		return route.Spec.ClassName
	}
	return o.(*clusterv1.LoadBalancer).Spec.ClassName
}

// SetupWithManager adds the controller that validates LoadBalancerClasses to m. It also watches LoadBalancers
// and Routes, because a class cannot be deleted while they use it.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	keys := func(o client.Object) []string { return []string{classNameOf(o)} }
	for _, kind := range []client.Object{&clusterv1.LoadBalancer{}, &v1alpha1.Route{}} {
		if err := m.GetFieldIndexer().IndexField(context.Background(), kind, byClass, keys); err != nil {
			return fmt.Errorf("indexing %T by class: %w", kind, err)
		}
	}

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
		return r.classIfUseChanged(ctx, l)
	}

	return m.AddController(Name, r, 1,
		m.Kind(&v1alpha1.LoadBalancerClass{}, nil),
		m.Kind(&v1alpha1.AddressPool{}, allClasses),
		m.Kind(&clusterv1.LoadBalancer{}, classesOfLoadBalancer, setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Route{}, r.classIfUseChanged, setup.ContentChanged, setup.AfterInitialList),
		m.Barrier(&kube.Queue{}, nil),
	)
}

// classIfUseChanged maps a LoadBalancer or Route to its class if it is the first or the last user, or
// if the class is being deleted and lists its users.
func (r *Reconciler) classIfUseChanged(ctx context.Context, o client.Object) []reconcile.Request {
	c := &v1alpha1.LoadBalancerClass{}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: classNameOf(o)}, c); err != nil {
		return nil
	}
	inUse, err := r.isInUse(ctx, c.Name)
	if err == nil && inUse == c.Status.InUse && c.DeletionTimestamp == nil {
		return nil
	}
	return []reconcile.Request{setup.Request("", c.Name)}
}
