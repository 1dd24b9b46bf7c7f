package tenant

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "tenant"

// retainedByNamespace indexes the LoadBalancers whose Service is missing, so that a Lease renewal does not
// make the manager read all LoadBalancers of the Tenant.
const retainedByNamespace = "retainedByNamespace"

func namespaceIfRetained(l client.Object) []string {
	if l.GetDeletionTimestamp() != nil || l.GetAnnotations()[v1alpha1.AnnotationRetainUntil] == "" {
		return nil
	}
	return []string{l.GetNamespace()}
}

// SetupWithManager adds the controller that creates each Tenant's hub namespace and its agent's permissions.
// It watches those objects to repair them. It also watches the agent's Lease and the objects that count
// toward quotas, which the Tenant's status reports.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	err := m.GetFieldIndexer().IndexField(context.Background(), &clusterv1.LoadBalancer{}, retainedByNamespace, namespaceIfRetained)
	if err != nil {
		return err
	}

	byLabel := func(_ context.Context, o client.Object) []reconcile.Request {
		if name := o.GetLabels()[v1alpha1.LabelTenant]; name != "" {
			return []reconcile.Request{setup.Request("", name)}
		}
		return nil
	}
	byNamespace := m.TenantsOf(client.Object.GetNamespace)
	enqueueDelayed := func(ctx context.Context, o client.Object) []reconcile.Request {
		for _, req := range byNamespace(ctx, o) {
			r.Queue.AddAfter("", req.Name, MinUsageInterval)
		}
		return nil
	}
	all := func(ctx context.Context, _ client.Object) (out []reconcile.Request) {
		list := &v1alpha1.TenantList{}
		if err := m.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			m.Logger.Error("failed to list Tenants", "err", err)
		}
		for i := range list.Items {
			out = append(out, setup.Request("", list.Items[i].Name))
		}
		return out
	}

	r.exclusions = newExclusionTracker(r.Options, r.Queue)
	if err := m.Add(r.exclusions); err != nil {
		return err
	}

	return m.AddController(Name, r, 4,
		m.Kind(&v1alpha1.Tenant{}, nil),
		m.Kind(&v1alpha1.Tenant{}, r.exclusions.tenantChanged, setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Tenant{}, m.TenantsOf(func(o client.Object) string { return o.(*v1alpha1.Tenant).NamespaceName() }), setup.ContentChanged),
		m.Kind(&v1alpha1.Tenant{}, r.hostnamesChanged, setup.DelegationsChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.LoadBalancerClass{}, all, setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.AddressPool{}, all, setup.ContentChanged, setup.AfterInitialList),
		m.Kind(setup.Metadata(kube.NamespaceKind), m.TenantsOf(client.Object.GetName), setup.ContentChanged),
		m.Kind(&coordinationv1.Lease{}, byNamespace, setup.Named(v1alpha1.AgentLease)),
		m.Kind(&v1alpha1.TargetGroup{}, enqueueDelayed, setup.ContentChanged),
		m.Kind(&clusterv1.LoadBalancer{}, enqueueDelayed, setup.CreatedOrDeleted),
		m.Kind(&v1alpha1.Route{}, enqueueDelayed, setup.CreatedOrDeleted),
		m.Kind(&corev1.ServiceAccount{}, byLabel, setup.CreatedOrDeleted),
		m.Kind(&corev1.ResourceQuota{}, byLabel, quotaChanged),
		m.Kind(&rbacv1.RoleBinding{}, byLabel), // RBAC objects have no generation to filter on.
		m.Kind(&corev1.ConfigMap{}, byNamespace),
		m.Barrier(r.Queue, nil),
	)
}

// quotaChanged filters out the frequent status updates of a ResourceQuota, which has no
// generation.
var quotaChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*corev1.ResourceQuota)
	after, ok2 := e.ObjectNew.(*corev1.ResourceQuota)
	return !ok || !ok2 || !equality.Semantic.DeepEqual(before.Spec, after.Spec) || lacksUsage(before) != lacksUsage(after)
}}
