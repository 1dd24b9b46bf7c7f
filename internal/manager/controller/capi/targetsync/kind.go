package targetsync

import (
	"context"
	"fmt"
	"maps"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/util/wake"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// NodeKind is the GroupVersionKind of Nodes.
var NodeKind = corev1.SchemeGroupVersion.WithKind("Node")

// watchState records whether the controller watches one kind of target: Machines or Nodes.
type watchState struct {
	// gvk is the watched version. It is empty if the kind is not watched.
	gvk schema.GroupVersionKind
	// discovered is true after the first attempt to watch the kind. Until then, LoadBalancers that
	// target the kind are not reconciled.
	discovered bool
}

// SetWatched records that the given kind, Machines or Nodes, is watched with API version gvk. It
// reports whether the recorded state changed.
func (r *Reconciler) SetWatched(kind targetstate.Kind, gvk schema.GroupVersionKind) bool {
	return r.setWatchState(kind, gvk)
}

// SetUnwatched records that the given kind, Machines or Nodes, cannot be watched. It reports
// whether the recorded state changed.
func (r *Reconciler) SetUnwatched(kind targetstate.Kind) bool {
	return r.setWatchState(kind, schema.GroupVersionKind{})
}

// SetDiscoveryFailed records a failure to check the CRD and RBAC permissions for Machines or Nodes.
// If this was the first check, it marks the kind as not watched and returns true. Otherwise it
// keeps the previous result and returns false.
func (r *Reconciler) SetDiscoveryFailed(kind targetstate.Kind) bool {
	return r.awaitsDiscovery(kind) && r.SetUnwatched(kind)
}

func (r *Reconciler) setWatchState(kind targetstate.Kind, gvk schema.GroupVersionKind) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.watches[kind]
	r.watches[kind] = watchState{gvk: gvk, discovered: true}
	return !was.discovered || was.gvk != gvk
}

// awaitsDiscovery returns true if nothing has checked yet whether the given kind, Machines or
// Nodes, can be watched. In that case it requests the check through DiscoveryRequests.
func (r *Reconciler) awaitsDiscovery(kind targetstate.Kind) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.watches[kind].discovered {
		return false
	}
	wake.Signal(r.discoveryRequests)
	return true
}

// DiscoveryRequests returns a channel that is signaled when a reconcile needs to know whether
// Machines or Nodes can be watched.
func (r *Reconciler) DiscoveryRequests() <-chan struct{} { return r.discoveryRequests }

func (r *Reconciler) watched(kind targetstate.Kind) schema.GroupVersionKind {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.watches[kind].gvk
}

func (r *Reconciler) unwatchedProblem(kind targetstate.Kind) *diagnostic.Problem {
	if kind == targetstate.Nodes {
		return diagnostic.Problemf(clusterv1.ReasonForbidden, "%s lacks permission to read Nodes: %s", r.component().Name, r.rbacFix(kind))
	}
	return diagnostic.Problemf(clusterv1.ReasonNotInstalled, "the Machine CRD is not installed, or %s lacks permission to read Machines: install Cluster API, then %s", r.component().Name, r.rbacFix(kind))
}

// rbacFix returns a clause that says how to grant access to a kind.
func (r *Reconciler) rbacFix(kind targetstate.Kind) string {
	if kind == targetstate.Nodes {
		return diagnostic.GrantPermissions("nodes")
	}
	return r.component().RBACFix
}

// object pairs a Machine or Node with its parsed fields.
type object struct {
	machines.Machine
	// Object may be shared with the cache and must not be modified.
	client.Object
}

// list returns the objects that LoadBalancers can select as targets: all Nodes of the hub, or the Cluster API
// Machines in a namespace. An empty namespace means all namespaces. The caller must not modify the objects.
func (r *Reconciler) list(ctx context.Context, from client.Reader, kind targetstate.Kind, namespace string) ([]object, error) {
	var out []object
	if kind == targetstate.Nodes {
		list := &corev1.NodeList{}
		if err := from.List(ctx, list, client.UnsafeDisableDeepCopy); err != nil {
			return nil, fmt.Errorf("listing Nodes: %w", err)
		}
		for i := range list.Items {
			out = append(out, object{machines.ReadNode(&list.Items[i]), &list.Items[i]})
		}
		return out, nil
	}
	gvk := r.watched(kind)
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(gvk.GroupVersion().WithKind(gvk.Kind + "List"))
	if err := from.List(ctx, list, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, fmt.Errorf("listing the Machines of namespace %s: %w", namespace, err)
	}
	for i := range list.Items {
		out = append(out, object{machines.Read(&list.Items[i]), &list.Items[i]})
	}
	return out, nil
}

// reannotate changes the annotations of o from read, their earlier value, to want. Annotations that
// are in neither map are kept.
func reannotate(o client.Object, read, want map[string]string) {
	out := maps.Clone(o.GetAnnotations())
	if out == nil {
		out = map[string]string{}
	}
	for key := range read {
		if _, stays := want[key]; !stays {
			delete(out, key)
		}
	}
	maps.Copy(out, want)
	o.SetAnnotations(out)
}
