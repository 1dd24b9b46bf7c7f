package ipamclaim

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/ipam"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// idleDelay is how long a claim must be unneeded before it is deleted. The allocator briefly lacks
	// a request while its LoadBalancer is queued, such as after a change of leader.
	idleDelay = 2 * time.Second
	// retryInterval is the time between attempts to use an API that is missing, forbidden or failing.
	retryInterval = 5 * time.Second
	// resyncInterval catches changes that cause no event, such as the end of a reservation.
	resyncInterval = time.Minute
)

// Options configures a Reconciler.
type Options struct {
	Logger *slog.Logger
	// Client writes claims and reads AddressPools. Cache reads claims, and Reader bypasses the cache.
	Client    client.Client
	Cache     client.Reader
	Reader    client.Reader
	Allocator *allocator.Allocator
	Now       func() time.Time
}

// Reconciler reconciles the IPAddressClaims of AddressPools. It needs a single worker.
type Reconciler struct {
	Options
	Queue *kube.Queue

	// watch makes Cache serve the IPAM kinds, and returns their version. It returns a NoMatch or
	// NotFound error if their CRDs are missing.
	watch func(context.Context) (schema.GroupVersion, error)
	pools map[string]*progress
}

// progress is what the Reconciler remembers about the claims of one pool.
type progress struct {
	firstSeen map[types.UID]time.Time
	idleSince map[types.UID]time.Time
	// returned holds the claims that the Reconciler has decided to delete. Their addresses must not
	// reenter the pool, although the cache may still show them.
	returned sets.Set[types.UID]
}

// New returns a Reconciler.
func New(o Options) *Reconciler {
	return &Reconciler{Options: o, Queue: &kube.Queue{}, pools: map[string]*progress{}}
}

// Changed schedules a reconcile of a pool whose allocations or waiting requests have changed.
func (r *Reconciler) Changed(pool string) {
	if r.Allocator.UsesIPAM(pool) {
		r.Queue.Add("", pool)
	}
}

// Reconcile supplies an AddressPool that has spec.ipam with addresses from a Cluster API IPAM provider. It
// creates an IPAddressClaim for each address that LoadBalancers wait for, passes the answers and problems to
// the allocator, and deletes the claims that are no longer needed.
func (r *Reconciler) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	pool := &v1alpha1.AddressPool{}
	err := r.Client.Get(ctx, req.NamespacedName, pool)
	if client.IgnoreNotFound(err) != nil {
		return reconcile.Result{}, fmt.Errorf("reading AddressPool %s: %w", req.Name, err)
	}
	if err != nil || pool.Spec.IPAM == nil {
		delete(r.pools, req.Name)
		return reconcile.Result{}, nil
	}
	if r.pools[pool.Name] == nil {
		r.pools[pool.Name] = &progress{returned: sets.New[types.UID]()}
	}

	version, err := r.watch(ctx)
	if err != nil {
		r.Allocator.SetSupplyStatus(pool.Name, ipam.SupplyStatus{
			Unavailable: watchProblem(err),
			Returned:    pool.DeletionTimestamp != nil && isNotInstalled(err),
		})
		return reconcile.Result{RequeueAfter: retryInterval}, nil
	}

	claims, names, err := r.readClaims(ctx, version, pool)
	if err != nil {
		return reconcile.Result{}, err
	}
	state := r.pools[pool.Name]
	state.setAges(claims, r.Now())
	kept, returned := state.split(claims)
	r.inferExhaustion(ctx, pool.Spec.IPAM.Namespace, kept)

	collisions := r.Allocator.SetSupplied(pool.Name, answers(kept))
	demand := r.Allocator.DemandOf(pool.Name)
	p := makePlan(snapshot{
		source:     pool.Spec.IPAM,
		claims:     kept,
		collisions: collisions,
		demand:     demand,
	})

	next := resyncInterval
	if p.open+len(p.unused)+len(returned) > 0 || demand.Paused {
		next = idleDelay
	}

	deleteErr := r.deleteClaims(ctx, version, pool, p, returned)
	createErr := r.createClaims(ctx, version, pool, p.create, names)
	err = cmp.Or(createErr, deleteErr)
	if err == nil && pool.DeletionTimestamp != nil && len(claims) == 0 {
		p.status.Returned, err = r.hasNoClaims(ctx, version, pool)
	}
	if err != nil {
		p.status.Unavailable = requestProblem(err)
		next = retryInterval
	}

	r.Allocator.SetSupplyStatus(pool.Name, p.status)
	return reconcile.Result{RequeueAfter: next}, nil
}

func newClaimList(version schema.GroupVersion) *unstructured.UnstructuredList {
	list := &unstructured.UnstructuredList{}
	list.SetGroupVersionKind(version.WithKind(claimKind + "List"))
	return list
}

// readClaims returns the pool's claims that are not being deleted, oldest first, and the names of
// all claims in their namespace.
func (r *Reconciler) readClaims(
	ctx context.Context, version schema.GroupVersion, pool *v1alpha1.AddressPool,
) ([]claim, sets.Set[string], error) {
	list := newClaimList(version)
	if err := r.Cache.List(ctx, list, client.InNamespace(pool.Spec.IPAM.Namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, nil, fmt.Errorf("listing IPAddressClaims: %w", err)
	}

	var claims []claim
	names := sets.New[string]()
	for i := range list.Items {
		object := &list.Items[i]
		names.Insert(object.GetName())
		if object.GetLabels()[labelPool] != pool.Name || object.GetDeletionTimestamp() != nil {
			continue
		}

		address, err := r.readAddress(ctx, version, object)
		if err != nil {
			return nil, nil, err
		}
		claims = append(claims, parseClaim(object, address))
	}

	slices.SortFunc(claims, func(a, b claim) int { return cmp.Or(a.created.Compare(b.created), cmp.Compare(a.name, b.name)) })
	return claims, names, nil
}

// readAddress returns the IPAddress that answers a claim, or nil.
func (r *Reconciler) readAddress(
	ctx context.Context, version schema.GroupVersion, object *unstructured.Unstructured,
) (*unstructured.Unstructured, error) {
	key := client.ObjectKey{Namespace: object.GetNamespace(), Name: stringAt(object.Object, "status", "addressRef", "name")}
	if key.Name == "" {
		return nil, nil
	}

	address := setup.Unstructured(version.WithKind(addressKind))
	err := r.Cache.Get(ctx, key, address)
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading IPAddress %s: %w", key, err)
	}
	return address, nil
}

// inferExhaustion marks the unanswered claims of a provider's pool that reports no free address. The
// in-cluster IPAM provider says so only in the pool's status, and sets no condition on the claim.
func (r *Reconciler) inferExhaustion(ctx context.Context, namespace string, claims []claim) {
	exhausted := map[v1alpha1.IPAMPoolReference]bool{}
	for i := range claims {
		c := &claims[i]
		if c.answer != "" || c.refusal.Reason != "" || c.age < idleDelay {
			continue
		}
		if _, known := exhausted[c.poolRef]; !known {
			exhausted[c.poolRef] = r.isExhausted(ctx, namespace, c.poolRef)
		}
		if exhausted[c.poolRef] {
			c.refusal.Reason = reasonExhausted
		}
	}
}

// isExhausted reports whether the status of the provider's pool shows no free address. It returns false if
// that pool cannot be read, or does not count its addresses.
func (r *Reconciler) isExhausted(ctx context.Context, namespace string, ref v1alpha1.IPAMPoolReference) bool {
	kind := schema.GroupKind{Group: ref.APIGroup, Kind: ref.Kind}
	pool, err := contract.Read(ctx, r.Reader, r.Client.RESTMapper(), kind, namespace, ref.Name)
	if err != nil || pool == nil {
		return false
	}
	free, counted, _ := unstructured.NestedInt64(pool.Object, "status", "ipAddresses", "free")
	return counted && free == 0
}

// split separates the IPAddressClaims that an earlier reconcile decided to delete (returned) from the others,
// and forgets those that are gone. The cache may still show a returned claim, but its address must not
// reenter the pool.
func (p *progress) split(claims []claim) (kept, returned []claim) {
	remaining := sets.New[types.UID]()
	for _, c := range claims {
		if p.returned.Has(c.uid) {
			remaining.Insert(c.uid)
			returned = append(returned, c)
		} else {
			kept = append(kept, c)
		}
	}
	p.returned = remaining
	return kept, returned
}

// setAges sets the age of each claim.
func (p *progress) setAges(claims []claim, now time.Time) {
	p.firstSeen = since(p.firstSeen, claims, now)
	for i := range claims {
		claims[i].age = now.Sub(p.firstSeen[claims[i].uid])
	}
}

// since returns a time for each of claims: the one in previous, or else now. Callers use it to measure,
// across reconciles, how long each IPAddressClaim has been known or unneeded.
func since(previous map[types.UID]time.Time, claims []claim, now time.Time) map[types.UID]time.Time {
	out := map[types.UID]time.Time{}
	for _, c := range claims {
		start, known := previous[c.uid]
		if !known {
			start = now
		}
		out[c.uid] = start
	}
	return out
}

// deleteClaims deletes the claims that have been unneeded for idleDelay, and retries the deletion of those in
// returned. It first withdraws a claim's address from the allocator, and keeps the claim if the allocator
// refuses.
func (r *Reconciler) deleteClaims(
	ctx context.Context, version schema.GroupVersion, pool *v1alpha1.AddressPool, p plan, returned []claim,
) error {
	state, now := r.pools[pool.Name], r.Now()
	state.idleSince = since(state.idleSince, slices.Concat(p.unused, p.surplus), now)
	isDue := func(c claim) bool { return now.Sub(state.idleSince[c.uid]) >= idleDelay }
	giveUp := func(c claim) {
		r.Logger.Info("deleting IPAddressClaim", "pool", pool.Name, "claim", c.name, "address", c.answer)
		state.returned.Insert(c.uid)
		returned = append(returned, c)
	}

	for _, c := range p.surplus {
		if isDue(c) {
			giveUp(c)
		}
	}
	for _, c := range p.unused {
		if !isDue(c) {
			continue
		}
		address, _ := c.address()
		withdrawn, err := r.Allocator.Withdraw(ctx, pool.Name, address)
		if err != nil {
			return err
		}
		if withdrawn {
			giveUp(c)
		}
	}

	for _, c := range returned {
		object := setup.Unstructured(version.WithKind(claimKind))
		object.SetNamespace(pool.Spec.IPAM.Namespace)
		object.SetName(c.name)
		err := r.Client.Delete(ctx, object, client.Preconditions{UID: &c.uid})
		if client.IgnoreNotFound(err) != nil && !apierrors.IsConflict(err) {
			return fmt.Errorf("deleting IPAddressClaim %s: %w", c.name, err)
		}
	}
	return nil
}

// createClaims creates a claim for each item of families, and adds their names to taken.
func (r *Reconciler) createClaims(
	ctx context.Context, version schema.GroupVersion, pool *v1alpha1.AddressPool, families []ipam.Family, taken sets.Set[string],
) error {
	// Without its finalizer, the pool could disappear and leave the claims behind.
	if pool.DeletionTimestamp != nil || !controllerutil.ContainsFinalizer(pool, v1alpha1.FinalizerInUse) {
		return nil
	}

	for _, family := range families {
		name := freeName(pool, family, taken)
		taken.Insert(name)
		err := r.Client.Create(ctx, newClaim(version, pool, family, name), client.FieldOwner(kube.FieldManager))
		if client.IgnoreAlreadyExists(err) != nil {
			return fmt.Errorf("creating IPAddressClaim %s: %w", name, err)
		}
	}
	return nil
}

// hasNoClaims reports whether all claims of a pool are gone or being deleted. It asks the API server, because
// the cache may lack a claim that was just created.
func (r *Reconciler) hasNoClaims(ctx context.Context, version schema.GroupVersion, pool *v1alpha1.AddressPool) (bool, error) {
	list := newClaimList(version)
	err := r.Reader.List(ctx, list, client.InNamespace(pool.Spec.IPAM.Namespace), client.MatchingLabels{labelPool: pool.Name})
	if err != nil && !isNotInstalled(err) {
		return false, fmt.Errorf("listing IPAddressClaims: %w", err)
	}

	remains := slices.ContainsFunc(list.Items, func(c unstructured.Unstructured) bool { return c.GetDeletionTimestamp() == nil })
	return !remains, nil
}

func isNotInstalled(err error) bool { return meta.IsNoMatchError(err) || apierrors.IsNotFound(err) }

// watchProblem explains why the IPAM kinds cannot be watched, for the AddressPool's Ready condition.
func watchProblem(err error) diagnostic.Problem {
	switch {
	case isNotInstalled(err):
		return *diagnostic.Problemf(clusterv1.ReasonNotInstalled,
			"spec.ipam needs the CRDs IPAddressClaim and IPAddress of %s. Install Cluster API and an IPAM provider in the hub.", group)
	case apierrors.IsForbidden(err):
		return *diagnostic.Problemf(clusterv1.ReasonForbidden,
			"The manager lacks permission to watch IPAddressClaims and IPAddresses: %s.", diagnostic.GrantPermissions("cluster-api"))
	}
	return requestProblem(err)
}

func requestProblem(err error) diagnostic.Problem {
	return *diagnostic.Problemf(clusterv1.ReasonIPAMFailed,
		"A request failed and is retried: %s. Check that the namespace in spec.ipam.namespace exists, that Cluster API is "+
			"installed and running, and that the manager has the cluster-api permissions.", diagnostic.Truncate(err.Error(), 2*maxQuoted))
}
