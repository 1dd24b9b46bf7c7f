package loadbalancer

import (
	"context"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "loadbalancer"

// workers is high because a reconcile mostly waits for the API server.
const workers = 32

// SetupWithManager adds the controller that passes each LoadBalancer to its backend and writes its status.
// Backends can add their own watches to the controller.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	ofClass := func(ctx context.Context, class client.Object) []reconcile.Request {
		return m.LoadBalancers(ctx, "", func(l *clusterv1.LoadBalancer) bool {
			return l.Spec.ClassName == class.GetName() || l.Spec.ClassName == ""
		})
	}

	c, err := m.NewController(Name, r, workers,
		m.Kind(&clusterv1.LoadBalancer{}, nil),
		m.Kind(&v1alpha1.TargetGroup{}, func(ctx context.Context, o client.Object) []reconcile.Request {
			return m.LoadBalancers(ctx, o.GetNamespace(), func(l *clusterv1.LoadBalancer) bool { return backend.UsesGroup(l, o) })
		}, groupUsabilityChanged),
		m.Kind(&v1alpha1.LoadBalancerClass{}, r.Queue.WithLowPriority(ofClass), setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Tenant{}, func(ctx context.Context, o client.Object) []reconcile.Request {
			if t, ok := o.(*v1alpha1.Tenant); ok {
				return m.LoadBalancers(ctx, t.NamespaceName(), func(*clusterv1.LoadBalancer) bool { return true })
			}
			return nil
		}, setup.ContentOrTunnelChanged),
		m.Barrier(r.Queue, r.Prime),
	)
	if err != nil {
		return err
	}
	for _, b := range r.Backends {
		if w, ok := b.(backend.Watcher); ok {
			if err := w.Watch(m, c); err != nil {
				return err
			}
		}
	}
	return nil
}

// groupUsabilityChanged accepts a TargetGroup update if any of these changed: the labels, whether
// any target is serving in each IP family or is behind a tunnel, or the set of rejected targets.
var groupUsabilityChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*v1alpha1.TargetGroup)
	after, ok2 := e.ObjectNew.(*v1alpha1.TargetGroup)
	if !ok || !ok2 || setup.LabelsChanged.Update(e) || before.HasServingTarget() != after.HasServingTarget() {
		return true
	}
	isTunneled := func(t v1alpha1.Target) bool { return t.TunneledAddress != "" }
	if slices.ContainsFunc(before.Spec.Targets, isTunneled) != slices.ContainsFunc(after.Spec.Targets, isTunneled) {
		return true
	}
	for _, f := range []clusterv1.IPFamily{clusterv1.IPv4, clusterv1.IPv6} {
		if translate.ServesFamily(before, f) != translate.ServesFamily(after, f) {
			return true
		}
	}
	accepted := func(g *v1alpha1.TargetGroup) metav1.Condition {
		if c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted); c != nil {
			return metav1.Condition{Status: c.Status, Reason: c.Reason, Message: c.Message}
		}
		return metav1.Condition{Status: metav1.ConditionTrue}
	}
	a, b := accepted(before), accepted(after)
	if a.Status != metav1.ConditionFalse && b.Status != metav1.ConditionFalse {
		return false
	}
	return a != b || !slices.Equal(before.Status.WithinQuota, after.Status.WithinQuota)
}}
