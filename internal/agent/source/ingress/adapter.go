package ingress

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/routing"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/kube/ingresspatch"
	"fairlead.dev/fairlead/internal/model/source/feedback"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/lru"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// adapter implements syncer.Adapter for Ingresses.
type adapter struct {
	*syncer.Env
	writer   *syncer.Writer
	patches  syncer.Expectations[syncer.Key, struct{}]
	resolver *routing.Resolver
	// configMapCache holds the ConfigMaps that annotations name, by key.
	configMapCache *lru.Cache
	// validations holds the results of validate, by ingressClass.version.
	validations *lru.Cache
	discovery   discovery
	// reported holds the last outcome of each Ingress.
	reported sync.Map
	// joinWaits measures how long each Ingress has held a new host for other Ingresses.
	joinWaits syncer.Timers
	// podlessTime measures how long each Ingress has had a backend without ready Pods.
	podlessTime syncer.Timers

	reservations reservations
	conflicts    conflicts
}

// ingressSource adds the collector to the Loop.
type ingressSource struct {
	syncer.Source
	collector *collector
}

// NewSource returns the source for Ingresses. It needs the EndpointSlice index of the source for
// Services.
func NewSource(env *syncer.Env) syncer.Source {
	writer := syncer.NewWriter(env)
	r := &adapter{
		Env:      env,
		writer:   writer,
		resolver: routing.NewResolver(env, writer),

		configMapCache: lru.New(maxCachedConfigMaps),
		validations:    lru.New(maxCachedValidations),
		discovery:      discovery{synced: make(chan struct{})},
	}
	return ingressSource{
		Source:    syncer.NewLoop[*networkingv1.Ingress, *v1alpha1.Route]("ingresses", writer, r),
		collector: &collector{adapter: r},
	}
}

func (s ingressSource) Controllers() []syncer.Controller {
	c := s.collector
	return append(s.Source.Controllers(), c.controller(), c.parametersController(), c.classCompanionController())
}

func (s ingressSource) Resync(ctx context.Context, hub *syncer.Snapshot) (bool, error) {
	// Decide cannot return an error, so check first that it can read the IngressClasses.
	if _, err := s.collector.ingressClasses(ctx); err != nil {
		return false, err
	}
	return s.Source.Resync(ctx, hub)
}

func (*adapter) HubName(key syncer.Key) string { return hubname.IngressRoute(key) }

func (*adapter) OriginKind() v1alpha1.OriginKind { return v1alpha1.OriginIngress }

func (*adapter) Origin(o metav1.Object) (syncer.Key, bool) {
	key, ok := ingressOf(o)
	return key, ok && o.GetName() == hubname.IngressRoute(key)
}

func (*adapter) NewLists() (tenant, hub client.ObjectList) {
	return &networkingv1.IngressList{}, &v1alpha1.RouteList{}
}

func (*adapter) Observe(e syncer.WatchEvent[*networkingv1.Ingress]) bool {
	return e.Type == syncer.Deleted
}

// Prepare delays the sync of ing until the cache shows the agent's last patch, and the Tenant is known. It
// renews the namespace's ownership of the hostnames in route first, because the sync may remove them. It also
// withdraws the addresses of an Ingress that the agent no longer serves. That needs the Route, so ClearStatus
// cannot do it.
func (r *adapter) Prepare(ctx context.Context, ing *networkingv1.Ingress, route *v1alpha1.Route) (time.Duration, error) {
	r.extendReservations(ing, route)

	_, wait, pending := r.patches.Pending(client.ObjectKeyFromObject(ing), ing)
	if pending {
		return wait, nil
	}

	action := r.Decide(ing, route)
	if action == syncer.Sync && r.Defaults.Tenant() == nil {
		return syncer.ErrorRetry, nil
	}
	isGivenUp := action == syncer.Release || action == syncer.Leave
	if isGivenUp && r.owns(ing, route) && !showsOtherAddresses(ing, route) {
		return 0, r.publish(ctx, ing, nil)
	}
	return 0, nil
}

// showsOtherAddresses reports whether another controller has replaced the addresses of route in ing.
func showsOtherAddresses(ing *networkingv1.Ingress, route *v1alpha1.Route) bool {
	return len(route.Status.Addresses) > 0 && !slices.Equal(ingresspatch.ShownAddresses(ing), route.Status.Addresses)
}

// Decide tells the sync loop what to do with ing:
//   - Skip if the IngressClasses cannot be read.
//   - Sync if it has one of the agent's classes. For classes.of, an Ingress being deleted has none.
//   - Skip if only the previous cluster's agent has served an Ingress of this name.
//   - Leave if this agent was waiting to take it over. The previous cluster keeps serving it.
//   - Release if the agent served it before. The loop deletes its Route and removes the finalizer.
//   - Prune otherwise. The loop leaves ing alone, and deletes only the TargetGroups that an
//     interrupted sync may have left in the hub.
func (r *adapter) Decide(ing *networkingv1.Ingress, route *v1alpha1.Route) syncer.Action {
	// The cache has synced, so this does not block.
	classes, err := r.ingressClasses(context.Background())
	switch {
	case err != nil:
		return syncer.Skip
	case classes.of(ing) != nil:
		return syncer.Sync
	case r.FromPreviousCluster(route) && !ingresspatch.HasFinalizer(ing):
		return syncer.Skip
	case r.FromPreviousCluster(route):
		return syncer.Leave
	case ingresspatch.HasFinalizer(ing) || r.owns(ing, route):
		return syncer.Release
	default:
		return syncer.Prune
	}
}

// Dependencies returns the hub's TargetGroups for the Pods behind an Ingress, so that the sync loop
// can delete those that are no longer needed.
func (r *adapter) Dependencies(ctx context.Context, key syncer.Key) ([]client.Object, error) {
	groups, err := r.podGroups(ctx, key)
	if err != nil {
		return nil, err
	}

	var objects []client.Object
	for i := range groups {
		objects = append(objects, &groups[i])
	}
	return objects, nil
}

func (r *adapter) AddFinalizer(ctx context.Context, ing *networkingv1.Ingress, _ *v1alpha1.Route) error {
	if ingresspatch.HasFinalizer(ing) {
		return nil
	}
	return r.recordPatch(ingresspatch.PatchFinalizer(ctx, r.Tenant, ing, ingresspatch.AddFinalizer))
}

// ClearStatus does nothing, because Prepare withdraws the addresses.
func (*adapter) ClearStatus(context.Context, *networkingv1.Ingress) error { return nil }

func (r *adapter) RemoveFinalizer(ctx context.Context, ing *networkingv1.Ingress) error {
	r.reported.Delete(client.ObjectKeyFromObject(ing))
	r.joinWaits.Stop(client.ObjectKeyFromObject(ing))
	r.podlessTime.Stop(client.ObjectKeyFromObject(ing))
	if err := r.releaseCompanions(ctx, ing, nil); err != nil {
		return err
	}
	return r.recordPatch(ingresspatch.PatchFinalizer(ctx, r.Tenant, ing, ingresspatch.RemoveFinalizer))
}

func (r *adapter) Forget(key syncer.Key) {
	r.patches.Forget(key)
	r.reported.Delete(key)
	r.joinWaits.Stop(key)
	r.podlessTime.Stop(key)
	r.conflicts.remove(key)
}

// RetentionEvent returns the warning that an Ingress is missing although the agent did not see its deletion. It
// may have been lost in a restore, so the agent keeps its hub objects until the given time.
func (*adapter) RetentionEvent(key syncer.Key, until time.Time) syncer.Event {
	const note = "Ingress %s and possibly others disappeared without an observed deletion, " +
		"for example because this cluster was restored from a backup. They are served until %s. " +
		"Recreate an Ingress to keep it, or recreate and delete it to stop serving it now"
	return syncer.Event{
		Name:    fmt.Sprintf("fairlead-agent.ingresses.%x", until.Unix()),
		Warning: true,
		Reason:  feedback.ReasonIngressesMissing,
		Note:    fmt.Sprintf(note, key, until.UTC().Format(time.RFC3339)),
	}
}

// owns reports whether route exists and was created for ing.
func (*adapter) owns(ing *networkingv1.Ingress, route *v1alpha1.Route) bool {
	origin := hubname.OriginFor(kindIngress, client.ObjectKeyFromObject(ing))
	return route != nil && hubname.OriginOf(route) == origin
}

// routeOf returns the Route of ing, or nil.
func (r *adapter) routeOf(ctx context.Context, hub client.Reader, ing *networkingv1.Ingress) (*v1alpha1.Route, error) {
	name := hubname.IngressRoute(client.ObjectKeyFromObject(ing))
	route, err := syncer.Get[*v1alpha1.Route](ctx, hub, r.HubKey(name))
	if err != nil {
		return nil, err
	}
	if !r.owns(ing, route) {
		return nil, nil
	}
	return route, nil
}

// servedIngresses returns the matching Ingresses that the agent serves, with their default annotations.
func (r *adapter) servedIngresses(ctx context.Context, opts ...client.ListOption) ([]*networkingv1.Ingress, error) {
	classes, err := r.ingressClasses(ctx)
	if err != nil {
		return nil, err
	}
	return r.listServed(ctx, classes, opts...)
}

// listServed returns the matching Ingresses that the agent serves, with their default annotations. Unlike
// servedIngresses, it uses the caller's list of classes, so that one reconcile has a consistent view of them.
func (r *adapter) listServed(ctx context.Context, classes classList, opts ...client.ListOption) ([]*networkingv1.Ingress, error) {
	list := &networkingv1.IngressList{}
	if err := r.Tenant.List(ctx, list, opts...); err != nil {
		return nil, fmt.Errorf("listing Ingresses: %w", err)
	}

	var served []*networkingv1.Ingress
	for i := range list.Items {
		if ing := classes.serve(&list.Items[i]); ing != nil {
			served = append(served, ing)
		}
	}
	return served, nil
}
