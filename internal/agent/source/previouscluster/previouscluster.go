// Package previouscluster looks after the TargetGroups that the agent of a Tenant's previous cluster has left in the
// hub. They get traffic until this cluster has taken over the LoadBalancers and Routes that select them; see
// syncer.Env.WhyNotServable. No agent updates them, so this package removes the targets whose addresses now lead to
// this cluster, and deletes the groups that nothing selects.
package previouscluster

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// collectInterval is how often the agent looks for unused groups. A group must be unused twice in a row, so that
// proxies have applied the switch to this cluster before they lose it.
const collectInterval = 30 * time.Second

// The controller has one request for each of its tasks.
const (
	prune   = "prune"
	collect = "collect"
)

type source struct {
	*syncer.Env
	writer *syncer.Writer
	// hasGroups is false if changes of Nodes and Pods need no reconcile.
	hasGroups atomic.Bool

	// unused holds the groups that nothing selected in the last collection, which started at collected.
	unused    sets.Set[types.UID]
	collected time.Time
}

// NewSource returns the controller for the previous cluster's TargetGroups.
func NewSource(env *syncer.Env) syncer.Source {
	return &source{Env: env, writer: syncer.NewWriter(env)}
}

// Controllers implements syncer.Source.
func (s *source) Controllers() []syncer.Controller {
	pruneIf := func(changed bool) []syncer.Key {
		if changed && s.hasGroups.Load() {
			return []syncer.Key{{Name: prune}}
		}
		return nil
	}
	watches := []syncer.Watch{
		syncer.WatchKind(syncer.Hub, func(_ context.Context, e syncer.WatchEvent[*v1alpha1.TargetGroup]) []syncer.Key {
			if !s.isLeftover(e.Object) || e.Old != nil && e.Old.Generation == e.Object.Generation {
				return nil
			}
			return []syncer.Key{{Name: prune}, {Name: collect}}
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Node]) []syncer.Key {
			return pruneIf(e.Old == nil ||
				!slices.Equal(e.Old.Status.Addresses, e.Object.Status.Addresses) ||
				!slices.Equal(e.Old.Spec.PodCIDRs, e.Object.Spec.PodCIDRs))
		}),
		syncer.WatchKind(syncer.Tenant, func(_ context.Context, e syncer.WatchEvent[*v1.Pod]) []syncer.Key {
			return pruneIf(e.Old == nil || !slices.Equal(e.Old.Status.PodIPs, e.Object.Status.PodIPs))
		}),
	}
	return []syncer.Controller{{Name: "previous-cluster", Reconciler: s, Workers: 1, Watches: watches}}
}

// Resync implements syncer.Source. A restored hub's groups may have addresses that now lead to this cluster.
func (s *source) Resync(ctx context.Context, hub *syncer.Snapshot) (bool, error) {
	result, err := s.prune(ctx, s.leftovers(hub.Groups))
	return !result.Changed, syncer.IgnorePermanent(err)
}

// isLeftover reports whether an agent wrote g for Nodes or Pods, with another ID than this cluster uses.
func (s *source) isLeftover(g *v1alpha1.TargetGroup) bool {
	hasPods := g.Labels[v1alpha1.LabelPods] != "" && hubname.OriginOf(g) != ""
	_, hasNodes := nodetargets.Index(clusterid.Of(g), g.Name)
	return clusterid.Of(g) != s.ClusterID && (hasPods || hasNodes)
}

func (s *source) leftovers(all []v1alpha1.TargetGroup) (groups []*v1alpha1.TargetGroup) {
	for i := range all {
		if s.isLeftover(&all[i]) {
			groups = append(groups, &all[i])
		}
	}
	return groups
}

// Reconcile runs the task that the request names.
func (s *source) Reconcile(ctx context.Context, request reconcile.Request) (reconcile.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, syncer.ReconcileTimeout)
	defer cancel()

	list := &v1alpha1.TargetGroupList{}
	if err := s.Hub.List(ctx, list, client.InNamespace(s.Namespace)); err != nil {
		return reconcile.Result{}, fmt.Errorf("listing TargetGroups: %w", err)
	}
	groups := s.leftovers(list.Items)
	s.hasGroups.Store(len(groups) > 0)
	if len(groups) == 0 {
		return reconcile.Result{}, nil
	}

	if request.Name == prune {
		result, err := s.prune(ctx, groups)
		return reconcile.Result{RequeueAfter: result.RequeueAfter}, err
	}
	if wait := collectInterval - time.Since(s.collected); wait > 0 {
		return reconcile.Result{RequeueAfter: wait}, nil
	}
	if err := s.collect(ctx, groups); err != nil {
		return reconcile.Result{}, err
	}
	return reconcile.Result{RequeueAfter: collectInterval}, nil
}

// prune removes the targets whose addresses belong to this cluster now, as when it was built on the same hosts. The
// previous cluster's node ports and Pod addresses would lead to other Services here.
func (s *source) prune(ctx context.Context, groups []*v1alpha1.TargetGroup) (syncer.Result, error) {
	if len(groups) == 0 {
		return syncer.Result{}, nil
	}
	nodes, pods := &v1.NodeList{}, &v1.PodList{}
	for _, list := range []client.ObjectList{nodes, pods} {
		if err := s.Tenant.List(ctx, list); err != nil {
			return syncer.Result{}, fmt.Errorf("listing Nodes and Pods: %w", err)
		}
	}
	own := newAddresses(nodes.Items, pods.Items)

	var changes syncer.Objects
	for _, g := range groups {
		if !slices.ContainsFunc(g.Spec.Targets, own.isReused) {
			continue
		}
		pruned := g.DeepCopy()
		pruned.Spec.Targets = slices.DeleteFunc(pruned.Spec.Targets, own.isReused)
		// The group remains the other cluster's, even if that has no ID.
		pruned.Annotations = labels.Merge(g.Annotations, labels.Set{v1alpha1.AnnotationClusterID: string(clusterid.Of(g))})
		changes.Dependencies = append(changes.Dependencies, syncer.Change{Desired: pruned, Current: g, Locked: true})
	}
	return s.writer.Apply(ctx, changes)
}

// collect deletes the groups that no LoadBalancer or Route has selected since the last collection.
func (s *source) collect(ctx context.Context, groups []*v1alpha1.TargetGroup) error {
	// An agent that serves only Services has no cache of Routes.
	balancers, routes := &clusterv1.LoadBalancerList{}, &v1alpha1.RouteList{}
	for _, list := range []client.ObjectList{balancers, routes} {
		if err := s.HubLive.List(ctx, list, client.InNamespace(s.Namespace)); err != nil {
			return fmt.Errorf("listing the users of the previous cluster's targets: %w", err)
		}
	}
	var users []client.Object
	for i := range balancers.Items {
		users = append(users, &balancers.Items[i])
	}
	for i := range routes.Items {
		users = append(users, &routes.Items[i])
	}

	unused := sets.New[types.UID]()
	var expired []client.Object
	for _, g := range groups {
		if slices.ContainsFunc(users, func(user client.Object) bool { return syncer.Selects(user, g) }) {
			continue
		}
		unused.Insert(g.UID)
		if s.unused.Has(g.UID) {
			expired = append(expired, g)
		}
	}
	s.unused = unused
	s.collected = time.Now()

	_, err := s.writer.Apply(ctx, syncer.Unused(expired...))
	return err
}
