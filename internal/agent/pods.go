package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/source/node"
	"fairlead.dev/fairlead/internal/agent/source/service"
	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/handler"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// serviceIndex indexes EndpointSlices and Pod TargetGroups by their Service's namespace/name.
const serviceIndex = "service"

func sliceOwner(o metav1.Object) (types.NamespacedName, bool) {
	name := o.GetLabels()[discoveryv1.LabelServiceName]
	return types.NamespacedName{Namespace: o.GetNamespace(), Name: name}, name != ""
}

func indexBy(owner func(metav1.Object) (types.NamespacedName, bool)) client.IndexerFunc {
	return func(o client.Object) []string {
		if key, ok := owner(o); ok {
			return []string{key.String()}
		}
		return nil
	}
}

// watchPods adds the indexes and watches for Pod targets to the Service controller.
func (r *services) watchPods(c controller.Controller, tenant, hub cache.Cache) error {
	// An index starts an informer, so it is added only when the controller starts in the leader.
	indexes := source.Func(func(ctx context.Context, _ queue) error {
		err := errors.Join(
			tenant.IndexField(ctx, &discoveryv1.EndpointSlice{}, serviceIndex, indexBy(sliceOwner)),
			hub.IndexField(ctx, &v1alpha1.TargetGroup{}, serviceIndex, indexBy(service.PodGroupOwner)))
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	ofSlice := func(ctx context.Context, slice *discoveryv1.EndpointSlice) []reconcile.Request {
		s, tenantType := &v1.Service{}, r.defaults.targetType()
		key, ok := sliceOwner(slice)
		if !ok || r.tenant.Get(ctx, key, s) != nil {
			return nil
		}
		if t, problems := service.TargetType(s, tenantType, nil); t == v1alpha1.TargetTypeNodePort && tenantType != "" && len(problems) == 0 {
			return nil // uses node ports regardless of its existing LoadBalancer
		}
		return []reconcile.Request{{NamespacedName: key}}
	}
	ofGroup := func(_ context.Context, g *v1alpha1.TargetGroup) []reconcile.Request {
		if key, ok := service.PodGroupOwner(g); ok {
			return []reconcile.Request{{NamespacedName: key}}
		}
		return nil
	}
	all := func(ctx context.Context, _ client.Object) (requests []reconcile.Request) {
		list := &v1.ServiceList{}
		if err := r.tenant.List(ctx, list); err != nil && ctx.Err() == nil {
			r.log.Warn("failed to list Services after the Tenant's target type changed", "err", err)
		}
		for i := range list.Items {
			requests = append(requests, reconcile.Request{NamespacedName: service.Key(&list.Items[i])})
		}
		return requests
	}
	return errors.Join(
		c.Watch(indexes),
		c.Watch(source.Kind(tenant, &discoveryv1.EndpointSlice{}, handler.TypedEnqueueRequestsFromMapFunc(ofSlice))),
		c.Watch(source.Kind(hub, &v1alpha1.TargetGroup{}, handler.TypedEnqueueRequestsFromMapFunc(ofGroup))),
		c.Watch(source.Channel(r.defaults.targetTypeChanged, handler.EnqueueRequestsFromMapFunc(all))))
}

// podGroups returns the cached Pod TargetGroups of a Service, sorted by name.
func (r *services) podGroups(ctx context.Context, key types.NamespacedName) ([]v1alpha1.TargetGroup, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.hub.List(ctx, list, client.InNamespace(r.namespace), client.MatchingFields{serviceIndex: key.String()}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups of Service %s: %w", key, err)
	}
	slices.SortFunc(list.Items, func(a, b v1alpha1.TargetGroup) int { return cmp.Compare(a.Name, b.Name) })
	return list.Items, nil
}

// inPodSet returns the groups of one set by index.
func inPodSet(groups []v1alpha1.TargetGroup, set string) map[int]*v1alpha1.TargetGroup {
	out := map[int]*v1alpha1.TargetGroup{}
	for i := range groups {
		g := &groups[i]
		if index, err := strconv.Atoi(strings.TrimPrefix(g.Name, set+"-")); err == nil && g.Labels[v1alpha1.LabelPods] == set {
			out[index] = g
		}
	}
	return out
}

// writePods writes the TargetGroups and then the LoadBalancer of a Service with Pod targets.
// If the hub rejects a target, it adds the reason to want.Problems.
func (r *services) writePods(ctx context.Context, s *v1.Service, l *clusterv1.LoadBalancer, want *service.Wanted) (time.Duration, error) {
	key, set := service.Key(s), service.PodSet(&want.Spec)
	groups, err := r.podGroups(ctx, key)
	if err != nil {
		return 0, err
	}
	var latest client.Object
	accepted := true
	for i := range groups {
		g := &groups[i]
		if latest == nil || older(latest.GetResourceVersion(), g.ResourceVersion) {
			latest = g
		}
		if g.Labels[v1alpha1.LabelPods] != set {
			continue
		}
		c := meta.FindStatusCondition(g.Status.Conditions, v1alpha1.ConditionAccepted)
		accepted = accepted && c != nil && c.Status == metav1.ConditionTrue
		if c != nil && c.Status == metav1.ConditionFalse {
			want.Problems = append(want.Problems, service.Problem{Reason: c.Reason,
				Message: "The hub rejects some of the Service's Pods as targets: " + c.Message})
		}
	}
	have := inPodSet(groups, set)
	// Changes are batched until the cache shows the previous write.
	_, wait, pending := r.podWrites.pending(key, latest)
	if !pending {
		wait, err = r.syncPodGroups(ctx, key, *want, have)
	}
	// A live LoadBalancer switches only to targets that the hub has already sent to watchers, and
	// leaves node ports only for accepted ones. Other changes, such as source ranges, do not wait.
	if l != nil && service.PodSet(&l.Spec) != set {
		if len(have) == 0 || pending || err != nil || !accepted && service.PodSet(&l.Spec) == "" {
			want.KeepTargets(l)
		}
	}
	again, applyErr := r.ensure(ctx, s, l, *want)
	return soonest(wait, again), cmp.Or(applyErr, err)
}

// syncPodGroups writes the TargetGroups that differ from want, and returns how long to wait for
// the cache. A Pod stays in its group, so a change to one Pod costs one write.
func (r *services) syncPodGroups(ctx context.Context, key types.NamespacedName, want service.Wanted, have map[int]*v1alpha1.TargetGroup) (wait time.Duration, err error) {
	set := service.PodSet(&want.Spec)
	placed := map[int][]v1alpha1.Target{}
	for index, g := range have {
		placed[index] = g.Spec.Targets
	}
	specs := node.Place(placed, want.Pods, node.ByPort)
	for index, spec := range specs {
		if g := have[index]; g != nil && equality.Semantic.DeepEqual(g.Spec, spec) {
			continue
		}
		version, applyErr := applyTargetGroup(ctx, r.hub, types.NamespacedName{Namespace: r.namespace, Name: fmt.Sprintf("%s-%d", set, index)},
			map[string]string{v1alpha1.LabelPods: set}, map[string]string{v1alpha1.AnnotationOrigin: service.OriginOf(key)}, spec)
		r.metrics.wrote(hubCluster, "targetgroup", applyErr)
		if applyErr != nil {
			err = applyErr
			continue
		}
		r.podWrites.wrote(key, struct{}{}, version)
		wait = unseen
	}
	for index, g := range have {
		if _, needed := specs[index]; !needed && g.DeletionTimestamp == nil {
			err = cmp.Or(err, removeGroup(ctx, r.hub, r.metrics, g))
		}
	}
	return wait, err
}

// deletePodGroups deletes the Pod TargetGroups of a Service, except for the set named keep.
// A group that is not cached yet enqueues the Service again when it arrives.
func (r *services) deletePodGroups(ctx context.Context, key types.NamespacedName, keep string) error {
	if keep == "" {
		r.podWrites.forget(key)
	}
	groups, err := r.podGroups(ctx, key)
	for i := range groups {
		if g := &groups[i]; g.Labels[v1alpha1.LabelPods] != keep && g.DeletionTimestamp == nil {
			err = cmp.Or(err, removeGroup(ctx, r.hub, r.metrics, g))
		}
	}
	return err
}
