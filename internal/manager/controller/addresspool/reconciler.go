package addresspool

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/controller/address"
	"fairlead.dev/fairlead/internal/manager/controller/externallb"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// maxFree is the largest number that the CRD accepts in status.free. An IPv6 range can have more addresses.
const maxFree = 1<<53 - 1

// StatusInterval is the minimum time between updates of a pool's address counts.
const StatusInterval = time.Second

// Reconciler reconciles AddressPools.
type Reconciler struct {
	Client    client.Client
	Allocator *allocator.Allocator
	Tracker   *proxytracker.Tracker
	Queue     *kube.Queue
	Events    kube.Recorder[*v1alpha1.AddressPool]
	External  *externallb.Reconciler

	mu    sync.Mutex
	known map[string]*v1alpha1.AddressPool

	// frozen is true if, at the last call to ProxiesChanged, a proxy still served its configuration
	// from before a hub restore.
	frozen atomic.Bool
}

// Observe records a pool from the informer, and updates the allocator if its spec or its DHCP
// leases changed.
func (r *Reconciler) Observe(p *v1alpha1.AddressPool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.known == nil {
		r.known = map[string]*v1alpha1.AddressPool{}
	}
	old := r.known[p.Name]
	r.known[p.Name] = p
	if old == nil || old.UID != p.UID || old.Generation != p.Generation || !equality.Semantic.DeepEqual(old.Status.Leases, p.Status.Leases) {
		r.Allocator.SetPools(r.pools())
	}
}

// Forget removes a deleted pool from the allocator.
func (r *Reconciler) Forget(p *v1alpha1.AddressPool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.known, p.Name)
	r.Allocator.SetPools(r.pools())
}

// LoadReservations passes the previous leader's reservations to the allocator. Call it once, before the
// first allocation. From then on, the pools' status follows the allocator.
func (r *Reconciler) LoadReservations() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.known {
		r.Allocator.LoadReservations(p.Name, p.Status.Reserved)
	}
}

func (r *Reconciler) pools() []ipam.Pool {
	var out []ipam.Pool
	for _, p := range r.known {
		out = append(out, Convert(p))
	}
	return out
}

// Names returns the sorted names of all pools.
func (r *Reconciler) Names() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(maps.Keys(r.known))
}

// Changed schedules a status update for a pool.
func (r *Reconciler) Changed(pool string) { r.Queue.AddAfter("", pool, StatusInterval) }

// ProxiesChanged is called when the state of proxies changes. It schedules a status update for the
// AddressPools that are waiting for those proxies to release an address. It updates all
// AddressPools while any proxy is recovering from a hub restore, and once more when the recovery
// ends.
func (r *Reconciler) ProxiesChanged(c proxytracker.Change) {
	if frozen := len(r.Tracker.OutOfSync().Frozen) > 0; r.frozen.Swap(frozen) || frozen {
		for _, name := range r.Names() {
			r.Changed(name)
		}
	}
	for pool := range c.Pools {
		for _, a := range r.Allocator.Releasing(pool) {
			r.Changed(a.Object.Spec.Pool)
		}
		r.leasesChanged(pool)
	}
}

// leasesChanged schedules a status update for the pools whose DHCP leases a proxy pool holds.
func (r *Reconciler) leasesChanged(proxyPool string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.known {
		if p.Spec.DHCP != nil && p.Spec.DHCP.ProxyPool == proxyPool {
			r.Changed(p.Name)
		}
	}
}

// Reconcile writes an AddressPool's status: its address counts, DHCP leases, reservations and conditions. It
// also expires reservations, and manages the finalizer that blocks the pool's deletion while addresses are in
// use.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	p := &v1alpha1.AddressPool{}
	if err := r.Client.Get(ctx, req.NamespacedName, p); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var supply ipam.SupplyStatus
	if p.Spec.IPAM != nil {
		status := r.Allocator.SupplyStatusOf(p.Name)
		if status == nil {
			// The allocator calls Changed once the pool's claims have been read.
			return reconcile.Result{}, nil
		}
		supply = *status
	}

	nextExpiry := r.Allocator.ExpireReservations(p.Name, time.Now())
	if nextExpiry > 0 {
		nextExpiry = max(nextExpiry, StatusInterval)
	}

	counts := r.Allocator.CountsOf(p.Name)
	blockedMessage := ""
	if p.DeletionTimestamp != nil && counts.Allocated+counts.Releasing == 0 {
		message, err := r.leftoversMessage(ctx, p, supply)
		if err != nil {
			return reconcile.Result{}, err
		}
		if message == "" {
			return reconcile.Result{}, kube.RemoveFinalizer(ctx, r.Client, p, v1alpha1.FinalizerInUse)
		}
		blockedMessage = message
	} else if p.DeletionTimestamp != nil {
		blockedMessage = fmt.Sprintf("Deletion is blocked because addresses are in use (allocated: %d, releasing: %d). They keep working, but no new ones are allocated. To finish, delete the Services that use them (see kubectl get addresses).",
			counts.Allocated, counts.Releasing)
	}
	if err := kube.AddFinalizer(ctx, r.Client, p, v1alpha1.FinalizerInUse); err != nil {
		return reconcile.Result{}, err
	}
	t, err := r.findProblems(ctx, p)
	if err != nil {
		return reconcile.Result{}, err
	}
	if p.DeletionTimestamp != nil && counts.Allocated == 0 && len(t.blocked) > 0 {
		blockedMessage = proxystate.ReleaseBlockedMessage(t.blocked...)
	}
	t.claims = claimProblem(supply)
	next := p.DeepCopy()
	next.Status.Free = min(counts.Free, maxFree)
	next.Status.Allocated, next.Status.Releasing = counts.Allocated, counts.Releasing
	next.Status.Orphaned = int32(len(t.orphaned))
	if next.Status.Leases, err = r.leases(ctx, p); err != nil {
		return reconcile.Result{}, err
	}
	for _, c := range []metav1.Condition{ready(next, counts, supply), degraded(next, t)} {
		conditions.Put(&next.Status.Conditions, c)
	}
	kube.SetDeletionBlocked(&next.Status.Conditions, p.Generation, blockedMessage)
	next.Status.Reserved = r.Allocator.ReservationsOf(p.Name)
	patchStatus := kube.PatchStatus
	if !equality.Semantic.DeepEqual(p.Status.Reserved, next.Status.Reserved) {
		patchStatus = kube.PatchStatusWithLock // The Address controller may have saved a newer list.
	}
	wrote, err := patchStatus(ctx, r.Client, p, next)
	if err != nil {
		return reconcile.Result{}, fmt.Errorf("updating AddressPool %s: %w", p.Name, err)
	}
	wasDegraded := meta.IsStatusConditionTrue(p.Status.Conditions, clusterv1.ConditionDegraded)
	if c := meta.FindStatusCondition(next.Status.Conditions, clusterv1.ConditionDegraded); wrote && !wasDegraded && c.Status == metav1.ConditionTrue && r.Events != nil {
		r.Events.Event(p, "Warning", c.Reason, c.Message)
	}
	return reconcile.Result{RequeueAfter: nextExpiry}, nil
}

// leftoversMessage says what blocks the deletion of a pool that has no Addresses, or returns "".
func (r *Reconciler) leftoversMessage(ctx context.Context, p *v1alpha1.AddressPool, supply ipam.SupplyStatus) (string, error) {
	if p.Spec.IPAM != nil && !supply.Returned {
		return claimsRemainMessage(supply), nil
	}
	if p.Spec.ExternalLoadBalancer == nil {
		return "", nil
	}

	services, err := r.External.ServicesOf(ctx, p.Name)
	if err != nil || len(services) == 0 {
		return "", err
	}
	r.Changed(p.Name)
	return fmt.Sprintf("Deletion is waiting for Services in %s: %s. If this persists, check their finalizers and events.",
		v1alpha1.SystemNamespace, diagnostic.List(services, 3)), nil
}

// ready returns the Ready condition, which says whether the pool can allocate addresses. Its message also
// mentions problems that affect only some addresses, such as allocations outside the current ranges.
func ready(p *v1alpha1.AddressPool, counts ipam.Counts, supply ipam.SupplyStatus) metav1.Condition {
	c := metav1.Condition{Type: v1alpha1.ConditionReady, Status: metav1.ConditionFalse, ObservedGeneration: p.Generation}
	switch why := cmp.Or(Convert(p).Unusable, counts.NATProblem); {
	case p.DeletionTimestamp != nil:
		c.Reason, c.Message = clusterv1.ReasonDeleting, "The pool is being deleted and allocates no new addresses."
	case why != "" && why == unusable(p):
		c.Reason, c.Message = v1alpha1.ReasonDHCPFailed, leaseProblem(p.Status.Leases)
	case why != "":
		c.Reason, c.Message = clusterv1.ReasonNotSupported, diagnostic.Capitalize(why)
	case supply.Unavailable.Reason != "":
		c.Reason, c.Message = supply.Unavailable.Reason, supply.Unavailable.Message
	case counts.NoHosts:
		c.Reason = clusterv1.ReasonNoProxies
		c.Message = fmt.Sprintf("This AddressPool allocates ports on the proxies' own IP addresses, but no proxy in pool %s has a host address, so the ports receive no traffic. Start a proxy with --address.", p.Spec.ProxyHosts.Pool)
	case len(counts.Overlaps) > 0:
		c.Reason = v1alpha1.ReasonRangesOverlap
		c.Message = fmt.Sprintf("The ranges overlap with older AddressPools, which take precedence: %s. Remove the overlap from spec.ranges.", strings.Join(counts.Overlaps, ", "))
	default:
		c.Status, c.Reason = metav1.ConditionTrue, clusterv1.ReasonReady
	}
	if counts.OutOfRange > 0 && p.DeletionTimestamp == nil && p.Spec.DHCP == nil {
		c.Message = strings.TrimSpace(c.Message + " " + outOfRangeMessage(counts.OutOfRange))
	}
	if counts.Occupied > 0 && p.DeletionTimestamp == nil {
		c.Message = strings.TrimSpace(c.Message + " " + occupiedMessage(counts))
	}
	if len(counts.OverLimit) > 0 && p.DeletionTimestamp == nil {
		c.Message = strings.TrimSpace(c.Message + " " + overLimitMessage(counts.OverLimit))
	}
	return c
}

func occupiedMessage(counts ipam.Counts) string {
	return fmt.Sprintf("The pool skips %d of its addresses, which belong to %s. "+
		"Remove them from spec.ranges or, if a Tenant lists Nodes that do not exist, from its spec.targetCIDRs.",
		counts.Occupied, diagnostic.List(counts.Occupants, 10))
}

func overLimitMessage(occupants []string) string {
	return fmt.Sprintf("The pool can allocate some addresses of %s, because they exceed the number that it skips "+
		"for one namespace. If these hosts exist, remove their addresses from spec.ranges.", diagnostic.List(occupants, 10))
}

// outOfRangeMessage describes the allocations whose address or port was removed from the pool.
func outOfRangeMessage(n int64) string {
	if n == 1 {
		return "1 allocation is outside the pool's current ranges. It is kept until its LoadBalancer is deleted and will not be reused."
	}
	return fmt.Sprintf("%d allocations are outside the pool's current ranges. They are kept until their LoadBalancers are deleted and will not be reused.", n)
}

// blockingProxies returns the unreachable proxies that prevent an address from returning to pool p,
// sorted by name.
func (r *Reconciler) blockingProxies(ctx context.Context, p *v1alpha1.AddressPool) ([]proxystate.Waiting, error) {
	var out []proxystate.Waiting
	for _, a := range r.Allocator.ReleasingInPool(p.Name) {
		waiting, err := address.PendingProxies(ctx, r.Client, r.Tracker, a)
		if err != nil {
			return nil, err
		}
		for _, w := range waiting {
			if w.Unreachable && !slices.ContainsFunc(out, func(o proxystate.Waiting) bool { return o.Proxy == w.Proxy }) {
				out = append(out, w)
			}
		}
	}
	slices.SortFunc(out, func(a, b proxystate.Waiting) int { return cmp.Compare(a.Proxy, b.Proxy) })
	return out, nil
}
