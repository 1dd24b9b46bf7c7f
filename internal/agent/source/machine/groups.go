package machine

import (
	"context"
	"fmt"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// localGroups returns the TargetGroups in the management cluster that list a LoadBalancer's
// Machines, keyed by the index in their names.
func (r *adapter) localGroups(ctx context.Context, of types.NamespacedName) (map[int]*v1alpha1.TargetGroup, error) {
	list := &v1alpha1.TargetGroupList{}
	if err := r.Tenant.List(ctx, list, client.InNamespace(of.Namespace), client.MatchingLabels{v1alpha1.LabelLoadBalancerName: of.Name}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups: %w", err)
	}
	out := map[int]*v1alpha1.TargetGroup{}
	for i := range list.Items {
		if owner, n, ok := ParseLocalGroup(&list.Items[i]); ok && owner == of {
			out[n] = &list.Items[i]
		}
	}
	return out, nil
}

// hubGroups returns the hub's copies of a LoadBalancer's TargetGroups, keyed by the index in their
// names. It reads them from snapshot, or from the cache if snapshot is nil.
func (r *adapter) hubGroups(ctx context.Context, of syncer.Key, snapshot *syncer.Snapshot) (map[int]*v1alpha1.TargetGroup, error) {
	name, list := hubname.Mirror(of), &v1alpha1.TargetGroupList{}
	if snapshot != nil {
		list.Items = snapshot.Groups
	} else if err := r.Hub.List(ctx, list, client.InNamespace(r.Namespace), client.MatchingLabels{v1alpha1.LabelTargets: name}); err != nil {
		return nil, fmt.Errorf("listing TargetGroups in the hub: %w", err)
	}
	groups := map[int]*v1alpha1.TargetGroup{}
	for i := range list.Items {
		if n, ok := hubname.MirrorGroupNumber(name, list.Items[i].Name); ok {
			groups[n] = &list.Items[i]
		}
	}
	return groups, nil
}

func (r *adapter) Dependencies(ctx context.Context, of syncer.Key) (objects []client.Object, err error) {
	groups, err := r.hubGroups(ctx, of, nil)
	for _, g := range groups {
		if owns(of, g) {
			objects = append(objects, g)
		}
	}
	return objects, err
}

// groups returns the changes that copy the TargetGroups of a LoadBalancer's Machines from the management
// cluster to the hub. A target that exists only in the hub drains before it is dropped, so a copy can outlive
// its original. See DesiredTargets.
func (r *adapter) groups(ctx context.Context, of syncer.Key, snapshot *syncer.Snapshot) (set syncer.Objects, err error) {
	local, err := r.localGroups(ctx, of)
	if err != nil {
		return set, err
	}
	hub, err := r.hubGroups(ctx, of, snapshot)
	if err != nil {
		return set, err
	}
	name := hubname.Mirror(of)
	for _, n := range sets.List(sets.KeySet(local).Union(sets.KeySet(hub))) {
		p := Pair{
			Local: local[n], Hub: hub[n], Now: time.Now(),
			Deleted: r.deletedGroups.Has(syncer.Key{Namespace: of.Namespace, Name: machines.GroupName(of.Name, n)}),
		}
		targets, until := DesiredTargets(p)
		// Optimistic locking keeps a former leader from undoing a drain that the new leader started.
		change := syncer.Change{Current: p.Hub, Serial: true, Locked: true}
		// Annotations that are not listed here keep their current values in the hub.
		annotations := map[string]string{v1alpha1.AnnotationOrigin: hubname.MirrorOrigin(of)}
		if !until.IsZero() {
			annotations[v1alpha1.AnnotationRetainUntil] = until.UTC().Format(time.RFC3339)
			set.RequeueAfter = syncer.Soonest(set.RequeueAfter, min(time.Until(until), syncer.RetentionPollInterval))
			if p.Hub.Annotations[v1alpha1.AnnotationRetainUntil] == "" {
				change.AfterWrite = func() {
					r.Log.Warn("targets are missing from the management cluster, but the agent did not see them being deleted; keeping them in the hub for now", "loadbalancer", of, "targetgroup", p.Hub.Name, "until", until)
				}
			}
		} else if p.Local != nil {
			annotations = p.HubAnnotations(hubname.MirrorOrigin(of))
		}
		// Never delete a hub TargetGroup that was not created for this LoadBalancer. Request an update
		// instead, which fails with a name conflict that the user can see.
		if !p.CanDeleteHub(targets) || !owns(of, p.Hub) {
			change.Desired = syncer.TargetGroup(hubname.MirrorGroup(name, n), Labels(name), annotations, v1alpha1.TargetGroupSpec{Targets: targets})
		}
		set.Dependencies = append(set.Dependencies, change)
	}
	return set, nil
}
