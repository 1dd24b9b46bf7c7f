package targetsync

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// onProxyChange enqueues the LoadBalancers that are affected when a proxy reports new target
// status, starts or stops.
func (r *Reconciler) onProxyChange(c proxytracker.Change) {
	for g := range c.TargetGroups {
		if name, _, ok := machines.ParseGroupName(g.Name); ok {
			r.Queue.AddAfter(g.Namespace, name, ReportDelay)
		}
	}
	for pool := range c.Pools {
		fingerprint := proxyFingerprint(r.ProxyTracker.Pool(pool))
		r.mu.Lock()
		changed := r.pools[pool] != fingerprint
		r.pools[pool] = fingerprint
		for lbKey, k := range r.tracked {
			if k.pool == pool && (k.waiting || changed) {
				r.Queue.AddAfter(lbKey.Namespace, lbKey.Name, ReportDelay)
			}
		}
		r.mu.Unlock()
	}
}

// proxyFingerprint encodes the names and liveness of proxies for change detection.
func proxyFingerprint(proxies []*proxystate.Proxy) string {
	var out strings.Builder
	for _, p := range proxies {
		fmt.Fprintf(&out, "%s %t %t %t %t\n", p.Name, p.Live, p.OutOfService, p.Reported, p.Frozen())
	}
	return out.String()
}

// Manages reports whether a LoadBalancer targets Machines or Nodes, or still has this controller's
// finalizer.
func Manages(l *clusterv1.LoadBalancer) bool {
	return translate.KindOf(l) != "" || controllerutil.ContainsFinalizer(l, clusterv1.TargetCleanupFinalizer)
}

// MapMachine returns reconcile requests for the LoadBalancers that may select a Machine, and for
// those named in the Machine's annotations, even if those LoadBalancers no longer exist.
func (r *Reconciler) MapMachine(ctx context.Context, o client.Object) []reconcile.Request {
	return append(r.inCluster(ctx, o.GetNamespace(), o.GetLabels()[targetstate.ClusterNameLabel]), annotationRequests(targetstate.Machines, o)...)
}

// MapNode returns requests for the LoadBalancers that select a Node or appear in its annotations.
func (r *Reconciler) MapNode(ctx context.Context, o client.Object) []reconcile.Request {
	return append(r.matchingRequests(ctx, "", func(l *clusterv1.LoadBalancer) bool {
		if translate.KindOf(l) != targetstate.Nodes {
			return false
		}
		s, err := targetstate.Nodes.Selector(l)
		return err == nil && s.Matches(labels.Set(o.GetLabels()))
	}), annotationRequests(targetstate.Nodes, o)...)
}

// annotationRequests returns reconcile requests for the LoadBalancers that an object's annotations
// name.
func annotationRequests(kind targetstate.Kind, o client.Object) []reconcile.Request {
	var out []reconcile.Request
	for _, key := range kind.LoadBalancersIn(o.GetAnnotations()) {
		if namespace, name, ok := kind.ParseKey(key, o.GetNamespace()); ok {
			out = append(out, request(namespace, name))
		}
	}
	return out
}

// NodeChanged filters out Node updates that cannot affect targets, such as heartbeats.
var NodeChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*corev1.Node)
	after, ok2 := e.ObjectNew.(*corev1.Node)
	return !ok || !ok2 || !reflect.DeepEqual(machines.ReadNode(before), machines.ReadNode(after))
}}

// MapCluster returns requests for the LoadBalancers that may select a Cluster's Machines.
func (r *Reconciler) MapCluster(ctx context.Context, o client.Object) []reconcile.Request {
	return r.inCluster(ctx, o.GetNamespace(), o.GetName())
}

func (r *Reconciler) inCluster(ctx context.Context, namespace, cluster string) []reconcile.Request {
	return r.matchingRequests(ctx, namespace, func(l *clusterv1.LoadBalancer) bool {
		name := targetstate.ClusterName(l)
		return (translate.TargetsMachines(l) || translate.UnknownKind(l) != "") && (name == "" || name == cluster)
	})
}

// matchingRequests returns requests for the matching LoadBalancers. An empty namespace means all
// namespaces.
func (r *Reconciler) matchingRequests(ctx context.Context, namespace string, match func(*clusterv1.LoadBalancer) bool) []reconcile.Request {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		r.Logger.Error("failed to list LoadBalancers", "namespace", namespace, "err", err)
	}
	var out []reconcile.Request
	for i := range list.Items {
		if l := &list.Items[i]; match(l) {
			out = append(out, request(l.Namespace, l.Name))
		}
	}
	return out
}

// MapTargetGroup returns a request for the LoadBalancer that a TargetGroup was generated for, based
// on the group's label or, failing that, its name.
func MapTargetGroup(_ context.Context, o client.Object) []reconcile.Request {
	if name := o.GetLabels()[v1alpha1.LabelLoadBalancerName]; name != "" {
		return []reconcile.Request{request(o.GetNamespace(), name)}
	}
	if name, _, ok := machines.ParseGroupName(o.GetName()); ok {
		return []reconcile.Request{request(o.GetNamespace(), name)}
	}
	return nil
}

func request(namespace, name string) reconcile.Request {
	return reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
}

// EnqueueAll enqueues every LoadBalancer that this controller manages.
func (r *Reconciler) EnqueueAll(ctx context.Context) error {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing LoadBalancers: %w", err)
	}
	for i := range list.Items {
		if Manages(&list.Items[i]) {
			r.Queue.Add(list.Items[i].Namespace, list.Items[i].Name)
		}
	}
	return nil
}
