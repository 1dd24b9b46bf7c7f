package targetsync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/backend"
	"fairlead.dev/fairlead/internal/capi/contract"
	"fairlead.dev/fairlead/internal/capi/controller/clusterendpoint"
	rules "fairlead.dev/fairlead/internal/capi/lifecycle"
	"fairlead.dev/fairlead/internal/capi/machines"
	"fairlead.dev/fairlead/internal/diag"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/translate"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// ReportDelay batches proxy reports by delaying the reconcile that they trigger.
	Pause = 500 * time.Millisecond
	// pollInterval is the requeue delay after a rejected write or while waiting for an unwatched
	// object.
	lookAgain = 15 * time.Second
)

// ClusterReader reads Clusters directly from the API server.
type Clusters interface {
	// ServedKind returns the served version of a Cluster API kind. It is empty if the CRD is not
	// installed.
	Served(kind string) (schema.GroupVersionKind, error)
	Look(ctx context.Context, key types.NamespacedName) (clusterendpoint.Cluster, error)
}

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads Fairlead's kinds from the cache, and Cache reads Machines and Nodes from it.
	// Reader reads directly from the API server.
	Client        client.Client
	Cache, Reader client.Reader
	Clusters      Clusters
	// RemoteHub replaces the proxy tracker and Backends if the hub is another cluster.
	Elsewhere Elsewhere
	Fleet     *proxytracker.Fleet
	Backends  backend.Registry
	// Versions tracks the resource versions of TargetGroups.
	Versions *kube.Versions
	Events   kube.Recorder[*clusterv1.LoadBalancer]
	Now      func() time.Time
}

// Reconciler syncs the Machine or Node targets of LoadBalancers.
type Reconciler struct {
	Options
	Queue *kube.Queue

	mu   sync.Mutex
	seen map[rules.Kind]sight
	// tracked holds the LoadBalancers whose targets are being synced.
	known map[types.NamespacedName]known
	// removingSince records when each target started to wait for removal.
	leaving map[leaver]time.Time
	pins    map[pin]*pinned
	// missingSince records when a LoadBalancer with leftover hooks or TargetGroups was first found
	// missing.
	missed map[types.NamespacedName]time.Time
	// pools holds the last proxyFingerprint of each proxy pool.
	pools  map[string]string
	wanted chan struct{}
}

// trackedLoadBalancer determines which proxy changes enqueue a LoadBalancer.
type known struct {
	// pool is the proxy pool that serves the LoadBalancer.
	pool string
	// waiting is true if a target is waiting for a proxy report.
	waits bool
}

type leaver struct {
	of  types.NamespacedName
	uid string
}

// New returns a Reconciler and subscribes it to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{
		Options: o, Queue: &kube.Queue{}, known: map[types.NamespacedName]known{}, leaving: map[leaver]time.Time{}, pins: map[pin]*pinned{}, pools: map[string]string{}, missed: map[types.NamespacedName]time.Time{},
		seen: map[rules.Kind]sight{}, wanted: make(chan struct{}, 1),
	}
	if o.Fleet != nil {
		o.Fleet.Subscribe(r.fleetChanged)
	}
	return r
}

// Reconcile syncs the targets of one LoadBalancer.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	if r.blind(rules.Machines) {
		return reconcile.Result{}, nil // All LoadBalancers are enqueued after discovery.
	}
	l := &clusterv1.LoadBalancer{}
	switch err := r.Client.Get(ctx, req.NamespacedName, l); {
	case apierrors.IsNotFound(err):
		return reconcile.Result{}, r.vanished(ctx, req.NamespacedName)
	case err != nil:
		return reconcile.Result{}, fmt.Errorf("reading LoadBalancer %s: %w", req, err)
	}
	class, kind, err := r.kindOf(ctx, l)
	if err != nil {
		return reconcile.Result{}, err
	}
	if translate.KindOf(l) == rules.Nodes && r.Elsewhere == nil && r.blind(rules.Nodes) {
		return reconcile.Result{}, nil
	}
	if l.DeletionTimestamp != nil || kind == "" {
		if !controllerutil.ContainsFinalizer(l, clusterv1.MembersFinalizer) {
			r.forget(req.NamespacedName)
			return reconcile.Result{}, nil
		}
		return r.letGo(ctx, l, class)
	}
	if (translate.BackendOf(l, class).Type != translate.BackendUnknown || r.Elsewhere != nil) && !r.watched(kind).Empty() { // Otherwise nothing is written, so no finalizer is needed.
		if err := kube.Guard(ctx, r.Client, l, clusterv1.MembersFinalizer); err != nil {
			return reconcile.Result{}, err
		}
	}
	v, err := r.view(ctx, l, class, kind, readers{r.Cache, r.Client})
	if err != nil {
		return reconcile.Result{}, err
	}
	plan := machines.Make(v.Facts)
	others, err := r.traces(ctx, req.NamespacedName, kind)
	if err != nil {
		return reconcile.Result{}, err
	}
	var failed error
	if plan.Changes(v.Facts) || v.unlabelled() || len(others) > 0 {
		if v, err = r.view(ctx, l, class, kind, readers{r.Reader, r.Reader}); err != nil {
			return reconcile.Result{}, err
		}
		plan = machines.Make(v.Facts)
		var p *diag.Problem
		if p, failed = r.refusal(kind, errors.Join(r.write(ctx, v, &plan), r.shed(ctx, v, others))); p != nil {
			v.problem = p
		}
	}
	again := r.remember(req.NamespacedName, v, &plan)
	if len(others) > 0 && (again == 0 || again > lookAgain) {
		again = lookAgain
	}
	return reconcile.Result{RequeueAfter: again}, errors.Join(failed, r.say(ctx, v, &plan))
}

// classifyWriteError splits joined write errors into a problem to report in the status and
// transient errors, such as conflicts, that only need a retry.
func (r *Reconciler) refusal(kind rules.Kind, err error) (*diag.Problem, error) {
	if err == nil {
		return nil, nil
	}
	var out *diag.Problem
	var passing []error
	for all := []error{err}; len(all) > 0; all = all[1:] {
		e := all[0]
		joined, several := e.(interface{ Unwrap() []error })
		switch {
		case several:
			all = append(all, joined.Unwrap()...)
		case apierrors.IsConflict(e), errors.Is(e, context.Canceled):
			passing = append(passing, e)
		case apierrors.IsForbidden(e) && (out == nil || out.Reason != clusterv1.ReasonForbidden):
			out = diag.Problemf(clusterv1.ReasonForbidden, "%s was denied a write needed to sync %s targets: apply %s, or check quotas and admission policies (%v)", r.who().Name, kind, r.rights(kind), e)
		case out == nil:
			out = diag.Problemf(clusterv1.ReasonWriteFailed, "failed to update some targets, will retry: %v", e)
		}
	}
	return out, errors.Join(passing...)
}

// component returns the component that runs this controller.
func (r *Reconciler) who() contract.Who {
	if r.Elsewhere != nil {
		return contract.Agent()
	}
	return contract.Manager()
}

// kindOf returns a LoadBalancer's class, or nil, and its target kind. The kind is empty if this
// controller does not manage the targets.
func (r *Reconciler) kindOf(ctx context.Context, l *clusterv1.LoadBalancer) (class *v1alpha1.LoadBalancerClass, kind rules.Kind, err error) {
	if r.Elsewhere != nil { // Classes, Tenants and Node targets only exist in the hub.
		if translate.OfMachines(l) {
			kind = rules.Machines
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
	kind, _ = translate.Resolved(l, class, tenant)
	if tenant == nil && unknownKind(l) != nil && controllerutil.ContainsFinalizer(l, clusterv1.MembersFinalizer) {
		kind, err = r.kindBefore(ctx, l)
	}
	return class, kind, err
}

// previousKind returns the kind from which the existing TargetGroups were generated. It is used to
// keep the targets while spec.targetKind is invalid.
func (r *Reconciler) kindBefore(ctx context.Context, l *clusterv1.LoadBalancer) (kind rules.Kind, err error) {
	groups, _, err := r.generated(ctx, r.Client, client.ObjectKeyFromObject(l))
	for _, g := range groups {
		kind = rules.KindOf(g.Labels[v1alpha1.LabelGeneratedFrom])
	}
	return kind, err
}

// validateTargetKind returns an error if spec.targetKind is not a known kind.
func unknownKind(l *clusterv1.LoadBalancer) error {
	if kind := translate.UnknownKind(l); kind != "" {
		return fmt.Errorf("spec.targetKind: kind %q is unknown: use TargetGroup, Machine or Node", kind)
	}
	return nil
}

// track records whether the LoadBalancer is waiting for proxies and returns its requeue delay, or 0
// for none.
func (r *Reconciler) remember(of types.NamespacedName, v *view, plan *machines.Plan) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	k := known{pool: v.observer.State().ProxyPool}
	again := time.Duration(0)
	within := func(d time.Duration) {
		if d > 0 && (again == 0 || d < again) {
			again = d
		}
	}
	within(v.observer.State().RequeueAfter)
	if v.problem != nil {
		within(lookAgain)
	}
	if plan.Lost {
		k.waits = true
		within(lookAgain)
	}
	for i := range plan.Members {
		m := &plan.Members[i]
		k.waits = k.waits || m.Unsettled()
		if m.Seen.Deleting || !m.Seen.Selected {
			within(v.Shared.MaxWait/2 - m.Seen.Waited)
			within(v.Shared.MaxWait - m.Seen.Waited)
			if v.Kind == rules.Machines {
				within(lookAgain) // The Cluster's control plane object is not watched.
			}
		}
	}
	r.known[of] = k
	return again
}

func (r *Reconciler) forget(of types.NamespacedName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.known, of)
	for k := range r.leaving {
		if k.of == of {
			delete(r.leaving, k)
		}
	}
	for k := range r.pins {
		if k.of == of {
			delete(r.pins, k)
		}
	}
}
