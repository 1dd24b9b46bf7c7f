package provider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/apiutil"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Resolver resolves DNS names. *net.Resolver implements it.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

// Options configures a provider's controller.
type Options struct {
	// Kind is an empty object of the provider's kind.
	Kind     Object
	Provider Provider
	Supports Supports
	// Settle is how long a target may still receive new connections after the provider reports it as
	// draining or removed.
	Settle time.Duration
	// InfraClusters lists kinds of Cluster API infrastructure clusters. A provider object without
	// spec.credentialRef inherits the credentials of its infrastructure cluster, if that has one of
	// these kinds. The controller needs permission to get them.
	InfraClusters []InfraCluster
	// Timeout limits each Provider call. It defaults to 30 seconds.
	Timeout time.Duration
	// Poll is the initial interval between calls to Provider.Describe while the load balancer is
	// changing. It defaults to 1 second. The interval grows while the reported state stays the same.
	Poll time.Duration
	// Resync is the interval between periodic reconciles. It defaults to 1 minute.
	Resync time.Duration
	// Budget, if set, extends Resync for idle load balancers when there are many.
	Budget *Budget
	// Concurrent is the maximum number of concurrent reconciles. It defaults to 16.
	Concurrent int
	// Resolver checks that the load balancer's DNS name (spec.endpoint.host) resolves, which the
	// DNSResolvable condition reports. It defaults to net.DefaultResolver.
	Resolver Resolver
}

// AddToScheme adds the kinds that the controller reads. The caller must add the provider's kind
// separately.
func AddToScheme(s *runtime.Scheme) error {
	return errors.Join(corev1.AddToScheme(s), clusterv1.AddToScheme(s), v1alpha1.AddToScheme(s))
}

// indexID names the cache index of provider objects by spec.id.
const indexID = "provider.fairlead.dev/id"

// Setup adds a provider's controller to mgr, whose scheme must include o.Kind and the kinds from
// AddToScheme, and whose cache must be from NewCache. Several providers may share a manager.
func Setup(ctx context.Context, mgr manager.Manager, o Options) error {
	if o.Kind == nil || o.Provider == nil {
		return errors.New("provider.Options: Kind and Provider must be set")
	}
	if _, isRecording := mgr.GetCache().(recordingCache); !isRecording {
		return errors.New("the manager's option NewCache must be provider.NewCache")
	}
	gvk, err := apiutil.GVKForObject(o.Kind, mgr.GetScheme())
	if err != nil {
		return fmt.Errorf("provider.Options: Kind: %w; add it to the manager's scheme", err)
	}
	o.Timeout, o.Poll, o.Resync = cmp.Or(o.Timeout, DefaultTimeout), cmp.Or(o.Poll, DefaultPoll), cmp.Or(o.Resync, DefaultResync)
	o.Concurrent = cmp.Or(o.Concurrent, 16)
	if o.Resolver == nil {
		o.Resolver = net.DefaultResolver
	}
	list, err := mgr.GetScheme().New(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
	if err != nil {
		return fmt.Errorf("provider.Options: Kind: %w; add its list type to the manager's scheme", err)
	}
	objects, isList := list.(client.ObjectList)
	if !isList {
		return fmt.Errorf("provider.Options: Kind: %T does not implement client.ObjectList", list)
	}
	requeue := make(chan event.GenericEvent)
	r := &reconciler{
		Options: o, kind: gvk, list: objects, client: mgr.GetClient(), live: mgr.GetAPIReader(), mapper: mgr.GetRESTMapper(),
		uids:   map[types.NamespacedName]types.UID{},
		events: mgr.GetEventRecorder(strings.ToLower(gvk.Kind)), log: mgr.GetLogger().WithValues("kind", gvk.Kind), records: map[types.UID]*record{},
	}
	r.calls = &callRunner{timeout: o.Timeout, overdue: map[types.UID]string{}, requeue: func(obj Object) {
		select {
		case requeue <- event.GenericEvent{Object: obj}:
		case <-ctx.Done():
		}
	}}
	if err := mgr.GetFieldIndexer().IndexField(ctx, o.Kind, indexID, func(obj client.Object) []string {
		if spec, ok := specOf(obj); ok && spec.ID != "" {
			return []string{spec.ID}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("indexing %s: %w", gvk.Kind, err)
	}
	return r.watch(mgr, requeue)
}

// specOrMetadataChanged filters out status-only updates.
var specOrMetadataChanged = predicate.Or(predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{}, predicate.LabelChangedPredicate{},
	predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
		return (e.ObjectOld.GetDeletionTimestamp() == nil) != (e.ObjectNew.GetDeletionTimestamp() == nil)
	}})

// quotaChanged accepts updates to the quota fields in a TargetGroup's status.
var quotaChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*v1alpha1.TargetGroup)
	after, ok2 := e.ObjectNew.(*v1alpha1.TargetGroup)
	return ok && ok2 && (before.Status.OverQuota != after.Status.OverQuota || !slices.Equal(before.Status.WithinQuota, after.Status.WithinQuota))
}}

// watch registers the controller for the provider's kind, with watches on the objects that decide its desired
// state. requeue delivers an object whose provider call has returned after its timeout.
func (r *reconciler) watch(mgr manager.Manager, requeue chan event.GenericEvent) error {
	b := builder.ControllerManagedBy(mgr).Named(strings.ToLower(r.kind.Kind)).
		For(r.Kind, builder.WithPredicates(specOrMetadataChanged)).
		Watches(&clusterv1.LoadBalancer{}, handler.EnqueueRequestsFromMapFunc(r.mapLoadBalancer), builder.WithPredicates(specOrMetadataChanged)).
		Watches(&v1alpha1.TargetGroup{}, handler.EnqueueRequestsFromMapFunc(r.mapTargetGroup), builder.WithPredicates(predicate.Or(specOrMetadataChanged, quotaChanged))).
		Watches(&v1alpha1.Tenant{}, handler.EnqueueRequestsFromMapFunc(r.mapTenant), builder.WithPredicates(tenantChanged)).
		Watches(&v1alpha1.LoadBalancerClass{}, handler.EnqueueRequestsFromMapFunc(r.mapClass), builder.WithPredicates(specOrMetadataChanged)).
		WatchesRawSource(source.Channel(requeue, &handler.EnqueueRequestForObject{})).
		WithOptions(controller.Options{
			MaxConcurrentReconciles: r.Concurrent,
			RateLimiter:             workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request](r.Poll, maxBackoff),
		})
	// Watch Clusters only if Cluster API is installed.
	if m, err := r.mapper.RESTMapping(clusterKind); err == nil {
		c := &unstructured.Unstructured{}
		c.SetGroupVersionKind(m.GroupVersionKind)
		b = b.Watches(c, handler.EnqueueRequestsFromMapFunc(r.mapCluster), builder.WithPredicates(specOrMetadataChanged))
	} else if !meta.IsNoMatchError(err) {
		return fmt.Errorf("discovering kind %s: %w", clusterKind, err)
	}
	if err := b.Complete(r); err != nil {
		return fmt.Errorf("creating the %s controller: %w", r.kind.Kind, err)
	}
	return nil
}

// mapLoadBalancer maps a LoadBalancer to the provider objects that it references or owns.
func (r *reconciler) mapLoadBalancer(ctx context.Context, o client.Object) []reconcile.Request {
	l, ok := o.(*clusterv1.LoadBalancer)
	if !ok {
		return nil
	}
	var out []reconcile.Request
	if name, ok := r.referencedName(l); ok {
		out = append(out, request(l.Namespace, name))
	}
	return append(out, r.requestsMatching(ctx, l.Namespace, func(obj client.Object) bool { return ownedBy(obj, l.Name) })...)
}

// mapTargetGroup maps a TargetGroup to the provider objects of the LoadBalancers that select it.
func (r *reconciler) mapTargetGroup(ctx context.Context, o client.Object) []reconcile.Request {
	return r.mapLoadBalancers(ctx, o.GetNamespace(), func(l *clusterv1.LoadBalancer) bool { return translate.Selects(l, o) })
}

// mapClass maps a LoadBalancerClass to the provider objects of its LoadBalancers.
func (r *reconciler) mapClass(ctx context.Context, o client.Object) []reconcile.Request {
	return r.mapLoadBalancers(ctx, metav1.NamespaceAll, func(l *clusterv1.LoadBalancer) bool { return l.Spec.ClassName == o.GetName() })
}

// mapLoadBalancers returns requests for the provider objects of the LoadBalancers in namespace that satisfy f.
func (r *reconciler) mapLoadBalancers(ctx context.Context, namespace string, f func(*clusterv1.LoadBalancer) bool) []reconcile.Request {
	all := &clusterv1.LoadBalancerList{}
	if err := r.client.List(ctx, all, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		r.log.Error(err, "failed to list LoadBalancers", "namespace", namespace)
		return nil
	}
	var out []reconcile.Request
	for i := range all.Items {
		if f(&all.Items[i]) {
			out = append(out, r.mapLoadBalancer(ctx, &all.Items[i])...)
		}
	}
	return out
}

// mapTenant maps a Tenant to all provider objects in its namespace, because its quota and
// targetCIDRs apply to all of them.
func (r *reconciler) mapTenant(ctx context.Context, o client.Object) []reconcile.Request {
	t, ok := o.(*v1alpha1.Tenant)
	if !ok {
		return nil
	}
	return r.requestsMatching(ctx, t.NamespaceName(), func(client.Object) bool { return true })
}

// mapCluster maps a Cluster to all provider objects in its namespace. This is cheap because there
// are few of them and Clusters rarely change.
func (r *reconciler) mapCluster(ctx context.Context, o client.Object) []reconcile.Request {
	return r.requestsMatching(ctx, o.GetNamespace(), func(client.Object) bool { return true })
}

// requestsMatching returns requests for the provider objects in namespace that satisfy f.
func (r *reconciler) requestsMatching(ctx context.Context, namespace string, f func(client.Object) bool) []reconcile.Request {
	objects, err := r.listObjects(ctx, client.InNamespace(namespace))
	if err != nil {
		r.log.Error(err, "failed to list provider objects", "namespace", namespace)
		return nil
	}
	var out []reconcile.Request
	for _, o := range objects {
		if f(o) {
			out = append(out, request(namespace, o.GetName()))
		}
	}
	return out
}

// listObjects lists the provider's custom resources, such as AWSNetworkLoadBalancers, from the controller's
// cache. It does not call the provider.
func (r *reconciler) listObjects(ctx context.Context, opts ...client.ListOption) ([]Object, error) {
	list, ok := r.list.DeepCopyObject().(client.ObjectList)
	if !ok {
		return nil, fmt.Errorf("%T does not implement client.ObjectList", r.list)
	}
	if err := r.client.List(ctx, list, opts...); err != nil {
		return nil, fmt.Errorf("listing objects of kind %s: %w", r.kind.Kind, err)
	}
	items, err := meta.ExtractList(list)
	if err != nil {
		return nil, fmt.Errorf("extracting the items of the %s list: %w", r.kind.Kind, err)
	}
	var out []Object
	for _, i := range items {
		if o, ok := i.(Object); ok {
			out = append(out, o)
		}
	}
	return out, nil
}

func request(namespace, name string) reconcile.Request {
	return reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
}

// ownedBy reports whether the named LoadBalancer is the controller owner of o, as it is for objects
// created from a class's template.
func ownedBy(o client.Object, loadBalancer string) bool {
	c := metav1.GetControllerOf(o)
	if c == nil || c.Kind != "LoadBalancer" || c.Name != loadBalancer {
		return false
	}
	gv, err := schema.ParseGroupVersion(c.APIVersion)
	return err == nil && gv.Group == clusterv1.GroupVersion.Group
}

var tenantChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	return e.ObjectOld.GetGeneration() != e.ObjectNew.GetGeneration() ||
		tenancy.TenantEffectChanged(e.ObjectOld, e.ObjectNew) || tenancy.ExclusionsChanged(e.ObjectOld, e.ObjectNew)
}}
