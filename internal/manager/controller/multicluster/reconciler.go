// Package multicluster implements MultiClusterServices with ordinary objects in the system namespace:
//
//	MultiClusterService ──────────────────────┬─▶ LoadBalancer or Route with weighted backends
//	members' LoadBalancers and Routes ─ plan ─┤
//	members' TargetGroups ────────────────────┴─▶ copies with faster health checks
//
// Proxies fail over between the backends from their own health checks. The garbage collector deletes
// the generated objects with their owner.
//
// A MultiClusterService serves one address or set of hostnames from several tenant clusters. Its members are
// the objects in those clusters that share the traffic. Start at Reconciler.Reconcile, and at newPlan for the
// decisions.
package multicluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "multicluster"

// Reconciler reconciles MultiClusterServices.
type Reconciler struct {
	Client client.Client
}

// SetupWithManager adds the controller for MultiClusterServices, which serve one address or set of hostnames
// from several tenant clusters. A change to a generated object reconciles its MultiClusterService, and a
// change in a tenant's namespace reconciles those that have the tenant as a member.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	affected := func(ctx context.Context, o client.Object) (out []reconcile.Request) {
		if name := o.GetLabels()[v1alpha1.LabelMultiClusterService]; name != "" && o.GetNamespace() == v1alpha1.SystemNamespace {
			return []reconcile.Request{setup.Request("", name)}
		}
		all := &v1alpha1.MultiClusterServiceList{}
		if err := m.Client.List(ctx, all, client.UnsafeDisableDeepCopy); err != nil {
			m.Logger.Error("failed to list MultiClusterServices", "err", err)
		}
		if len(all.Items) == 0 {
			return nil
		}
		tenant, err := kube.TenantOf(ctx, m.Client, o.GetNamespace())
		everyone := err != nil || o.GetNamespace() == "" || o.GetNamespace() == v1alpha1.SystemNamespace
		for s := range tenancy.Items(all.Items) {
			if everyone || tenant != nil && slices.ContainsFunc(s.Spec.Members, func(m v1alpha1.Member) bool { return m.Tenant == tenant.Name }) {
				out = append(out, setup.Request("", s.Name))
			}
		}
		return out
	}
	return m.AddController(Name, r, 2,
		m.Kind(&v1alpha1.MultiClusterService{}, nil),
		m.Kind(&v1alpha1.Tenant{}, servicesOfTenant(m), setup.ContentOrTunnelChanged, setup.AfterInitialList),
		m.Kind(&v1alpha1.LoadBalancerClass{}, affected, setup.ContentChanged),
		m.Kind(&clusterv1.LoadBalancer{}, affected),
		m.Kind(&v1alpha1.Route{}, affected),
		m.Kind(&v1alpha1.TargetGroup{}, affected),
	)
}

// servicesOfTenant maps a Tenant to the MultiClusterServices that have it as a member, or another Tenant
// that claims its namespace.
func servicesOfTenant(m *setup.Manager) handler.MapFunc {
	claimants := m.TenantsOf(func(o client.Object) string { return o.(*v1alpha1.Tenant).NamespaceName() })
	return func(ctx context.Context, o client.Object) (out []reconcile.Request) {
		names := sets.New(o.GetName())
		for _, claimant := range claimants(ctx, o) {
			names.Insert(claimant.Name)
		}

		all := &v1alpha1.MultiClusterServiceList{}
		if err := m.Client.List(ctx, all, client.UnsafeDisableDeepCopy); err != nil {
			m.Logger.Error("failed to list MultiClusterServices", "err", err)
		}
		for s := range tenancy.Items(all.Items) {
			if slices.ContainsFunc(s.Spec.Members, func(member v1alpha1.Member) bool { return names.Has(member.Tenant) }) {
				out = append(out, setup.Request("", s.Name))
			}
		}
		return out
	}
}

// Reconcile lets the member clusters of a MultiClusterService share one address or set of hostnames. It
// writes a LoadBalancer or Route with weighted backends and copies of the members' TargetGroups to the system
// namespace, and then updates the status.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	s := &v1alpha1.MultiClusterService{}
	if err := r.Client.Get(ctx, req.NamespacedName, s); err != nil || s.DeletionTimestamp != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	in, err := r.read(ctx, s)
	if err != nil {
		return reconcile.Result{}, err
	}
	p := newPlan(in)
	o, err := r.write(ctx, in, p)
	if apierrors.IsConflict(err) {
		return reconcile.Result{}, err
	} else if err != nil {
		o.failure = diagnostic.Problemf(clusterv1.ReasonWriteFailed, "%v; the manager keeps trying", err)
	}
	next := s.DeepCopy()
	next.Status = p.status(in, o)
	_, statusErr := kube.PatchStatusWithLock(ctx, r.Client, s, next)
	return reconcile.Result{}, cmp.Or(err, statusErr)
}

// read reads the class of a MultiClusterService, and the objects in the system namespace and in the namespaces
// of its members' Tenants.
func (r *Reconciler) read(ctx context.Context, s *v1alpha1.MultiClusterService) (in inputs, err error) {
	in = inputs{service: s, class: &v1alpha1.LoadBalancerClass{}, tenants: map[string]*namespace{}}
	if err := r.Client.Get(ctx, client.ObjectKey{Name: s.Spec.ClassName}, in.class); apierrors.IsNotFound(err) {
		in.class = nil
	} else if err != nil {
		return in, fmt.Errorf("reading class %s: %w", s.Spec.ClassName, err)
	}

	for _, member := range s.Spec.Members {
		tenant, err := r.tenantInEffect(ctx, member.Tenant)
		if err != nil {
			return in, fmt.Errorf("reading Tenant %s: %w", member.Tenant, err)
		}
		if tenant == nil {
			continue
		}
		in.tenants[tenant.Name], err = r.readNamespace(ctx, tenant.NamespaceName(), tenant)
		if err != nil {
			return in, err
		}
	}

	in.system, err = r.readNamespace(ctx, v1alpha1.SystemNamespace, nil)
	return in, err
}

// tenantInEffect returns the named Tenant, or nil if it does not exist or does not own its namespace.
func (r *Reconciler) tenantInEffect(ctx context.Context, name string) (*v1alpha1.Tenant, error) {
	tenant := &v1alpha1.Tenant{}
	if err := r.Client.Get(ctx, client.ObjectKey{Name: name}, tenant); err != nil {
		return nil, client.IgnoreNotFound(err)
	}

	owner, err := kube.TenantOf(ctx, r.Client, tenant.NamespaceName())
	if err != nil || owner == nil || owner.Name != name {
		return nil, err
	}
	return owner, nil
}

// readNamespace reads the cached objects of a hub namespace, and computes which targets fit the quota of
// tenant, which can be nil.
func (r *Reconciler) readNamespace(ctx context.Context, name string, tenant *v1alpha1.Tenant) (*namespace, error) {
	balancers, routes, groups := &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}, &v1alpha1.TargetGroupList{}
	for _, list := range []client.ObjectList{balancers, routes, groups} {
		if err := r.Client.List(ctx, list, client.InNamespace(name), client.UnsafeDisableDeepCopy); err != nil {
			return nil, fmt.Errorf("listing the objects of namespace %s: %w", name, err)
		}
	}
	n := &namespace{
		tenant:    tenant,
		balancers: slices.SortedFunc(tenancy.Items(balancers.Items), byName),
		routes:    slices.SortedFunc(tenancy.Items(routes.Items), byName),
		groups:    slices.SortedFunc(tenancy.Items(groups.Items), byName),
	}
	n.admission = translate.Admit(n.groups, tenant)
	return n, nil
}

func byName[T client.Object](a, b T) int { return cmp.Compare(a.GetName(), b.GetName()) }

// write applies a plan, and returns the state of the generated LoadBalancer or Route. It continues after
// errors, because any of the writes may be the one that stops the traffic to a removed member. It deletes
// obsolete objects only when it no longer waits for the proxies.
func (r *Reconciler) write(ctx context.Context, in inputs, p plan) (o observation, _ error) {
	name, system := in.service.Name, in.system
	keep := map[client.Object]bool{}
	var errs []error
	inSync := func(current, desired client.Object) bool {
		ok, err := r.apply(ctx, current, desired)
		keep[current], errs = true, append(errs, err)
		return ok
	}
	for _, m := range p.members {
		for _, g := range m.groups {
			inSync(named(system.groups, g.Name), g)
		}
	}
	o.failure = waiting()
	if l := named(system.balancers, name); p.balancer != nil && inSync(l, p.balancer) {
		o = observe(l.Status.Conditions, clusterv1.ConditionReady, l.Generation)
		for _, a := range l.Status.Addresses {
			o.addresses = append(o.addresses, a.Value)
		}
	} else if route := named(system.routes, name); p.route != nil && inSync(route, p.route) {
		o = observe(route.Status.Conditions, clusterv1.ConditionProgrammed, route.Generation)
		o.addresses = route.Status.Addresses
	} else {
		o.addresses = in.service.Status.Addresses
	}
	// Proxies may use the previous TargetGroups until they have applied the change.
	if o.failure == nil || o.failure.Reason != clusterv1.ReasonWaitingForProxies {
		errs = append(errs, prune(ctx, r.Client, system.groups, name, keep), prune(ctx, r.Client, system.balancers, name, keep), prune(ctx, r.Client, system.routes, name, keep))
	}
	return o, errors.Join(errs...)
}

// apply creates or updates an object with a Spec field, and reports whether it was up to date. current
// is a nil pointer if the object does not exist.
func (r *Reconciler) apply(ctx context.Context, current, desired client.Object) (inSync bool, err error) {
	object := fmt.Sprintf("%s %s/%s", reflect.TypeOf(desired).Elem().Name(), desired.GetNamespace(), desired.GetName())
	switch {
	case reflect.ValueOf(current).IsNil():
		err = client.IgnoreAlreadyExists(kube.Create(ctx, r.Client, desired.DeepCopyObject().(client.Object)))
	case current.GetLabels()[v1alpha1.LabelMultiClusterService] != desired.GetLabels()[v1alpha1.LabelMultiClusterService]:
		return false, fmt.Errorf("%s already exists; delete it, or give the MultiClusterService another name", object)
	default:
		next := current.DeepCopyObject().(client.Object)
		next.SetLabels(labels.Merge(current.GetLabels(), desired.GetLabels()))
		next.SetOwnerReferences(desired.GetOwnerReferences())
		reflect.ValueOf(next).Elem().FieldByName("Spec").Set(reflect.ValueOf(desired.DeepCopyObject()).Elem().FieldByName("Spec"))
		if equality.Semantic.DeepEqual(current, next) && !skew.NeedsRewrite(current) {
			return true, nil
		}
		err = kube.PatchGenerated(ctx, r.Client, current, next, kube.FieldManager)
	}
	if err != nil {
		return false, fmt.Errorf("writing %s: %w", object, err)
	}
	return false, nil
}

// prune deletes the objects of the named MultiClusterService that are not in keep.
func prune[T client.Object](ctx context.Context, c client.Client, objects []T, service string, keep map[client.Object]bool) error {
	for _, o := range objects {
		if o.GetLabels()[v1alpha1.LabelMultiClusterService] != service || keep[o] || o.GetDeletionTimestamp() != nil {
			continue
		}
		if err := c.Delete(ctx, o.DeepCopyObject().(client.Object), client.Preconditions{UID: new(o.GetUID())}); client.IgnoreNotFound(err) != nil {
			return fmt.Errorf("deleting %s/%s: %w", o.GetNamespace(), o.GetName(), err)
		}
	}
	return nil
}
