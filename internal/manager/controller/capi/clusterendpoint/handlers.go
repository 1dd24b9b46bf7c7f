package clusterendpoint

import (
	"context"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/event"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// indexLoadBalancer records which LoadBalancer a Cluster refers to, so that a change to that
// LoadBalancer enqueues the Cluster. An empty name removes the entry.
func (r *Reconciler) indexLoadBalancer(cluster types.NamespacedName, named string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before := r.lbByCluster[cluster]; before != "" && before != named {
		lbKey := types.NamespacedName{Namespace: cluster.Namespace, Name: before}
		delete(r.clustersByLB[lbKey], cluster.Name)
		if len(r.clustersByLB[lbKey]) == 0 {
			delete(r.clustersByLB, lbKey)
		}
	}
	if named == "" {
		delete(r.lbByCluster, cluster)
		return
	}
	r.lbByCluster[cluster] = named
	lbKey := types.NamespacedName{Namespace: cluster.Namespace, Name: named}
	if r.clustersByLB[lbKey] == nil {
		r.clustersByLB[lbKey] = map[string]bool{}
	}
	r.clustersByLB[lbKey][cluster.Name] = true
}

// isNamedByEarlierCluster reports whether a Cluster whose name sorts before that of cluster refers to the
// same LoadBalancer. Only the first such Cluster writes the LoadBalancer's EndpointPublished condition,
// because the Clusters' reconciles would otherwise keep reverting each other's writes.
func (r *Reconciler) isNamedByEarlierCluster(cluster types.NamespacedName, named string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other := range r.clustersByLB[types.NamespacedName{Namespace: cluster.Namespace, Name: named}] {
		if other < cluster.Name {
			return true
		}
	}
	return false
}

// MapLoadBalancer returns requests for the Cluster API Clusters whose control plane endpoint may depend on a
// changed LoadBalancer: the Cluster that it belongs to, and those that name it in an annotation.
func (r *Reconciler) MapLoadBalancer(_ context.Context, o client.Object) []reconcile.Request {
	l, ok := o.(*clusterv1.LoadBalancer)
	if !ok {
		return nil
	}
	var out []reconcile.Request
	add := func(cluster string) {
		out = append(out, reconcile.Request{NamespacedName: types.NamespacedName{Namespace: l.Namespace, Name: cluster}})
	}
	hasCondition := meta.FindStatusCondition(l.Status.Conditions, clusterv1.ConditionEndpointPublished) != nil
	if name := targetstate.ClusterName(l); name != "" && (l.Spec.Role != clusterv1.RoleWorkload || hasCondition) {
		add(name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for cluster := range r.clustersByLB[client.ObjectKeyFromObject(l)] {
		add(cluster)
	}
	return out
}

// MapService returns requests for the Clusters whose ClusterEndpoints refer to a Service.
func (r *Reconciler) MapService(ctx context.Context, s client.Object) []reconcile.Request {
	list := &clusterv1.ClusterEndpointList{}
	if err := r.Client.List(ctx, list, client.InNamespace(s.GetNamespace()), client.UnsafeDisableDeepCopy); err != nil {
		r.Logger.Warn("failed to list the ClusterEndpoints that refer to a Service", "service", client.ObjectKeyFromObject(s).String(), "err", err)
		return nil
	}
	var out []reconcile.Request
	for i := range list.Items {
		if e := &list.Items[i]; e.Spec.ServiceRef != nil && e.Spec.ServiceRef.Name == s.GetName() {
			out = append(out, reconcile.Request{NamespacedName: types.NamespacedName{Namespace: e.Namespace, Name: e.Spec.Cluster}})
		}
	}
	return out
}

// ServiceChanged accepts updates that can change a Service's address or port.
var ServiceChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*corev1.Service)
	after, ok2 := e.ObjectNew.(*corev1.Service)
	return !ok || !ok2 || before.UID != after.UID || (before.DeletionTimestamp == nil) != (after.DeletionTimestamp == nil) ||
		!equality.Semantic.DeepEqual(before.Spec, after.Spec) || !equality.Semantic.DeepEqual(before.Status.LoadBalancer, after.Status.LoadBalancer)
}}

// forgetCluster drops the in-memory state of a deleted Cluster.
func (r *Reconciler) forgetCluster(cluster types.NamespacedName) {
	r.indexLoadBalancer(cluster, "")
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lastEvent, cluster)
	delete(r.lastResolved, cluster)
}

// LoadBalancerChanged accepts updates that can affect the endpoint that a LoadBalancer publishes.
var LoadBalancerChanged = predicate.Funcs{UpdateFunc: func(e event.UpdateEvent) bool {
	before, ok := e.ObjectOld.(*clusterv1.LoadBalancer)
	after, ok2 := e.ObjectNew.(*clusterv1.LoadBalancer)
	if !ok || !ok2 {
		return true
	}
	cond := func(l *clusterv1.LoadBalancer, kind string) metav1.Condition {
		c := meta.FindStatusCondition(l.Status.Conditions, kind)
		if c == nil {
			return metav1.Condition{}
		}
		return metav1.Condition{Status: c.Status, Reason: c.Reason, Message: c.Message, ObservedGeneration: c.ObservedGeneration}
	}
	if before.UID != after.UID || before.Generation != after.Generation || (before.DeletionTimestamp == nil) != (after.DeletionTimestamp == nil) {
		return true
	}
	for _, kind := range []string{
		clusterv1.ConditionAccepted, clusterv1.ConditionAddressAllocated, clusterv1.ConditionProgrammed,
		clusterv1.ConditionEndpointPublished, clusterv1.ConditionMirrored, clusterv1.ConditionDNSResolvable, clusterv1.ConditionDegraded,
	} {
		if cond(before, kind) != cond(after, kind) {
			return true
		}
	}
	return !equality.Semantic.DeepEqual(before.Status.Addresses, after.Status.Addresses)
}}
