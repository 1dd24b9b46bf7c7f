package ingress

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/policy"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

const (
	// ownerIndex indexes companion Services and TargetGroups by their Ingresses' namespace/name.
	ownerIndex = "ingress"
	// referenceIndex indexes Ingresses by the result of references.
	referenceIndex = "references"

	nameReference, canaryReference = "name/", "canary/"
)

// adapter implements syncer.Adapter for Ingresses.
type adapter struct {
	*syncer.Env
	writer   *syncer.Writer
	patches  syncer.Expectations[syncer.Key, struct{}]
	resolver *routing.Resolver
	// reported holds the last outcome of each Ingress.
	reported sync.Map
}

// ingressSource adds the collector to the Loop.
type ingressSource struct {
	syncer.Source
	collector collector
}

// NewSource returns the source for Ingresses. It needs the EndpointSlice index of the source for
// Services.
func NewSource(env *syncer.Env) syncer.Source {
	w := syncer.NewWriter(env)
	r := &adapter{Env: env, writer: w, resolver: routing.NewResolver(env, w)}
	return ingressSource{syncer.NewLoop[*networkingv1.Ingress, *v1alpha1.Route]("ingresses", r.writer, r), collector{r}}
}

func (s ingressSource) Controllers() []syncer.Controller {
	return append(s.Source.Controllers(), s.collector.controller())
}

func (s ingressSource) Resync(ctx context.Context, hub *syncer.Snapshot) (bool, error) {
	// Decide cannot return an error, so check first that it can read the IngressClasses.
	if _, err := s.collector.ingressClasses(ctx); err != nil {
		return false, err
	}
	return s.Source.Resync(ctx, hub)
}

func (*adapter) HubName(key syncer.Key) string { return RouteName(key) }

func (*adapter) Origin(o metav1.Object) (syncer.Key, bool) {
	key, ok := ingressOf(o)
	return key, ok && o.GetName() == RouteName(key)
}

func (*adapter) NewLists() (tenant, hub client.ObjectList) {
	return &networkingv1.IngressList{}, &v1alpha1.RouteList{}
}

// references returns keys for the things that an Ingress depends on.
func references(o client.Object) []string {
	ing := o.(*networkingv1.Ingress)
	refs := []string{nameReference + ing.Name}
	if isCanary(ing) {
		refs = append(refs, canaryReference+ing.Namespace)
	}
	for _, e := range entries(ing) {
		if s := e.backend.Service; s != nil {
			refs = append(refs, routing.OriginOf(kindService, syncer.Key{Namespace: ing.Namespace, Name: s.Name}))
		}
	}
	for _, key := range secretsOf(ing) {
		refs = append(refs, routing.OriginOf(kindSecret, key))
	}
	return refs
}

// list returns the keys of the matching Ingresses, for a watch handler.
func (r *adapter) list(ctx context.Context, opts ...client.ListOption) []syncer.Key {
	all, err := syncer.List[*networkingv1.Ingress](ctx, r.Tenant, &networkingv1.IngressList{}, opts...)
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("failed to list the Ingresses that a change affects", "err", err)
	}
	return slices.Collect(maps.Keys(all))
}

func (r *adapter) referring(ctx context.Context, reference string) []syncer.Key {
	return r.list(ctx, client.MatchingFields{referenceIndex: reference})
}

// users returns the Ingresses that refer to an object, and the canaries that may inherit from them.
func (r *adapter) users(ctx context.Context, kind, namespace, name string) []syncer.Key {
	keys := r.referring(ctx, routing.OriginOf(kind, syncer.Key{Namespace: namespace, Name: name}))
	if len(keys) > 0 {
		keys = append(keys, r.referring(ctx, canaryReference+namespace)...)
	}
	return keys
}

// watchChanges watches a kind in the tenant cluster. It skips the initial list, because all
// Ingresses are reconciled at startup.
func watchChanges[T syncer.Object](affected func(context.Context, T) []syncer.Key) syncer.Watch {
	return syncer.WatchKind(syncer.Tenant, func(ctx context.Context, e syncer.WatchEvent[T]) []syncer.Key {
		if e.Type == syncer.Listed {
			return nil
		}
		return affected(ctx, e.Object)
	})
}

func (r *adapter) Watches() []syncer.Watch {
	return []syncer.Watch{
		syncer.IndexValues(syncer.Tenant, &networkingv1.Ingress{}, referenceIndex, references),
		syncer.IndexValues(syncer.Tenant, &v1.Service{}, ownerIndex, func(s client.Object) (owners []string) {
			for _, key := range companionOwners(s) {
				owners = append(owners, key.String())
			}
			return owners
		}),
		syncer.Index(syncer.Hub, &v1alpha1.TargetGroup{}, ownerIndex, ingressOf),
		watchChanges(func(ctx context.Context, _ *networkingv1.IngressClass) []syncer.Key { return r.list(ctx) }),
		watchChanges(func(ctx context.Context, ing *networkingv1.Ingress) []syncer.Key {
			return append(r.referring(ctx, nameReference+ing.Name), r.referring(ctx, canaryReference+ing.Namespace)...)
		}),
		watchChanges(func(ctx context.Context, s *v1.Service) []syncer.Key {
			return append(r.users(ctx, kindService, s.Namespace, cmp.Or(s.Labels[routing.LabelBackend], s.Name)), companionOwners(s)...)
		}),
		watchChanges(func(ctx context.Context, s *discoveryv1.EndpointSlice) []syncer.Key {
			return r.users(ctx, kindService, s.Namespace, cmp.Or(s.Labels[routing.LabelBackend], s.Labels[discoveryv1.LabelServiceName]))
		}),
		watchChanges(func(ctx context.Context, s *v1.Secret) []syncer.Key {
			return r.users(ctx, kindSecret, s.Namespace, s.Name)
		}),
		syncer.WatchWrittenContext(r.writer, func(_ context.Context, e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
			return e.Owners(ingressOf)
		}),
		syncer.WatchWrittenContext(r.writer, func(ctx context.Context, e syncer.WatchEvent[*v1alpha1.RouteCertificate]) []syncer.Key {
			if key, ok := routing.Origin(kindSecret, e.Object); ok && e.Type != syncer.Listed {
				return r.users(ctx, kindSecret, key.Namespace, key.Name)
			}
			return nil
		}),
		syncer.WatchWrittenContext(r.writer, func(ctx context.Context, e syncer.WatchEvent[*clusterv1.LoadBalancer]) []syncer.Key {
			if isForIngresses(e.Object) && (e.Type != syncer.Updated || e.Old.Generation != e.Object.Generation) && e.Type != syncer.Listed {
				return r.list(ctx)
			}
			return nil
		}),
		// A canary follows the class and the generated hostname in the Route of its main Ingress.
		syncer.WatchKind(syncer.Hub, func(ctx context.Context, e syncer.WatchEvent[*v1alpha1.Route]) []syncer.Key {
			if key, ok := ingressOf(e.Object); ok && e.Type != syncer.Listed {
				return r.referring(ctx, canaryReference+key.Namespace)
			}
			return nil
		}),
		syncer.WatchSource(source.Channel(r.Defaults.SettingsChanged(), handler.EnqueueRequestsFromMapFunc(func(ctx context.Context, _ client.Object) (all []reconcile.Request) {
			for _, key := range r.list(ctx) {
				all = append(all, reconcile.Request{NamespacedName: key})
			}
			return all
		}))),
	}
}

func (*adapter) Observe(e syncer.WatchEvent[*networkingv1.Ingress]) bool {
	return e.Type == syncer.Deleted
}

// Prepare waits for the cache to show the agent's last patch of ing. It also withdraws the addresses
// of an Ingress that the agent no longer serves, unless another controller has replaced them. That
// needs the Route, so ClearStatus cannot do it.
func (r *adapter) Prepare(ctx context.Context, ing *networkingv1.Ingress, route *v1alpha1.Route) (time.Duration, error) {
	key := client.ObjectKeyFromObject(ing)
	if _, wait, pending := r.patches.Pending(key, ing); pending {
		return wait, nil
	}
	switch action := r.Decide(ing, route); {
	case action == syncer.Sync && r.Defaults.Tenant() == nil:
		return syncer.ErrorRetry, nil
	case action == syncer.Release && r.owns(ing, route) && (len(route.Status.Addresses) == 0 || slices.Equal(shownAddresses(ing), route.Status.Addresses)):
		return 0, r.publish(ctx, ing, nil)
	}
	return 0, nil
}

func (r *adapter) Decide(ing *networkingv1.Ingress, route *v1alpha1.Route) syncer.Action {
	switch classes, err := r.ingressClasses(context.Background()); { // The cache has synced, so this does not block.
	case err != nil:
		return syncer.Skip
	case isServed(ing, classes):
		return syncer.Sync
	case slices.Contains(ing.Finalizers, Finalizer), r.owns(ing, route):
		return syncer.Release
	}
	return syncer.Prune
}

func (r *adapter) Dependencies(ctx context.Context, key syncer.Key) (objects []client.Object, err error) {
	groups, err := r.podGroups(ctx, key)
	for i := range groups {
		objects = append(objects, &groups[i])
	}
	return objects, err
}

func (r *adapter) AddFinalizer(ctx context.Context, ing *networkingv1.Ingress, _ *v1alpha1.Route) error {
	if slices.Contains(ing.Finalizers, Finalizer) {
		return nil
	}
	return r.patched(patchFinalizer(ctx, r.Tenant, ing, addFinalizer))
}

func (*adapter) ClearStatus(context.Context, *networkingv1.Ingress) error { return nil }

func (r *adapter) RemoveFinalizer(ctx context.Context, ing *networkingv1.Ingress) error {
	r.reported.Delete(client.ObjectKeyFromObject(ing))
	if err := r.releaseCompanions(ctx, ing, nil); err != nil {
		return err
	}
	return r.patched(patchFinalizer(ctx, r.Tenant, ing, removeFinalizer))
}

func (r *adapter) Forget(key syncer.Key) {
	r.patches.Forget(key)
	r.reported.Delete(key)
}

func (*adapter) RetentionEvent(key syncer.Key, until time.Time) syncer.Event {
	return syncer.Event{Name: fmt.Sprintf("fairlead-agent.ingresses.%x", until.Unix()), Warning: true, Reason: ReasonIngressesMissing,
		Note: fmt.Sprintf("Ingress %s and possibly others disappeared without an observed deletion, for example because this cluster was restored from a backup. They are served until %s. "+
			"Recreate an Ingress to keep it, or recreate and delete it to stop serving it now", key, until.UTC().Format(time.RFC3339))}
}

// owns reports whether route exists and was created for ing.
func (*adapter) owns(ing *networkingv1.Ingress, route *v1alpha1.Route) bool {
	return route != nil && route.Annotations[v1alpha1.AnnotationOrigin] == routing.OriginOf(kindIngress, client.ObjectKeyFromObject(ing))
}

// routeOf returns the Route of ing, or nil.
func (r *adapter) routeOf(ctx context.Context, hub client.Reader, ing *networkingv1.Ingress) (*v1alpha1.Route, error) {
	route, err := syncer.Get[*v1alpha1.Route](ctx, hub, r.HubKey(RouteName(client.ObjectKeyFromObject(ing))))
	if !r.owns(ing, route) {
		return nil, err
	}
	return route, nil
}

func (r *adapter) ingressClasses(ctx context.Context) ([]networkingv1.IngressClass, error) {
	list := &networkingv1.IngressClassList{}
	if err := r.Tenant.List(ctx, list); err != nil {
		return nil, fmt.Errorf("listing IngressClasses: %w", err)
	}
	return list.Items, nil
}

// servedIngresses returns the matching Ingresses that the agent serves.
func (r *adapter) servedIngresses(ctx context.Context, opts ...client.ListOption) ([]*networkingv1.Ingress, error) {
	classes, err := r.ingressClasses(ctx)
	if err != nil {
		return nil, err
	}
	list := &networkingv1.IngressList{}
	if err := r.Tenant.List(ctx, list, opts...); err != nil {
		return nil, fmt.Errorf("listing Ingresses: %w", err)
	}
	return slices.DeleteFunc(slices.Collect(policy.Items(list.Items)), func(ing *networkingv1.Ingress) bool { return !isServed(ing, classes) }), nil
}

// record counts a write to the tenant cluster and returns err.
func (r *adapter) record(resource string, err error) error {
	r.Metrics.RecordWrite(syncer.Tenant, resource, err)
	return err
}
