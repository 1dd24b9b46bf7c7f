// Package keyaccess lets each proxy read the TLS keys and password hashes of its own pool only. It keeps
// one RoleBinding in each namespace, whose subjects are the proxies that may serve the namespace's Routes.
//
// Start at Reconciler.Reconcile.
package keyaccess

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/tenancy"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// Role is the name of the ClusterRole that reads RouteCertificates, and of its RoleBindings.
	Role = "fairlead-proxy-keys"
	// podAccount is the ServiceAccount that the proxy Pods in the hub share.
	podAccount = "fairlead-proxy"
)

// Reconciler reconciles the RoleBinding of the namespace that a request names.
type Reconciler struct{ Client client.Client }

// Reconcile updates the RoleBinding that lets proxies read the RouteCertificates of one hub namespace. It
// lists only the proxies whose pool may serve that namespace's Routes, so that a proxy cannot read the TLS
// keys and password hashes of other pools.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	namespace := setup.Metadata(kube.NamespaceKind)
	if err := r.Client.Get(ctx, req.NamespacedName, namespace); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if namespace.DeletionTimestamp != nil {
		return reconcile.Result{}, nil
	}

	pools, err := r.poolsOf(ctx, req.Name)
	if err != nil {
		return reconcile.Result{}, err
	}
	proxies := &v1alpha1.ProxyList{}
	if err := r.Client.List(ctx, proxies, client.UnsafeDisableDeepCopy); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing Proxies: %w", err)
	}

	if err := r.bind(ctx, req.Name, subjectsOf(proxies.Items, pools)); err != nil {
		return reconcile.Result{}, fmt.Errorf("writing RoleBinding %s/%s: %w", req.Name, Role, err)
	}
	return reconcile.Result{}, nil
}

// poolsOf returns the proxy pools that may serve a namespace's Routes. For a Tenant, these are the pools of
// all classes that it may use, even before it has a Route, so that its first certificate does not wait for the
// manager. Without a Tenant, or while it is being deleted, only the classes of existing Routes count.
func (r *Reconciler) poolsOf(ctx context.Context, namespace string) (sets.Set[string], error) {
	tenant, err := kube.TenantOf(ctx, r.Client, namespace)
	if err != nil {
		return nil, err
	}
	usesClass := tenant.AllowsClass
	if tenant == nil || tenant.DeletionTimestamp != nil {
		used, err := r.routeClasses(ctx, namespace)
		if err != nil {
			return nil, err
		}
		usesClass = func(name string) bool { return used.Has(name) && tenant.AllowsClass(name) }
	}

	classes := &v1alpha1.LoadBalancerClassList{}
	if err := r.Client.List(ctx, classes, client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing LoadBalancerClasses: %w", err)
	}
	pools := sets.New[string]()
	for pool, names := range tenancy.ClassesByPool(tenancy.Items(classes.Items)) {
		if slices.ContainsFunc(names, usesClass) {
			pools.Insert(pool)
		}
	}
	return pools, nil
}

// routeClasses returns the classes that a namespace's Routes name. If the namespace has no Tenant, or its
// Tenant is being deleted, only the proxies of these classes may read its RouteCertificates.
func (r *Reconciler) routeClasses(ctx context.Context, namespace string) (sets.Set[string], error) {
	routes := &v1alpha1.RouteList{}
	if err := r.Client.List(ctx, routes, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the Routes of namespace %s: %w", namespace, err)
	}
	classes := sets.New[string]()
	for route := range tenancy.Items(routes.Items) {
		classes.Insert(route.Spec.ClassName)
	}
	return classes, nil
}

// subjectsOf returns the sorted RBAC subjects of the proxies in the given pools. Proxy Pods in the hub share
// one ServiceAccount. Any other proxy authenticates as a ServiceAccount or user of its own; see
// proxy-identity.yaml.
func subjectsOf(proxies []v1alpha1.Proxy, pools sets.Set[string]) []rbacv1.Subject {
	subjects := sets.New[rbacv1.Subject]()
	for p := range tenancy.Items(proxies) {
		switch {
		case !pools.Has(p.Spec.Pool):
		case runsInHub(p):
			subjects.Insert(rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: v1alpha1.ProxyPodNamespace, Name: podAccount})
		default:
			subjects.Insert(
				rbacv1.Subject{Kind: rbacv1.ServiceAccountKind, Namespace: v1alpha1.ProxyNamespace, Name: p.Name},
				rbacv1.Subject{Kind: rbacv1.UserKind, APIGroup: rbacv1.GroupName, Name: v1alpha1.ProxyUserPrefix + p.Name},
			)
		}
	}

	sorted := subjects.UnsortedList()
	slices.SortFunc(sorted, func(a, b rbacv1.Subject) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Name, b.Name))
	})
	return sorted
}

func runsInHub(proxy client.Object) bool {
	return proxy.GetAnnotations()[v1alpha1.AnnotationNode] != ""
}

// bind creates or updates the RoleBinding of a namespace, or deletes it if there are no subjects.
func (r *Reconciler) bind(ctx context.Context, namespace string, subjects []rbacv1.Subject) error {
	binding := newBinding(namespace, subjects)
	if len(subjects) > 0 {
		return kube.EnsureRoleBinding(ctx, r.Client, binding)
	}

	if err := r.Client.Get(ctx, client.ObjectKeyFromObject(binding), binding); err != nil {
		return client.IgnoreNotFound(err)
	}
	return client.IgnoreNotFound(r.Client.Delete(ctx, binding))
}

// newBinding returns the RoleBinding that lets the given proxies read the RouteCertificates of a namespace,
// which hold TLS keys and password hashes.
func newBinding(namespace string, subjects []rbacv1.Subject) *rbacv1.RoleBinding {
	return &rbacv1.RoleBinding{
		ObjectMeta: metav1.ObjectMeta{
			Namespace: namespace,
			Name:      Role,
			// The manager caches only RoleBindings with this label. The binding belongs to no Tenant.
			Labels: map[string]string{v1alpha1.LabelTenant: ""},
		},
		Subjects: subjects,
		RoleRef:  rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: Role},
	}
}
