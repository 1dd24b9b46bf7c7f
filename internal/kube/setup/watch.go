package setup

import (
	"context"
	"fmt"
	"maps"
	"reflect"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// ContentChanged ignores updates that only change the status, unless they put a Tenant into or out
// of effect, or change its hostnames or excluded targets.
var ContentChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	return tenancy.TenantEffectChanged(e.ObjectOld, e.ObjectNew) ||
		tenancy.HeldHostnamesChanged(e.ObjectOld, e.ObjectNew) ||
		tenancy.ExclusionsChanged(e.ObjectOld, e.ObjectNew) ||
		e.ObjectOld.GetGeneration() != e.ObjectNew.GetGeneration() || e.ObjectOld.GetUID() != e.ObjectNew.GetUID() ||
		!maps.Equal(e.ObjectOld.GetLabels(), e.ObjectNew.GetLabels()) || !maps.Equal(e.ObjectOld.GetAnnotations(), e.ObjectNew.GetAnnotations()) ||
		(e.ObjectOld.GetDeletionTimestamp() == nil) != (e.ObjectNew.GetDeletionTimestamp() == nil)
}}

// DelegationsChanged ignores the updates of a Tenant that do not affect its hostnames.
var DelegationsChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, _ := e.ObjectOld.(*v1alpha1.Tenant)
	after, _ := e.ObjectNew.(*v1alpha1.Tenant)
	return tenancy.DelegationsChanged(before, after)
}}

// ContentOrTunnelChanged is like ContentChanged for Tenants, and also accepts changes of the tunnel's state.
var ContentOrTunnelChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	connected := func(o client.Object) *metav1.Condition {
		return meta.FindStatusCondition(o.(*v1alpha1.Tenant).Status.Conditions, v1alpha1.ConditionTunnelConnected)
	}
	classes := func(o client.Object) []string { return o.(*v1alpha1.Tenant).Status.TunnelConnectedClasses }
	return ContentChanged.Update(e) || !reflect.DeepEqual(connected(e.ObjectOld), connected(e.ObjectNew)) ||
		!reflect.DeepEqual(classes(e.ObjectOld), classes(e.ObjectNew))
}}

// LabelsChanged ignores updates unless the object's labels changed or the object was recreated.
var LabelsChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	return e.ObjectOld.GetUID() != e.ObjectNew.GetUID() || !maps.Equal(e.ObjectOld.GetLabels(), e.ObjectNew.GetLabels())
}}

// CreatedOrDeleted ignores updates, unless the object was recreated.
var CreatedOrDeleted = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool { return e.ObjectOld.GetUID() != e.ObjectNew.GetUID() }}

// AfterInitialList ignores the objects that exist when a controller starts. Use it for a watch that
// enqueues many objects which their own watch already enqueues at startup.
var AfterInitialList = predicate.Funcs{CreateFunc: func(e event.CreateEvent) bool { return !e.IsInInitialList }}

// Named returns a predicate that accepts only objects with the given name.
func Named(name string) predicate.Predicate {
	return predicate.NewPredicateFuncs(func(o client.Object) bool { return o.GetName() == name })
}

// Kind returns a watch source for objects of one kind. The function to maps each object to
// reconcile requests; if it is nil, the object itself is enqueued.
func (m *Manager) Kind(kind client.Object, to handler.MapFunc, when ...predicate.Predicate) source.Source {
	var h handler.EventHandler = &handler.EnqueueRequestForObject{}
	if to != nil {
		h = handler.EnqueueRequestsFromMapFunc(to)
	}
	return source.Kind(m.GetCache(), kind, h, when...)
}

// Metadata returns an empty metadata-only object of a kind.
func Metadata(kind schema.GroupVersionKind) *metav1.PartialObjectMetadata {
	o := &metav1.PartialObjectMetadata{}
	o.SetGroupVersionKind(kind)
	return o
}

// Unstructured returns an empty object of a kind.
func Unstructured(kind schema.GroupVersionKind) *unstructured.Unstructured {
	o := &unstructured.Unstructured{}
	o.SetGroupVersionKind(kind)
	return o
}

// Request returns the reconcile request for an object.
func Request(namespace, name string) reconcile.Request {
	return reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
}

// LoadBalancers returns reconcile requests for the matching LoadBalancers in namespace. An empty
// namespace means all namespaces.
func (m *Manager) LoadBalancers(ctx context.Context, namespace string, match func(*clusterv1.LoadBalancer) bool) []reconcile.Request {
	list := &clusterv1.LoadBalancerList{}
	if err := m.Client.List(ctx, list, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		m.Logger.Error("failed to list LoadBalancers", "namespace", namespace, "err", err)
		return nil
	}
	var out []reconcile.Request
	for i := range list.Items {
		if l := &list.Items[i]; match(l) {
			out = append(out, Request(l.Namespace, l.Name))
		}
	}
	return out
}

// TenantsOf returns a map function that calls namespace on each object and enqueues the Tenants
// that own the resulting hub namespace.
func (m *Manager) TenantsOf(namespace func(client.Object) string) func(context.Context, client.Object) []reconcile.Request {
	return func(ctx context.Context, o client.Object) []reconcile.Request {
		list := &v1alpha1.TenantList{}
		if err := m.Client.List(ctx, list, client.MatchingFields{kube.TenantByNamespace: namespace(o)}); err != nil {
			m.Logger.Error("failed to list Tenants", "namespace", namespace(o), "err", err)
		}
		var out []reconcile.Request
		for i := range list.Items {
			out = append(out, Request("", list.Items[i].Name))
		}
		return out
	}
}

// CanWatch returns an error if a kind cannot be listed and watched. Call it before starting an
// informer, which would retry forever instead of failing.
func (m *Manager) CanWatch(ctx context.Context, kind schema.GroupVersionKind) error {
	list := &metav1.PartialObjectMetadataList{}
	list.SetGroupVersionKind(kind.GroupVersion().WithKind(kind.Kind + "List"))
	if err := m.Watcher.List(ctx, list, client.Limit(1)); err != nil {
		return fmt.Errorf("listing %ss: %w", kind.Kind, err)
	}
	seen, err := m.Watcher.Watch(ctx, list)
	if err != nil {
		return fmt.Errorf("watching %ss: %w", kind.Kind, err)
	}
	seen.Stop()
	return nil
}

// StartInformer adds a kind to the cache as unstructured objects and waits for the initial list.
func (m *Manager) StartInformer(ctx context.Context, kind schema.GroupVersionKind) error {
	if err := m.CanWatch(ctx, kind); err != nil {
		return err
	}
	if _, err := m.GetCache().GetInformer(ctx, Unstructured(kind)); err != nil {
		return fmt.Errorf("watching %ss: %w", kind.Kind, err)
	}
	return nil
}
