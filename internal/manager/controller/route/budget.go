package route

import (
	"context"
	"fmt"
	"sync"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
)

// admissionChanged passes the status updates that change a Route's claim to the budget.
var admissionChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, after := e.ObjectOld.(*v1alpha1.Route), e.ObjectNew.(*v1alpha1.Route)
	return before.Status.AdmittedGeneration != after.Status.AdmittedGeneration
}}

// servedBy identifies the data planes that share a budget: a pool of proxies, or else a class.
type servedBy struct{ pool, class string }

// routeOwner holds what the translation of a namespace's Routes needs to know about Tenants.
type routeOwner struct {
	// tenant is nil for a namespace without a Tenant.
	tenant      *v1alpha1.Tenant
	delegations func() tenancy.Delegations
}

// namespaceBudgets holds the budgets of one namespace.
type namespaceBudgets map[servedBy]*budget.Admission

// budgets computes which Routes fit their tenant's budget, as the proxies do, so that the status can report
// it. It keeps the cost of every Route, so that a reconcile measures only the Route that it handles.
type budgets struct {
	client client.Reader
	// requeue is called for each Route whose result has changed.
	requeue func(namespace, name string)

	mu         sync.Mutex
	namespaces map[string]namespaceBudgets
}

// admit records the current version of a Route and returns whether it fits its tenant's budget, so that the
// status can report what the proxies decide. The result is zero for an invalid Route.
func (b *budgets) admit(ctx context.Context, route *v1alpha1.Route, owner routeOwner) (budget.Result, error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	all, err := b.load(ctx, route.Namespace, owner)
	if err != nil {
		return budget.Result{}, err
	}
	admission, err := b.record(ctx, all, route, owner)
	if err != nil {
		return budget.Result{}, err
	}

	b.decide(route.Namespace)
	if admission == nil {
		return budget.Result{}, nil
	}
	return admission.Result(route.Name), nil
}

// forget frees the budget of a deleted Route.
func (b *budgets) forget(key types.NamespacedName) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, admission := range b.namespaces[key.Namespace] {
		admission.Delete(key.Name)
	}
	b.decide(key.Namespace)
	if len(b.namespaces[key.Namespace]) == 0 {
		delete(b.namespaces, key.Namespace)
	}
}

// load returns the budgets of a namespace. The first call records all its Routes, because a result
// depends on those that have not been reconciled yet.
func (b *budgets) load(ctx context.Context, namespace string, owner routeOwner) (namespaceBudgets, error) {
	if all := b.namespaces[namespace]; all != nil {
		return all, nil
	}

	routes := &v1alpha1.RouteList{}
	if err := b.client.List(ctx, routes, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing Routes: %w", err)
	}
	all := namespaceBudgets{}
	for route := range tenancy.Items(routes.Items) {
		if _, err := b.record(ctx, all, route, owner); err != nil {
			return nil, err
		}
	}
	b.namespaces[namespace] = all
	return all, nil
}

// record stores the cost of a Route in the budget of the proxy pool or class that serves it, and removes it
// from the namespace's other budgets. It returns that budget, or nil for an invalid Route.
func (b *budgets) record(
	ctx context.Context, all namespaceBudgets, route *v1alpha1.Route, owner routeOwner,
) (*budget.Admission, error) {
	class, err := get[v1alpha1.LoadBalancerClass](ctx, b.client, types.NamespacedName{Name: route.Spec.ClassName})
	if err != nil {
		return nil, err
	}
	var own *clusterv1.LoadBalancer
	if name := route.Spec.LoadBalancer; name != "" {
		own, err = get[clusterv1.LoadBalancer](ctx, b.client, types.NamespacedName{Namespace: route.Namespace, Name: name})
		if err != nil {
			return nil, err
		}
	}

	model, _ := translate.Route(route, class, owner.tenant, owner.delegations) // Reconciler.read reports the problems.

	var admission *budget.Admission
	if model != nil {
		admission = all.of(class)
		admission.SetLimit(translate.RouteMemory(owner.tenant))
		admission.Set(translate.RouteCandidate(route, model, own))
	}
	for _, other := range all {
		if other != admission {
			other.Delete(route.Name)
		}
	}
	return admission, nil
}

// of returns the budget for the Routes of a class, and creates it if necessary. Classes with the same proxy
// pool share one.
func (all namespaceBudgets) of(class *v1alpha1.LoadBalancerClass) *budget.Admission {
	key := servedBy{class: class.Name}
	if class.Spec.Proxy != nil {
		key = servedBy{pool: class.Spec.Proxy.Pool}
	}
	if all[key] == nil {
		all[key] = budget.NewAdmission()
	}
	return all[key]
}

// decide runs admission for the budgets of a namespace, requeues the Routes whose result has changed, and
// drops empty budgets. The caller must hold b.mu.
func (b *budgets) decide(namespace string) {
	all := b.namespaces[namespace]
	for key, admission := range all {
		for _, name := range admission.Decide() {
			b.requeue(namespace, name)
		}
		if admission.Empty() {
			delete(all, key)
		}
	}
}

// budgetProblems returns what the owner of a Route must know about its result.
func budgetProblems(result budget.Result) []lb.Problem {
	switch {
	case result.Rejection != "":
		return []lb.Problem{{Reason: clusterv1.ReasonQuotaExceeded, Message: result.Rejection, Effect: lb.Rejected}}
	case result.Warning != "":
		return []lb.Problem{{Reason: clusterv1.ReasonQuotaExceeded, Message: result.Warning, Effect: lb.Degraded}}
	}
	return nil
}
