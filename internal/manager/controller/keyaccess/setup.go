package keyaccess

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// SetupWithManager adds the controller that decides which proxies may read the RouteCertificates of each hub
// namespace. A request names a namespace, and a change to a class or to a proxy's identity affects all of
// them.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	ownNamespace := func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request("", o.GetNamespace())}
	}
	tenantNamespace := func(_ context.Context, o client.Object) []reconcile.Request {
		return []reconcile.Request{setup.Request("", o.(*v1alpha1.Tenant).NamespaceName())}
	}
	allNamespaces := func(ctx context.Context, _ client.Object) []reconcile.Request {
		list := &metav1.PartialObjectMetadataList{}
		list.SetGroupVersionKind(kube.NamespaceKind.GroupVersion().WithKind("NamespaceList"))
		if err := m.Client.List(ctx, list); err != nil {
			m.Logger.Error("failed to list namespaces", "err", err)
		}
		var requests []reconcile.Request
		for i := range list.Items {
			requests = append(requests, setup.Request("", list.Items[i].Name))
		}
		return requests
	}
	identityChanged := predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
		return e.ObjectOld.GetUID() != e.ObjectNew.GetUID() || runsInHub(e.ObjectOld) != runsInHub(e.ObjectNew)
	}}

	return m.AddController("keyaccess", r, 4,
		m.Kind(setup.Metadata(kube.NamespaceKind), nil, setup.CreatedOrDeleted),
		m.Kind(&v1alpha1.Tenant{}, tenantNamespace, setup.ContentChanged),
		m.Kind(&v1alpha1.Route{}, ownNamespace, setup.ContentChanged),
		m.Kind(&rbacv1.RoleBinding{}, ownNamespace, setup.Named(Role)),
		m.Kind(&v1alpha1.LoadBalancerClass{}, allNamespaces, setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Proxy{}, allNamespaces, identityChanged, setup.AfterInitialList),
	)
}
