package proxyfencing

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/proxystate"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// FencedBy identifies this controller in spec.fenced.by when it marks a Proxy as out of service.
const FencedBy = "fairlead-manager"

// fencedForNode replaces FencedBy if the host was a Node. Only these fences are lifted automatically.
const fencedForNode = FencedBy + "/node"

// machineKinds returns the supported versions of the Machine kind. Cluster API may be installed
// after the manager starts, and the RESTMapper discovers such a new kind only if the lookup names a
// version.
func machineKinds() []schema.GroupVersionKind {
	group := schema.GroupVersion{Group: "cluster.x-k8s.io"}
	var out []schema.GroupVersionKind
	for _, group.Version = range []string{"v1beta2", "v1beta1"} {
		out = append(out, group.WithKind("Machine"))
	}
	return out
}

// pollInterval is how often the Machine of an unreachable proxy is checked.
const pollInterval = time.Minute

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache, and Reader from the API server.
	Client     client.Client
	Reader     client.Reader
	RESTMapper meta.RESTMapper
	Tracker    *proxytracker.Tracker
	// PoolsServedBy returns the names of the AddressPools that have an allocated address that the
	// proxies in proxyPool serve.
	PoolsServedBy func(proxyPool string) []string
	Events        kube.Recorder[*v1alpha1.Proxy]
}

// Reconciler marks Proxies as out of service when the Machine that they ran on has been deleted.
type Reconciler struct {
	Options
	Queue *kube.Queue
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{Options: o, Queue: &kube.Queue{}}
	o.Tracker.Subscribe(func(c proxytracker.Change) {
		for pool := range c.Pools {
			for _, p := range r.Tracker.Pool(pool) {
				lost := !p.Live && !p.OutOfService
				if p.HasHostObject && (lost || hasReturned(p)) {
					r.Queue.Add("", p.Name)
				}
			}
		}
	})
	return r
}

// Reconcile marks an unreachable Proxy as out of service (spec.fenced) if its Machine or Node was
// deleted. Drains and address releases then no longer wait for that proxy.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	p := &v1alpha1.Proxy{}
	if err := r.Client.Get(ctx, req.NamespacedName, p); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	if p.Spec.Fenced != nil && p.Spec.Fenced.By == fencedForNode {
		return r.liftFence(ctx, p)
	}

	node := p.Annotations[v1alpha1.AnnotationNode]
	if p.Spec.MachineRef == nil && node == "" || r.Tracker.LastSeen(p.Name).IsZero() || !mayFence(p.Name, r.Tracker.Pool(p.Spec.Pool)) {
		return reconcile.Result{}, nil // The tracker enqueues the Proxy again when the state of its pool changes.
	}
	requeue := reconcile.Result{RequeueAfter: pollInterval}
	if restoring, err := r.isRestoring(ctx, p.Spec.Pool); err != nil || restoring {
		return requeue, err
	}
	host, gone, err := r.isHostDeleted(ctx, p.Spec.MachineRef, node)
	if err != nil || !gone {
		return requeue, err
	}
	reason := fmt.Sprintf("The proxy is unreachable and its %s no longer exists.", host)
	fence := v1alpha1.Fence{By: FencedBy, Reason: reason}
	if p.Spec.MachineRef == nil {
		fence.By = fencedForNode
	}
	wrote, err := kube.Fence(ctx, r.Client, p, fence)
	if err != nil || !wrote {
		return reconcile.Result{}, err
	}
	r.Logger.Warn("marked an unreachable Proxy as out of service (spec.fenced) because its host no longer exists", "proxy", p.Name, "host", host)
	if r.Events != nil {
		r.Events.Event(p, "Warning", kube.EventFenced, reason)
	}
	return reconcile.Result{}, nil
}

// hasReturned reports whether a proxy that is out of service runs and follows the hub again.
func hasReturned(p *proxystate.Proxy) bool {
	return p.OutOfService && p.Live && p.Renewed && p.Reported && p.HubChanged == ""
}

// liftFence removes the fence that this controller set when a proxy's Node was deleted. It waits until a Node
// with that name exists again, and the proxy is running and has confirmed the fence.
func (r *Reconciler) liftFence(ctx context.Context, p *v1alpha1.Proxy) (reconcile.Result, error) {
	returned := func(v *proxystate.Proxy) bool { return v.Name == p.Name && hasReturned(v) }
	// A proxy may serve reallocated addresses until it has seen the fence. It then withdraws its acknowledgements.
	confirmed := len(p.Status.AppliedResourceVersions) == 0
	if !confirmed || !slices.ContainsFunc(r.Tracker.Pool(p.Spec.Pool), returned) {
		return reconcile.Result{}, nil
	}

	host, gone, err := r.isHostDeleted(ctx, nil, p.Name)
	if err != nil {
		return reconcile.Result{}, err
	}
	if gone {
		return reconcile.Result{RequeueAfter: pollInterval}, nil
	}

	patch := client.MergeFromWithOptions(p.DeepCopy(), client.MergeFromWithOptimisticLock{})
	p.Spec.Fenced = nil
	if err := r.Client.Patch(ctx, p, patch, client.FieldOwner(kube.FieldManager)); err != nil {
		return reconcile.Result{}, fmt.Errorf("returning proxy %s to service: %w", p.Name, err)
	}
	r.Logger.Info("removed spec.fenced from a Proxy because its host exists again", "proxy", p.Name, "host", host)
	if r.Events != nil {
		r.Events.Event(p, corev1.EventTypeNormal, "Unfenced", fmt.Sprintf("The proxy is running and its %s exists again.", host))
	}
	return reconcile.Result{}, nil
}

// mayFence reports whether the named proxy may be marked as out of service: it must be unreachable
// while the rest of its pool works normally. If the other proxies have problems too, the hub may
// have been restored from a backup, and a missing Machine object would not prove that the proxy's
// host is gone.
func mayFence(name string, pool []*proxystate.Proxy) bool {
	unreachable, hasHealthyPeer := false, false
	for _, v := range pool {
		switch {
		case v.OutOfService:
		case v.Frozen() || v.Live && !v.Renewed:
			return false
		case v.Name == name:
			unreachable = !v.Live
		case v.Live && v.Reported && v.HubChanged == "":
			hasHealthyPeer = true
		}
	}
	return unreachable && hasHealthyPeer
}

// isRestoring reports whether the hub is still being restored from a backup, in which case a
// missing Machine may yet reappear. It checks spec.restoring on the AddressPools that proxyPool
// serves. If no LoadBalancerClass refers to proxyPool, those AddressPools cannot be determined, so
// it checks all of them.
func (r *Reconciler) isRestoring(ctx context.Context, proxyPool string) (bool, error) {
	pools, classes := &v1alpha1.AddressPoolList{}, &v1alpha1.LoadBalancerClassList{}
	if err := r.Client.List(ctx, pools, client.UnsafeDisableDeepCopy); err != nil {
		return false, fmt.Errorf("listing address pools: %w", err)
	}
	if err := r.Client.List(ctx, classes, client.UnsafeDisableDeepCopy); err != nil {
		return false, fmt.Errorf("listing classes: %w", err)
	}
	known, serves := false, map[string]bool{}
	for _, pool := range r.PoolsServedBy(proxyPool) {
		serves[pool] = true
	}
	for i := range classes.Items {
		if s := &classes.Items[i].Spec; s.Proxy != nil && s.Proxy.Pool == proxyPool {
			known = true
			for _, pool := range s.AddressPools {
				serves[pool] = true
			}
		}
	}
	return slices.ContainsFunc(pools.Items, func(p v1alpha1.AddressPool) bool { return p.Spec.Restoring && (!known || serves[p.Name]) }), nil
}

// isHostDeleted describes a proxy's Machine, or else its Node, and reports whether that is gone.
func (r *Reconciler) isHostDeleted(ctx context.Context, machine *v1alpha1.MachineReference, node string) (host string, gone bool, err error) {
	if machine != nil {
		key := types.NamespacedName{Namespace: machine.Namespace, Name: machine.Name}
		gone, err = r.isMachineDeleted(ctx, key)
		return "Machine " + key.String(), gone, err
	}
	err = r.Reader.Get(ctx, types.NamespacedName{Name: node}, &corev1.Node{})
	return "Node " + node, apierrors.IsNotFound(err), client.IgnoreNotFound(err)
}

// isMachineDeleted reports whether the API server confirms that a Machine does not exist. It
// returns false if Machines cannot be listed.
func (r *Reconciler) isMachineDeleted(ctx context.Context, machine types.NamespacedName) (bool, error) {
	served, err := r.servedMachineKind()
	if err != nil || served.Empty() {
		return false, err
	}
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(served)
	one := &metav1.PartialObjectMetadata{}
	one.SetGroupVersionKind(served)
	if err := r.Reader.Get(ctx, machine, one); client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("reading Machine %s: %w", machine, err)
	} else if err == nil {
		return false, nil
	}
	// Get also returns NotFound if the CRD was removed. A successful List rules that out.
	if err := r.Reader.List(ctx, list, client.InNamespace(machine.Namespace), client.Limit(1)); err != nil {
		return false, fmt.Errorf("listing Machines of namespace %s: %w", machine.Namespace, err)
	}
	return true, nil
}

// servedMachineKind returns the version of the Machine kind that the hub serves, or the zero value
// if there is none.
func (r *Reconciler) servedMachineKind() (schema.GroupVersionKind, error) {
	for _, k := range machineKinds() {
		switch _, err := r.RESTMapper.RESTMapping(k.GroupKind(), k.Version); {
		case err == nil:
			return k, nil
		case !meta.IsNoMatchError(err):
			return schema.GroupVersionKind{}, fmt.Errorf("discovering the Machine API: %w", err)
		}
	}
	return schema.GroupVersionKind{}, nil
}
