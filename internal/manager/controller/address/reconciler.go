package address

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// externalInterval is how often an Address checks whether its external load balancer is gone.
const externalInterval = 2 * time.Second

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client reads from the cache, and Reader from the API server.
	Client    client.Client
	Reader    client.Reader
	Allocator *allocator.Allocator
	Tracker   *proxytracker.Tracker
	// Enqueue requests a reconcile of a LoadBalancer.
	Enqueue func(ipam.Ref)
	Events  kube.Recorder[*v1alpha1.Address]
	Now     func() time.Time
	// Reservation is how long Tenants cannot get an address that the hub has released. 0 disables this.
	Reservation time.Duration
	// SaveTimeout is how long a release waits for its reservation to appear in the pool's status. 0 disables this.
	SaveTimeout time.Duration
	// ReleaseExternal reports whether an Address with spec.external can be freed.
	ReleaseExternal func(context.Context, *v1alpha1.Address) (bool, error)
}

// Reconciler reconciles Addresses.
type Reconciler struct {
	Options
	Queue *kube.Queue

	mu          sync.Mutex
	releasedAt  map[types.UID]time.Time // When all proxies had confirmed the release of each Address.
	unsavedAt   map[types.UID]time.Time // When each release began to wait for its reservation to be saved.
	frozenPools map[string]struct{}     // AddressPools whose address releases are paused until the proxies are in sync with the hub.
}

// New returns a Reconciler that is subscribed to proxy changes.
func New(o Options) *Reconciler {
	r := &Reconciler{
		Options: o, Queue: &kube.Queue{}, frozenPools: map[string]struct{}{},
		releasedAt: map[types.UID]time.Time{}, unsavedAt: map[types.UID]time.Time{},
	}
	o.Tracker.Subscribe(r.proxiesChanged)
	return r
}

// proxiesChanged enqueues the Addresses whose release can continue after a change in the proxies' state: those
// of pools that have recovered from a hub restore, those that all proxies have released, and those that are
// now blocked by a different set of unreachable proxies.
func (r *Reconciler) proxiesChanged(c proxytracker.Change) {
	if unfrozen := r.takeUnfrozenPools(); len(unfrozen) > 0 {
		for _, a := range r.Allocator.ReleasingOrOrphaned() {
			if slices.Contains(unfrozen, a.Object.Spec.Pool) {
				r.Queue.Add("", a.Object.Name)
			}
		}
	}
	for pool := range c.Pools {
		for _, a := range r.Allocator.Releasing(pool) {
			waiting, err := r.pendingProxies(context.Background(), a)
			recorded := r.Allocator.BlockingProxies(ipam.Scope{Name: a.Object.Name})
			// On error, enqueue the Address too, so that Reconcile repeats the check and logs any failure.
			if err != nil || len(waiting) == 0 || !slices.Equal(recorded, proxystate.UnreachableNames(waiting)) {
				r.Queue.Add("", a.Object.Name)
			}
		}
	}
	if len(c.Pools) > 0 {
		r.Allocator.ProxiesChanged()
	}
}

// takeUnfrozenPools returns the address pools that can release addresses again after a pause for
// hub recovery, and removes them from r.frozenPools.
func (r *Reconciler) takeUnfrozenPools() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for pool := range r.frozenPools {
		if _, frozen := r.Allocator.Frozen(pool); !frozen {
			delete(r.frozenPools, pool)
			out = append(out, pool)
		}
	}
	return out
}

// Reconcile implements reconcile.Reconciler.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	a, ok := r.Allocator.Get(req.Name)
	if !ok {
		return reconcile.Result{}, nil
	}
	if a.Object.Spec.Phase != v1alpha1.AddressReleasing {
		r.Allocator.SetBlockingProxies(req.Name, nil)
	}
	switch a.Object.Spec.Phase {
	case v1alpha1.AddressAllocated:
		return r.reconcileOrphan(ctx, a.Object)
	case v1alpha1.AddressReleasing:
		return r.release(ctx, a)
	}
	return reconcile.Result{}, nil
}

// release deletes the Address once all proxies have stopped serving it and the pool's delay before
// reuse (quarantine) has passed.
func (r *Reconciler) release(ctx context.Context, a allocator.Address) (reconcile.Result, error) {
	waiting, err := r.pendingProxies(ctx, a)
	if err != nil {
		return reconcile.Result{}, err
	}
	r.reportBlocked(a.Object, proxystate.UnreachableNames(waiting))
	if len(waiting) > 0 {
		r.forget(a.Object.UID)
		r.Logger.Debug("waiting for proxies to release address", "address", a.Object.Name, "proxies", proxystate.FormatWaiting(waiting))
		return reconcile.Result{}, nil
	}
	if paused, err := r.isReleasePaused(ctx, a.Object); err != nil || paused {
		return reconcile.Result{}, err
	}
	remaining, err := r.remainingQuarantine(ctx, a.Object)
	if err != nil || remaining > 0 {
		return reconcile.Result{RequeueAfter: remaining}, err
	}
	if a.Object.Spec.External != nil {
		released, err := r.ReleaseExternal(ctx, a.Object)
		if err != nil {
			return reconcile.Result{}, err
		}
		if !released {
			return reconcile.Result{RequeueAfter: externalInterval}, nil
		}
	}
	if r.awaitsSave(ctx, a.Object) {
		return reconcile.Result{RequeueAfter: saveInterval}, nil
	}
	if err := r.reserve(ctx, a.Object); err != nil {
		return reconcile.Result{}, err
	}
	if err := r.Allocator.Free(ctx, a.Object); err != nil {
		return reconcile.Result{}, err
	}
	r.forget(a.Object.UID)
	r.Logger.Info("freed address", "address", a.Object.Name, "pool", a.Object.Spec.Pool)
	return reconcile.Result{}, nil
}

// reportBlocked records which unreachable proxies block the release of an Address, so that other controllers
// can name them in their status. It emits an event when the list changes to one that is not empty.
func (r *Reconciler) reportBlocked(a *v1alpha1.Address, proxies []string) {
	changed := r.Allocator.SetBlockingProxies(a.Name, proxies)
	if changed && len(proxies) > 0 && r.Events != nil {
		r.Events.Event(a, "Warning", clusterv1.ReasonReleaseBlocked, diagnostic.Sentence(diagnostic.UnreachableProxies(proxies...)))
	}
}

// isReleasePaused reports whether the release of an Address must wait because the hub may have been
// restored from a backup. The Address is enqueued again once the hub has recovered.
func (r *Reconciler) isReleasePaused(ctx context.Context, a *v1alpha1.Address) (bool, error) {
	if why, frozen := r.Allocator.Frozen(a.Spec.Pool); frozen {
		r.mu.Lock()
		r.frozenPools[a.Spec.Pool] = struct{}{}
		r.mu.Unlock()
		// Check again, in case releases resumed before the pool was recorded above.
		_, frozen = r.Allocator.Frozen(a.Spec.Pool)
		if frozen {
			r.Logger.Debug("postponing address release until the proxies are in sync with the hub", "address", a.Name, "pool", a.Spec.Pool, "reason", why.Message)
			return true, nil
		}
	}
	pool := &v1alpha1.AddressPool{}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: a.Spec.Pool}, pool); client.IgnoreNotFound(err) != nil {
		return false, fmt.Errorf("reading address pool %s: %w", a.Spec.Pool, err)
	}
	return pool.Spec.Restoring, nil
}

// Forget drops the state of a deleted Address.
func (r *Reconciler) Forget(a *v1alpha1.Address) {
	r.forget(a.UID)
	r.Allocator.SetBlockingProxies(a.Name, nil)
}

func (r *Reconciler) forget(uid types.UID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.releasedAt, uid)
	delete(r.unsavedAt, uid)
}

// remainingQuarantine returns how long a released Address must stay unavailable. The quarantine
// starts over when the manager restarts.
func (r *Reconciler) remainingQuarantine(ctx context.Context, a *v1alpha1.Address) (time.Duration, error) {
	pool := &v1alpha1.AddressPool{}
	if err := r.Client.Get(ctx, types.NamespacedName{Name: a.Spec.Pool}, pool); client.IgnoreNotFound(err) != nil {
		return 0, fmt.Errorf("reading address pool %s: %w", a.Spec.Pool, err)
	}
	if pool.Spec.Quarantine == nil || pool.Spec.Quarantine.Duration == 0 {
		return 0, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	since, ok := r.releasedAt[a.UID]
	if !ok {
		since = r.Now()
		r.releasedAt[a.UID] = since
	}
	return pool.Spec.Quarantine.Duration - r.Now().Sub(since), nil
}

func (r *Reconciler) pendingProxies(ctx context.Context, a allocator.Address) ([]proxystate.Waiting, error) {
	return PendingProxies(ctx, r.Client, r.Tracker, a)
}

// PendingProxies returns the proxies that have not confirmed the release of an Address. Until they do, they
// may still serve the address, so it must not be allocated again. A proxy confirms in its ProxyReport for
// each holder's namespace, or in its status if that namespace is gone or being deleted.
func PendingProxies(ctx context.Context, c client.Reader, f *proxytracker.Tracker, a allocator.Address) ([]proxystate.Waiting, error) {
	pool := &v1alpha1.AddressPool{}
	if err := c.Get(ctx, types.NamespacedName{Name: a.Object.Spec.Pool}, pool); client.IgnoreNotFound(err) != nil {
		return nil, fmt.Errorf("reading address pool %s: %w", a.Object.Spec.Pool, err)
	}
	release := proxystate.Release{
		Name: a.Object.Name, UID: string(a.Object.UID), Version: a.Version,
		IgnoreUnreachable: pool.Spec.UnreachableProxyPolicy == kube.UnreachableProxyRelease,
	}
	for _, h := range a.Object.Spec.Holders {
		if slices.Contains(release.Namespaces, h.Namespace) {
			continue
		}
		namespace := &metav1.PartialObjectMetadata{}
		namespace.SetGroupVersionKind(kube.NamespaceKind)
		switch err := c.Get(ctx, types.NamespacedName{Name: h.Namespace}, namespace); {
		case err == nil && namespace.DeletionTimestamp == nil:
			release.Namespaces = append(release.Namespaces, h.Namespace)
		case client.IgnoreNotFound(err) != nil:
			return nil, fmt.Errorf("reading namespace %s: %w", h.Namespace, err)
		default:
			release.LacksNamespace = true
		}
	}
	return proxystate.PendingRelease(release, f.Pool(a.Object.Spec.ProxyPool)), nil
}
