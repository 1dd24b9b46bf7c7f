package targetsync

import (
	"context"
	"fmt"
	"reflect"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	rules "fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/translate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// onProxyChange enqueues LoadBalancers whose targets have new reports, that are waiting for a
// proxy, or whose set of live proxies has changed.
func (r *Reconciler) fleetChanged(c proxytracker.Change) {
	for g := range c.TargetGroups {
		if name, _, ok := machines.GroupOf(g.Name); ok {
			r.Queue.AddAfter(g.Namespace, name, Pause)
		}
	}
	for pool := range c.Pools {
		lives := alive(r.Fleet.Pool(pool))
		r.mu.Lock()
		others := r.pools[pool] != lives
		r.pools[pool] = lives
		for of, k := range r.known {
			if k.pool == pool && (k.waits || others) {
				r.Queue.AddAfter(of.Namespace, of.Name, Pause)
			}
		}
		r.mu.Unlock()
	}
}

// proxyFingerprint encodes the names and liveness of proxies for change detection.
func alive(proxies []*ack.Proxy) string {
	var out strings.Builder
	for _, p := range proxies {
		fmt.Fprintf(&out, "%s %t %t %t %t\n", p.Name, p.Live, p.Out, p.Reported, p.Frozen())
	}
	return out.String()
}

// Manages reports whether a LoadBalancer targets Machines or Nodes, or still has this controller's
// finalizer.
func Concerns(l *clusterv1.LoadBalancer) bool {
	return translate.KindOf(l) != "" || controllerutil.ContainsFinalizer(l, clusterv1.MembersFinalizer)
}

// MapMachine returns requests for the LoadBalancers that may select a Machine and for those in its
// annotations, even if they no longer exist.
func (r *Reconciler) OfMachine(ctx context.Context, o client.Object) []reconcile.Request {
	return append(r.inCluster(ctx, o.GetNamespace(), o.GetLabels()[rules.ClusterNameLabel]), named(rules.Machines, o)...)
}

// MapNode returns requests for the LoadBalancers that select a Node or appear in its annotations.
func (r *Reconciler) OfNode(ctx context.Context, o client.Object) []reconcile.Request {
	return append(r.those(ctx, "", func(l *clusterv1.LoadBalancer) bool {
		if translate.KindOf(l) != rules.Nodes {
			return false
		}
		s, err := rules.Nodes.Selector(l)
		return err == nil && s.Matches(labels.Set(o.GetLabels()))
	}), named(rules.Nodes, o)...)
}

// annotationRequests returns requests for the LoadBalancers in an object's annotations.
func named(kind rules.Kind, o client.Object) []reconcile.Request {
	var out []reconcile.Request
	for _, key := range kind.Named(o.GetAnnotations()) {
		if namespace, name, ok := kind.Names(key, o.GetNamespace()); ok {
			out = append(out, request(namespace, name))
		}
	}
	return out
}

// NodeChanged filters out Node updates that cannot affect targets, such as heartbeats.
var OfInterest = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*corev1.Node)
	after, ok2 := e.ObjectNew.(*corev1.Node)
	return !ok || !ok2 || !reflect.DeepEqual(machines.ReadNode(before), machines.ReadNode(after))
}}

// MapCluster returns requests for the LoadBalancers that may select a Cluster's Machines.
func (r *Reconciler) OfCluster(ctx context.Context, o client.Object) []reconcile.Request {
	return r.inCluster(ctx, o.GetNamespace(), o.GetName())
}

func (r *Reconciler) inCluster(ctx context.Context, namespace, cluster string) []reconcile.Request {
	return r.those(ctx, namespace, func(l *clusterv1.LoadBalancer) bool {
		name := rules.ClusterName(l)
		return (translate.OfMachines(l) || translate.UnknownKind(l) != "") && (name == "" || name == cluster)
	})
}

// matchingRequests returns requests for the matching LoadBalancers. An empty namespace means all
// namespaces.
func (r *Reconciler) those(ctx context.Context, namespace string, match func(*clusterv1.LoadBalancer) bool) []reconcile.Request {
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

// MapTargetGroup returns a request for the LoadBalancer that a TargetGroup's label or name refers
// to.
func OfGroup(_ context.Context, o client.Object) []reconcile.Request {
	if name := o.GetLabels()[v1alpha1.LabelFor]; name != "" {
		return []reconcile.Request{request(o.GetNamespace(), name)}
	}
	if name, _, ok := machines.GroupOf(o.GetName()); ok {
		return []reconcile.Request{request(o.GetNamespace(), name)}
	}
	return nil
}

func request(namespace, name string) reconcile.Request {
	return reconcile.Request{NamespacedName: types.NamespacedName{Namespace: namespace, Name: name}}
}

// EnqueueAll enqueues every LoadBalancer that this controller manages.
func (r *Reconciler) All(ctx context.Context) error {
	list := &clusterv1.LoadBalancerList{}
	if err := r.Client.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
		return fmt.Errorf("listing LoadBalancers: %w", err)
	}
	for i := range list.Items {
		if Concerns(&list.Items[i]) {
			r.Queue.Add(list.Items[i].Namespace, list.Items[i].Name)
		}
	}
	return nil
}
