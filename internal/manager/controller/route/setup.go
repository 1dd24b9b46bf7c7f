package route

import (
	"context"
	"fmt"
	"log/slog"
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/overlap"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// sharedByClass indexes the Routes that name no LoadBalancer by their class.
const sharedByClass = "fairlead.dev/shared-class"

func sharedClassOf(o client.Object) []string {
	if route := o.(*v1alpha1.Route); route.Spec.LoadBalancer == "" {
		return []string{route.Spec.ClassName}
	}
	return nil
}

// SetupWithManager adds the controller that writes the status of Routes to m. That status also depends on a
// Route's class, Tenant, TargetGroups and LoadBalancer, and on the hostnames of other Tenants, so it watches
// those too.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	for _, b := range r.backends {
		if routeBackend, ok := b.(backend.RouteBackend); ok {
			if err := routeBackend.SetupRoutes(m, r.queue.Add); err != nil {
				return err
			}
		}
	}
	if err := m.GetFieldIndexer().IndexField(context.Background(), &v1alpha1.Route{}, sharedByClass, sharedClassOf); err != nil {
		return fmt.Errorf("indexing Routes: %w", err)
	}

	routes := mapper{client: m.Client, logger: m.Logger}
	return m.AddController(Name, r, 4,
		m.Kind(&v1alpha1.Route{}, nil, setup.ContentChanged),
		m.Kind(&v1alpha1.Route{}, nil, admissionChanged),
		m.Kind(&v1alpha1.LoadBalancerClass{}, r.changesDelegations(r.queue.WithLowPriority(routes.all)), setup.ContentChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Tenant{}, r.changesDelegations(routes.withHostnamesOf), setup.DelegationsChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.Tenant{}, routes.ofTenant, setup.ContentOrTunnelChanged),
		m.Kind(&v1alpha1.TargetGroup{}, routes.selecting),
		m.Kind(&clusterv1.LoadBalancer{}, r.queue.WithLowPriority(routes.ofParent), parentChanged),
		m.Barrier(&r.queue, nil),
	)
}

// changesDelegations wraps the map function of a watch whose events make r.delegations outdated.
func (r *Reconciler) changesDelegations(to handler.MapFunc) handler.MapFunc {
	return func(ctx context.Context, o client.Object) []reconcile.Request {
		r.delegations.Forget()
		return to(ctx, o)
	}
}

// parentChanged ignores the parts of a LoadBalancer's status that its Routes do not report.
var parentChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, after := &e.ObjectOld.(*clusterv1.LoadBalancer).Status, &e.ObjectNew.(*clusterv1.LoadBalancer).Status
	return setup.ContentChanged.Update(e) ||
		!reflect.DeepEqual(before.Addresses, after.Addresses) ||
		!reflect.DeepEqual(before.Conditions, after.Conditions)
}}

// mapper finds the Routes whose status depends on an object.
type mapper struct {
	client client.Reader
	logger *slog.Logger
}

func (m mapper) all(ctx context.Context, _ client.Object) []reconcile.Request {
	return m.matching(ctx, anyRoute)
}

func (m mapper) ofTenant(ctx context.Context, o client.Object) []reconcile.Request {
	return m.matching(ctx, anyRoute, client.InNamespace(o.(*v1alpha1.Tenant).NamespaceName()))
}

// withHostnamesOf returns requests for the Routes, in any namespace, whose hostnames overlap those of a
// Tenant.
func (m mapper) withHostnamesOf(ctx context.Context, o client.Object) (requests []reconcile.Request) {
	routes, err := overlap.Routes(ctx, m.client, o.(*v1alpha1.Tenant))
	if err != nil {
		m.logger.Error("failed to find the Routes with a Tenant's hostnames", "tenant", o.GetName(), "err", err)
	}
	for _, route := range routes {
		requests = append(requests, setup.Request(route.Namespace, route.Name))
	}
	return requests
}

func (m mapper) selecting(ctx context.Context, o client.Object) []reconcile.Request {
	selects := func(route *v1alpha1.Route) bool { return translate.RouteSelects(route, o.(*v1alpha1.TargetGroup)) }
	return m.matching(ctx, selects, client.InNamespace(o.GetNamespace()))
}

// ofParent returns requests for the Routes that attach to a LoadBalancer: those that name it and, if it is the
// shared load balancer of its class, the class's Routes that name none.
func (m mapper) ofParent(ctx context.Context, o client.Object) []reconcile.Request {
	l := o.(*clusterv1.LoadBalancer)
	if !translate.HasHTTPPorts(l) {
		return nil
	}

	namesParent := func(route *v1alpha1.Route) bool { return route.Spec.LoadBalancer == l.Name }
	requests := m.matching(ctx, namesParent, client.InNamespace(l.Namespace))
	if m.isShared(ctx, l) {
		requests = append(requests, m.matching(ctx, anyRoute, client.MatchingFields{sharedByClass: l.Spec.ClassName})...)
	}
	return requests
}

// isShared reports whether l is the shared load balancer of its class. It can serve no other class.
func (m mapper) isShared(ctx context.Context, l *clusterv1.LoadBalancer) bool {
	class, err := get[v1alpha1.LoadBalancerClass](ctx, m.client, client.ObjectKey{Name: l.Spec.ClassName})
	if err != nil {
		m.logger.Error("failed to read LoadBalancerClass", "class", l.Spec.ClassName, "err", err)
	}
	return class != nil && translate.ParentOf(&v1alpha1.Route{}, class) == client.ObjectKeyFromObject(l)
}

func anyRoute(*v1alpha1.Route) bool { return true }

// matching returns a reconcile request for each cached Route that match accepts. Watches use it to find the
// Routes whose status depends on a changed object. They cannot return an error, so it only logs one.
func (m mapper) matching(ctx context.Context, match func(*v1alpha1.Route) bool, options ...client.ListOption) (requests []reconcile.Request) {
	list := &v1alpha1.RouteList{}
	if err := m.client.List(ctx, list, append(options, client.UnsafeDisableDeepCopy)...); err != nil {
		m.logger.Error("failed to list Routes", "err", err)
	}
	for route := range tenancy.Items(list.Items) {
		if match(route) {
			requests = append(requests, setup.Request(route.Namespace, route.Name))
		}
	}
	return requests
}
