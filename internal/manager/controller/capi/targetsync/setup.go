package targetsync

import (
	"cmp"
	"context"
	"fmt"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/manager"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"
)

// Name identifies the controller in logs, metrics and the manager's Options.Controllers.
const Name = "targetsync"

// discoveryInterval is how often to check that Machines and Nodes can be watched.
const discoveryInterval = 10 * time.Second

// byNodeTargets is a cache index of the LoadBalancers that target Nodes. Without it, each discovery
// would copy all LoadBalancers.
const byNodeTargets = "nodeTargets"

func indexNodeTargets(o client.Object) []string {
	if l, ok := o.(*clusterv1.LoadBalancer); ok && translate.KindOf(l) == targetstate.Nodes {
		return []string{string(targetstate.Nodes)}
	}
	return nil
}

// SetupWithManager adds the controller that turns the Cluster API Machines or hub Nodes that a LoadBalancer
// selects into TargetGroups. The CRDs and RBAC permissions for these kinds can appear at any time, so a
// background loop discovers them and starts their watches.
func (r *Reconciler) SetupWithManager(m *setup.Manager) error {
	sources := []source.Source{
		m.Kind(&clusterv1.LoadBalancer{}, nil, predicate.NewPredicateFuncs(func(o client.Object) bool {
			l, ok := o.(*clusterv1.LoadBalancer)
			return !ok || Manages(l)
		})),
		m.Kind(&v1alpha1.TargetGroup{}, MapTargetGroup, predicate.Funcs{DeleteFunc: func(e event.DeleteEvent) bool {
			if r.RemoteHub != nil { // The agent must forget the deleted TargetGroup here. In the manager, the targetgroup controller does that.
				r.Versions.Forget(e.Object)
			}
			return true
		}}),
		m.Barrier(r.Queue, nil),
	}
	if r.RemoteHub == nil {
		if err := m.GetFieldIndexer().IndexField(context.Background(), &clusterv1.LoadBalancer{}, byNodeTargets, indexNodeTargets); err != nil {
			return fmt.Errorf("indexing LoadBalancers: %w", err)
		}
		sources = append(sources,
			m.Kind(&v1alpha1.LoadBalancerClass{}, func(ctx context.Context, o client.Object) []reconcile.Request {
				return m.LoadBalancers(ctx, "", func(l *clusterv1.LoadBalancer) bool { return l.Spec.ClassName == o.GetName() && Manages(l) })
			}, setup.ContentChanged),
			m.Kind(&v1alpha1.Tenant{}, func(ctx context.Context, o client.Object) []reconcile.Request {
				if t, ok := o.(*v1alpha1.Tenant); ok {
					return m.LoadBalancers(ctx, t.NamespaceName(), Manages)
				}
				return nil
			}, setup.ContentChanged),
		)
	}
	c, err := m.NewController(Name, m.Polling(m.Pausable(r, r.forget)), 4, sources...)
	if err != nil {
		return err
	}
	for _, b := range r.Backends {
		if w, ok := b.(backend.Watcher); ok {
			if err := w.WatchTargets(m, c, Manages); err != nil {
				return err
			}
		}
	}
	return m.Add(manager.RunnableFunc(func(ctx context.Context) error {
		f := kindWatcher{Manager: m, controller: c, reconciler: r, started: map[schema.GroupVersionKind]bool{}, failing: map[targetstate.Kind]bool{}}
		for {
			changed, err := f.discover(ctx)
			if ctx.Err() != nil {
				return nil
			}
			if err == nil && changed {
				err = r.EnqueueAll(ctx)
			}
			if err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return nil
			case <-r.DiscoveryRequests():
			case <-time.After(cmp.Or(m.Poll, discoveryInterval)):
			}
		}
	}))
}

// kindWatcher starts the watches on Machines and Nodes. Their CRDs and RBAC permissions can be
// added or removed at any time.
type kindWatcher struct {
	*setup.Manager
	controller controller.Controller
	reconciler *Reconciler
	// started holds the kinds whose watch is running.
	started map[schema.GroupVersionKind]bool
	// failing holds the kinds whose last discovery failed, to avoid logging the error again.
	failing map[targetstate.Kind]bool
}

// discover starts watching Machines and Nodes once the required CRDs and RBAC permissions exist. It
// reports whether either kind has become available or unavailable.
func (f *kindWatcher) discover(ctx context.Context) (changed bool, _ error) {
	machine, cluster, err := f.servedKinds(ctx)
	changed, failed := f.handleDiscovery(targetstate.Machines, machine, err == nil && (machine.Empty() || cluster.Empty()), err, func() error { return f.watchMachines(ctx, machine, cluster) })
	if failed != nil || f.reconciler.RemoteHub != nil || !f.needsNodes(ctx) {
		return changed, failed
	}
	// To save memory, Nodes are only watched once a LoadBalancer targets them.
	also, failed := f.handleDiscovery(targetstate.Nodes, NodeKind, false, f.CanWatch(ctx, NodeKind), func() error { return f.watchNodes(ctx) })
	return changed || also, failed
}

// handleDiscovery starts watching Machines or Nodes, unless the CRD is missing (absent) or the
// check for the CRD and RBAC permissions failed (err). It tells the reconciler whether the kind is
// watched, and reports whether that has changed.
func (f *kindWatcher) handleDiscovery(kind targetstate.Kind, gvk schema.GroupVersionKind, absent bool, err error, startWatch func() error) (changed bool, _ error) {
	wasFailing := f.failing[kind]
	f.failing[kind] = err != nil && !apierrors.IsForbidden(err) && !apierrors.IsNotFound(err)
	switch {
	case apierrors.IsForbidden(err), apierrors.IsNotFound(err), absent:
		return f.reconciler.SetUnwatched(kind), nil
	case err != nil:
		if !wasFailing { // Log only the first of consecutive failures.
			f.Logger.Error("failed to check the CRD and RBAC permissions needed to watch Machines or Nodes", "kind", string(kind), "err", err)
		}
		return f.reconciler.SetDiscoveryFailed(kind), nil
	}
	if err := startWatch(); err != nil {
		return false, fmt.Errorf("watching %ss: %w", kind, err)
	}
	return f.reconciler.SetWatched(kind, gvk), nil
}

// needsNodes reports whether any LoadBalancer targets Nodes or any TargetGroup generated from Nodes remains.
// To save memory, the manager starts to watch the hub's Nodes only then.
func (f *kindWatcher) needsNodes(ctx context.Context) bool {
	balancers := &clusterv1.LoadBalancerList{}
	if err := f.Client.List(ctx, balancers, client.MatchingFields{byNodeTargets: string(targetstate.Nodes)}, client.Limit(1)); err != nil {
		f.Logger.Error("failed to list LoadBalancers", "err", err)
	}
	if len(balancers.Items) > 0 {
		return true
	}

	list := &v1alpha1.TargetGroupList{}
	if err := f.Client.List(ctx, list, client.MatchingLabels{v1alpha1.LabelGeneratedFrom: string(targetstate.Nodes)}, client.UnsafeDisableDeepCopy); err != nil {
		f.Logger.Error("failed to list TargetGroups", "err", err)
	}
	return len(list.Items) > 0
}

// watchNodes starts the Node watch unless it is already running.
func (f *kindWatcher) watchNodes(ctx context.Context) error {
	if f.started[NodeKind] {
		return nil
	}
	if _, err := f.GetCache().GetInformer(ctx, &corev1.Node{}); err != nil {
		return err
	}
	if err := setup.Watch(f.controller, f.Kind(&corev1.Node{}, f.reconciler.MapNode, NodeChanged)); err != nil {
		return err
	}
	f.started[NodeKind] = true
	return nil
}

// servedKinds returns the served versions of Machine and Cluster, which are empty if the CRD is
// missing. It returns an error if this process cannot watch them.
func (f *kindWatcher) servedKinds(ctx context.Context) (machine, cluster schema.GroupVersionKind, err error) {
	for _, k := range []struct {
		name string
		kind *schema.GroupVersionKind
	}{{"Machine", &machine}, {"Cluster", &cluster}} {
		if *k.kind, err = f.reconciler.Clusters.ServedKind(k.name); err == nil && !k.kind.Empty() {
			err = f.CanWatch(ctx, *k.kind)
		}
		if err != nil {
			return machine, cluster, err
		}
	}
	return machine, cluster, nil
}

// watchMachines starts the Machine and Cluster watches. The watches are never stopped: if RBAC
// permissions are revoked, the informers retry until the permissions are restored.
func (f *kindWatcher) watchMachines(ctx context.Context, machine, cluster schema.GroupVersionKind) error {
	if f.started[machine] && f.started[cluster] {
		return nil
	}
	m, c := setup.Unstructured(machine), setup.Metadata(cluster)
	if _, err := f.GetCache().GetInformer(ctx, m); err != nil { // This blocks until the cache has synced.
		return err
	}
	if err := setup.Watch(f.controller, f.Kind(m, f.reconciler.MapMachine), f.Kind(c, f.reconciler.MapCluster, setup.ContentChanged)); err != nil {
		return err
	}
	f.started[machine], f.started[cluster] = true, true
	return nil
}
