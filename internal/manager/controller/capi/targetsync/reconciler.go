package targetsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/controller/capi/clusterendpoint"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"fairlead.dev/fairlead/internal/model/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// ReportDelay is how long to wait before reconciling after a proxy reports target status, so that
	// one reconcile handles several reports.
	ReportDelay = 500 * time.Millisecond
	// pollInterval is the requeue delay after the API server rejects a write, or while the controller
	// waits for a change to an object that it does not watch.
	pollInterval = 15 * time.Second
)

// ClusterReader reads Clusters directly from the API server.
type ClusterReader interface {
	// ServedKind returns the GroupVersionKind under which the API server serves a Cluster API kind,
	// or the zero value if the CRD is not installed.
	ServedKind(kind string) (schema.GroupVersionKind, error)
	GetClusterInfo(ctx context.Context, key types.NamespacedName) (clusterendpoint.ClusterInfo, error)
}

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client and Cache both read from informer caches: Client for Fairlead's kinds, and Cache for
	// Machines and Nodes. Reader reads directly from the API server.
	Client        client.Client
	Cache, Reader client.Reader
	Clusters      ClusterReader
	// RemoteHub reports target status if the hub is another cluster. Otherwise ProxyTracker and
	// Backends do.
	RemoteHub    RemoteHub
	ProxyTracker *proxytracker.Tracker
	Backends     backend.Registry
	// Versions tracks the resource versions of TargetGroups.
	Versions *kube.Versions
	Events   kube.Recorder[*clusterv1.LoadBalancer]
	Now      func() time.Time
	// TargetEvents records events on Machines and Nodes. It can be nil.
	TargetEvents kube.Recorder[client.Object]
}

// Reconciler syncs the Machine or Node targets of LoadBalancers.
type Reconciler struct {
	Options
	Queue *kube.Queue

	mu      sync.Mutex
	watches map[targetstate.Kind]watchState
	// tracked holds the LoadBalancers whose targets are being synced.
	tracked map[types.NamespacedName]trackedLoadBalancer
	// removingSince records when the controller started to wait for each target to be removed.
	removingSince map[removalKey]time.Time
	targets       map[targetKey]*targetRecord
	// missingSince records when the controller first noticed that a LoadBalancer is gone although its
	// Machine deletion hooks or TargetGroups remain.
	missingSince map[types.NamespacedName]time.Time
	// infraReads holds the InfraMachines that each LoadBalancer last needed, by Machine UID. The inner
	// maps are replaced, never modified.
	infraReads map[types.NamespacedName]map[string]infraRead
	// pools holds the last seen names and liveness of the proxies in each pool, to detect changes.
	pools             map[string]string
	discoveryRequests chan struct{}
}

// trackedLoadBalancer holds what is needed to decide whether to reconcile a LoadBalancer when a
// proxy changes.
type trackedLoadBalancer struct {
	// pool is the proxy pool that serves the LoadBalancer.
	pool string
	// waiting is true if the proxies have yet to confirm that a target was added or removed.
	waiting bool
}

type removalKey struct {
	lb  types.NamespacedName
	uid string
}

// New returns a Reconciler and subscribes it to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{
		Options: o, Queue: &kube.Queue{}, tracked: map[types.NamespacedName]trackedLoadBalancer{}, removingSince: map[removalKey]time.Time{}, targets: map[targetKey]*targetRecord{}, pools: map[string]string{}, missingSince: map[types.NamespacedName]time.Time{},
		watches: map[targetstate.Kind]watchState{}, discoveryRequests: make(chan struct{}, 1),
		infraReads: map[types.NamespacedName]map[string]infraRead{},
	}
	if o.ProxyTracker != nil {
		o.ProxyTracker.Subscribe(r.onProxyChange)
	}
	return r
}

// Reconcile makes the TargetGroups of one LoadBalancer match the Machines or Nodes that it selects, and writes
// the targets' states to its status. If the LoadBalancer is gone, is being deleted, or no longer targets
// Machines or Nodes, Reconcile removes its hooks, annotations and TargetGroups instead.
//
// It plans up to twice. The first plan uses the cache, and shows whether there is anything to write. If so, a
// second plan uses data from the API server, because a stale cache could show a serving Machine as drained and
// allow its deletion. Only the second plan is applied.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	if r.awaitsDiscovery(targetstate.Machines) {
		return reconcile.Result{}, nil // All LoadBalancers are enqueued again when discovery of the Machine API finishes.
	}
	l := &clusterv1.LoadBalancer{}
	switch err := r.Client.Get(ctx, req.NamespacedName, l); {
	case apierrors.IsNotFound(err):
		return reconcile.Result{}, r.cleanupMissing(ctx, req.NamespacedName)
	case err != nil:
		return reconcile.Result{}, fmt.Errorf("reading LoadBalancer %s: %w", req, err)
	}
	class, kind, err := r.kindOf(ctx, l)
	if err != nil {
		return reconcile.Result{}, err
	}
	if translate.KindOf(l) == targetstate.Nodes && r.RemoteHub == nil && r.awaitsDiscovery(targetstate.Nodes) {
		return reconcile.Result{}, nil
	}
	if l.DeletionTimestamp != nil || kind == "" {
		if !controllerutil.ContainsFinalizer(l, clusterv1.TargetCleanupFinalizer) {
			r.forget(req.NamespacedName)
			return reconcile.Result{}, nil
		}
		return r.finalize(ctx, l, class)
	}
	if (translate.BackendOf(l, class).Type != translate.BackendUnknown || r.RemoteHub != nil) && !r.watched(kind).Empty() { // The finalizer is only needed if targets can be synced.
		if err := kube.AddFinalizer(ctx, r.Client, l, clusterv1.TargetCleanupFinalizer); err != nil {
			return reconcile.Result{}, err
		}
	}
	v, err := r.readSnapshot(ctx, l, class, kind, readers{r.Cache, r.Client})
	if err != nil {
		return reconcile.Result{}, err
	}
	plan := machines.NewPlan(v.Input)
	// After a change of spec.targetKind, objects of the previous kind may still have annotations to remove.
	others, err := r.annotatedKinds(ctx, req.NamespacedName, kind)
	if err != nil {
		return reconcile.Result{}, err
	}
	var failed error
	if plan.HasChanges(v.Input) || v.hasUnlabeledMachines() || len(others) > 0 {
		if v, err = r.readSnapshot(ctx, l, class, kind, readers{r.Reader, r.Reader}); err != nil {
			return reconcile.Result{}, err
		}
		plan = machines.NewPlan(v.Input)
		var p *diagnostic.Problem
		p, failed = r.classifyWriteError(kind, errors.Join(r.applyPlan(ctx, v, &plan), r.cleanupPreviousKinds(ctx, v, others)))
		if p != nil {
			v.problem = p
		}
	}
	v.problem = cmp.Or(v.problem, plan.AddressProblem)
	requeue := r.track(req.NamespacedName, v, &plan)
	if len(others) > 0 && (requeue == 0 || requeue > pollInterval) {
		requeue = pollInterval
	}
	return reconcile.Result{RequeueAfter: requeue}, errors.Join(failed, r.updateStatus(ctx, v, &plan))
}

// classifyWriteError splits joined write errors into a problem to report in the status and
// transient errors, such as conflicts, that only need a retry.
func (r *Reconciler) classifyWriteError(kind targetstate.Kind, err error) (*diagnostic.Problem, error) {
	if err == nil {
		return nil, nil
	}
	var out *diagnostic.Problem
	var transient []error
	for all := []error{err}; len(all) > 0; all = all[1:] {
		e := all[0]
		joined, several := e.(interface{ Unwrap() []error })
		switch {
		case several:
			all = append(all, joined.Unwrap()...)
		case apierrors.IsConflict(e), errors.Is(e, context.Canceled):
			transient = append(transient, e)
		case apierrors.IsForbidden(e) && (out == nil || out.Reason != clusterv1.ReasonForbidden):
			out = diagnostic.Problemf(clusterv1.ReasonForbidden, "%s cannot sync %s targets because the API server denied a write: %s, and check quotas and admission policies (%v)", r.component().Name, kind, r.rbacFix(kind), e)
		case out == nil:
			out = diagnostic.Problemf(clusterv1.ReasonWriteFailed, "failed to update some targets, will retry: %v", e)
		}
	}
	return out, errors.Join(transient...)
}

func (r *Reconciler) component() contract.Component {
	if r.RemoteHub != nil {
		return contract.Agent()
	}
	return contract.Manager()
}

// kindOf returns a LoadBalancer's class and the kind of its targets. The class may be nil. The kind
// is empty if this controller does not manage the targets.
func (r *Reconciler) kindOf(ctx context.Context, l *clusterv1.LoadBalancer) (class *v1alpha1.LoadBalancerClass, kind targetstate.Kind, err error) {
	if r.RemoteHub != nil { // Classes, Tenants and Node targets only exist in the hub.
		if translate.TargetsMachines(l) {
			kind = targetstate.Machines
		}
		return nil, kind, nil
	}
	tenant, err := kube.TenantOf(ctx, r.Client, l.Namespace)
	if err != nil {
		return nil, "", err
	}
	if l.Spec.ClassName != "" {
		c := &v1alpha1.LoadBalancerClass{}
		switch err := r.Client.Get(ctx, types.NamespacedName{Name: l.Spec.ClassName}, c); {
		case err == nil:
			class = c
		case client.IgnoreNotFound(err) != nil:
			return nil, "", fmt.Errorf("reading class %s: %w", l.Spec.ClassName, err)
		}
	}
	kind, _ = translate.ResolvedKind(l, class, tenant)
	if tenant == nil && validateTargetKind(l) != nil && controllerutil.ContainsFinalizer(l, clusterv1.TargetCleanupFinalizer) {
		kind, err = r.previousKind(ctx, l)
	}
	return class, kind, err
}

// previousKind returns the kind of object, Machine or Node, from which l's existing TargetGroups
// were generated. The controller uses it to keep the targets while spec.targetKind is invalid.
func (r *Reconciler) previousKind(ctx context.Context, l *clusterv1.LoadBalancer) (kind targetstate.Kind, err error) {
	groups, _, err := r.listGenerated(ctx, r.Client, client.ObjectKeyFromObject(l))
	for _, g := range groups {
		kind = targetstate.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom])
	}
	return kind, err
}

// validateTargetKind returns an error if spec.targetKind is not a known kind.
func validateTargetKind(l *clusterv1.LoadBalancer) error {
	if kind := translate.UnknownKind(l); kind != "" {
		return fmt.Errorf("spec.targetKind: kind %q is unknown: use TargetGroup, Machine or Node", kind)
	}
	return nil
}

// track records whether the LoadBalancer is waiting for proxies and returns its requeue delay, or 0 for none.
// onProxyChange reconciles a waiting LoadBalancer whenever a proxy of its pool changes. The delay covers what
// no watch reports, such as the end of MaxWait, the limit on blocking a Machine's deletion.
func (r *Reconciler) track(lbKey types.NamespacedName, v *snapshot, plan *machines.Plan) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := trackedLoadBalancer{pool: v.observer.State().ProxyPool}
	requeue := time.Duration(0)
	within := func(d time.Duration) {
		if d > 0 && (requeue == 0 || d < requeue) {
			requeue = d
		}
	}
	within(v.observer.State().RequeueAfter)
	within(v.infraRequeue)
	if v.problem != nil {
		within(pollInterval)
	}
	if plan.HasOrphans {
		k.waiting = true
		within(pollInterval)
	}
	for i := range plan.Targets {
		m := &plan.Targets[i]
		k.waiting = k.waiting || m.InTransition()
		if m.Observed.Deleting || !m.Observed.Selected {
			within(v.Shared.MaxWait/2 - m.Observed.Waited)
			within(v.Shared.MaxWait - m.Observed.Waited)
			if v.Kind == targetstate.Machines {
				within(pollInterval) // Poll to notice if the control plane object is deleted; it is not watched.
			}
		}
	}
	r.tracked[lbKey] = k
	return requeue
}

// forget drops the in-memory state of a LoadBalancer whose targets are no longer synced, including the time
// that each target has waited for its removal.
func (r *Reconciler) forget(lbKey types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.tracked, lbKey)
	delete(r.infraReads, lbKey)
	for k := range r.removingSince {
		if k.lb == lbKey {
			delete(r.removingSince, k)
		}
	}
	for k := range r.targets {
		if k.lb == lbKey {
			delete(r.targets, k)
		}
	}
}
