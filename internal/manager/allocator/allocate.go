package allocator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Result is the outcome of [Allocator.Allocate].
type Result struct {
	// Entries lists the allocations that are saved as Address objects. The LoadBalancer's first IP
	// family comes first.
	Entries []ipam.Entry
	// Version is the highest resource version among the Address objects of Entries.
	Version proxystate.Version
	// MissingFamily is true if the LoadBalancer has an address but lacks a required IP family.
	MissingFamily bool
	// Written is true if this call created or updated one of the Entries.
	Written bool
	// Reason and Message explain why the request is pending or only partly satisfied.
	Reason, Message string
}

// Addresses returns the distinct allocated addresses. 0.0.0.0 and :: are placeholders that mean
// that each proxy serves the LoadBalancer on its own host's address.
func (g *Result) Addresses() []string {
	out := make([]string, 0, len(g.Entries))
	for _, e := range g.Entries {
		if a := e.Address.String(); !slices.Contains(out, a) {
			out = append(out, a)
		}
	}
	return out
}

// maxAttempts limits how often one call retries after a conflicting write.
const maxAttempts = 64

// errTooManyConflicts is returned after maxAttempts. The caller should retry later.
var errTooManyConflicts = errors.New("too many conflicting updates to Address objects")

// Allocate allocates and persists addresses for a LoadBalancer, or queues the request if it cannot
// be satisfied yet. After an error, the outcome is unknown and the caller must retry.
func (k *Allocator) Allocate(ctx context.Context, n ipam.Request) (Result, error) {
	fresh := false
	for range maxAttempts {
		k.mu.Lock()
		k.retryWaiters() // Queued requests take priority.
		k.updateFrozen()
		d := k.decide(n)
		if d.Reason != "" && k.swap(n) {
			d = k.decide(n)
		}
		delete(k.partial, n.Ref)
		delete(k.singleStack, n.Ref)
		if d.PrefersAnotherFamily {
			k.singleStack[n.Ref] = true
		}
		if d.IsPending() {
			k.waiters[n.Ref] = waiter{n, d.Reason, d.Message}
			k.unlockAndNotify()
			return Result{Reason: d.Reason, Message: d.Message}, nil
		}
		delete(k.waiters, n.Ref)
		k.reserve(d, n)
		if d.Reason != "" {
			k.partial[n.Ref] = waiter{n, d.Reason, d.Message}
		}
		pending := k.unwrittenFor(n.Ref)
		g, written := Result{MissingFamily: d.MissingFamily, Reason: d.Reason, Message: d.Message}, true
		for _, s := range d.Steps {
			g.Entries = append(g.Entries, s.Entry)
			if r := k.objects[s.Entry.Name]; r != nil {
				g.Version = max(g.Version, r.version)
			} else {
				written = false
			}
			if _, ok := k.unwritten[s.Entry.Name]; ok && !slices.Contains(pending, s.Entry.Name) {
				pending = append(pending, s.Entry.Name) // Another LoadBalancer on this address has a pending write.
			}
		}
		k.unlockAndNotify()

		for _, name := range pending {
			wrote, err := k.write(ctx, name)
			if err != nil {
				return Result{}, err
			}
			fresh = fresh || wrote && slices.ContainsFunc(d.Steps, func(s ipam.Step) bool { return s.Entry.Name == name })
		}
		if len(pending) > 0 {
			continue // A write may have conflicted, so choose the addresses again.
		}
		for _, e := range d.Surplus {
			if err := k.RemoveHolder(ctx, e.Name, n.Ref); err != nil {
				return Result{}, err
			}
		}
		if written {
			g.Written = fresh
			return g, nil
		}
	}
	return Result{}, fmt.Errorf("allocating an address for %s: %w", n.Ref, errTooManyConflicts)
}

// foreignPools returns the AddressPools that a Tenant's request names but may not use. A pool is foreign if
// some class lists it, but neither the request's class nor another class with the same proxy pool does.
// Without this check, a Tenant could use up the addresses of classes that it may not use.
func (k *Allocator) foreignPools(n ipam.Request) (foreign []string) {
	if n.Owner.Tenant == "" || k.Classes == nil {
		return nil
	}

	var own, others []string
	for class := range tenancy.Items(k.Classes()) {
		sameProxies := class.Spec.Proxy != nil && class.Spec.Proxy.Pool == n.ProxyPool
		if class.Name == n.Class || sameProxies {
			own = append(own, class.Spec.AddressPools...)
		} else {
			others = append(others, class.Spec.AddressPools...)
		}
	}

	for _, pool := range n.Pools {
		if slices.Contains(others, pool) && !slices.Contains(own, pool) {
			foreign = append(foreign, pool)
		}
	}
	return foreign
}

// decide chooses addresses for request n, without allocating them. If several namespaces may share an
// address, it chooses more ports on that address only after all proxies have applied the latest version of
// the Address object. If unreachable proxies delay the request, the decision's message names them. The
// caller must hold k.mu.
func (k *Allocator) decide(n ipam.Request) ipam.Decision {
	n.ForeignPools = k.foreignPools(n)
	var lagging []string
	d := k.allocations.Decide(n, func(e ipam.Entry) bool {
		_, pending := k.unwritten[e.Name] // Proxies cannot have applied a change that exists only in memory.
		if r := k.objects[e.Name]; r != nil && !pending && k.Applied(e.ProxyPool, r.version) {
			return true
		}
		if r := k.objects[e.Name]; r != nil && k.Unreachable != nil {
			lagging = append(lagging, k.Unreachable(e.ProxyPool, r.version)...)
		}
		k.awaitingProxies = true
		return false
	})
	blocking := k.blocked.proxies(d.AwaitedReleases...)
	if d.Reason == clusterv1.ReasonPending {
		blocking = lagging
	}
	d.Message = withBlockingProxies(d.Message, blocking)

	for _, w := range d.Wants {
		k.changedPools[w.Pool] = struct{}{}
	}
	if d.IsPending() {
		for _, a := range k.allocations.Resolve(n).Published {
			k.published[a] = true
		}
	}
	return d
}

// swap resolves a deadlock in which LoadBalancers of one tenant request each other's addresses: A holds X
// and requests Y, while B holds Y and requests X. If n is part of such a cycle, swap exchanges the
// addresses in memory and returns true.
//
// The Addresses are written one by one. If only some writes succeed, one LoadBalancer holds two addresses,
// and then releases the one that another waits for. The caller must hold k.mu.
func (k *Allocator) swap(n ipam.Request) bool {
	entries := k.allocations.Swap(n, func(r ipam.Ref) (ipam.Request, bool) {
		w, ok := k.partial[r]
		return w.Request, ok
	})
	for _, e := range entries {
		k.put(e)
		k.markUnwritten(e.Name, n.Ref)
		k.toEnqueue = append(k.toEnqueue, e.Holders[0].Ref)
	}
	return len(entries) > 0
}

// Release releases all addresses of a LoadBalancer. If it returns nil, the release is persisted.
func (k *Allocator) Release(ctx context.Context, ref ipam.Ref) error {
	return k.releaseFor(ctx, ref, servedByProxies, servedByProvider)
}

// Move stops this hub from reallocating the addresses of a LoadBalancer that clusterctl has moved
// to another hub, where the addresses are still in use. It sets the
// phase of each Address to Moved, unless another LoadBalancer shares it, and returns the names of
// the moved Addresses. They stay reserved until an administrator deletes them.
func (k *Allocator) Move(ctx context.Context, ref ipam.Ref) (moved []string, err error) {
	for range maxAttempts {
		k.mu.Lock()
		pending := k.unwrittenFor(ref)
		moved = nil
		for _, e := range k.allocations.HeldBy(ref) {
			switch {
			case e.Phase == ipam.Allocated && len(e.Holders) == 1:
				e.Phase = ipam.Moved
				k.put(e)
				k.markUnwritten(e.Name, ref)
				pending = append(pending, e.Name)
			case e.Phase == ipam.Moved:
				moved = append(moved, e.Name)
			}
		}
		k.unlockAndNotify()
		if len(pending) == 0 {
			return moved, nil
		}
		for _, name := range pending {
			if _, err := k.write(ctx, name); err != nil {
				return nil, err
			}
		}
	}
	return nil, fmt.Errorf("marking the addresses of LoadBalancer %s as moved to another hub: %w", ref, errTooManyConflicts)
}

// RemoveHolder ends LoadBalancer ref's use of the named Address. If other LoadBalancers share the
// Address, it stays allocated to them. Otherwise, it enters phase Releasing.
func (k *Allocator) RemoveHolder(ctx context.Context, name string, ref ipam.Ref) error {
	return k.leave(ctx, name, ref, 0)
}

// leave implements RemoveHolder. If reservation is positive, it also reserves the address for ref for that
// long, so that a recreated LoadBalancer gets it back.
func (k *Allocator) leave(ctx context.Context, name string, ref ipam.Ref, reservation time.Duration) error {
	for range maxAttempts {
		k.mu.Lock()
		e, ok := k.allocations.Get(name)
		holder, holds := e.Holder(ref)
		if !ok || !holds || e.Phase != ipam.Allocated {
			_, pending := k.unwritten[name]
			k.unlockAndNotify()
			if !pending {
				return nil
			}
		} else {
			if reservation > 0 {
				k.allocations.Reserve(e.Pool, ipam.Reservation{
					Key: e.Key(), Holder: ref, Settings: holder.Settings, Since: now(), Until: now().Add(reservation),
				})
			}
			if len(e.Holders) > 1 {
				e = e.Without(ref)
			} else {
				e.Phase = ipam.Releasing
			}
			k.put(e)
			k.markUnwritten(name, ref)
			k.unlockAndNotify()
		}
		if _, err := k.write(ctx, name); err != nil {
			return err
		}
	}
	return fmt.Errorf("releasing address %s of LoadBalancer %s: %w", name, ref, errTooManyConflicts)
}

// write persists pending changes to an Address and reports whether it did. On a conflict, it
// discards them and reloads the object from the API server.
func (k *Allocator) write(ctx context.Context, name string) (bool, error) {
	lock := k.stripe(name)
	lock.Lock()
	defer lock.Unlock()

	k.mu.Lock()
	e, known := k.allocations.Get(name)
	_, pending := k.unwritten[name]
	r, claims := k.objects[name], k.adopted[name]
	public, external := k.publicOf(e)
	reservation, isReserved := k.allocations.ReservationFor(e)
	k.mu.Unlock()
	if !known || !pending {
		return false, nil
	}
	defer k.trackDeletions(name)()
	var written *v1alpha1.Address
	var err error
	switch {
	case r != nil:
		written = r.object.DeepCopy()
		written.Spec = toSpec(e, written.Spec.ReleasingSince)
		written.Spec.Public, written.Spec.External = public, external
		if e.Phase == ipam.Releasing {
			clearHolderAnnotations(written)
		}
		delete(written.Annotations, annotationReservedUntil)
		if isReserved {
			metav1.SetMetaDataAnnotation(&written.ObjectMeta, annotationReservedUntil, reservation.Until.UTC().Format(time.RFC3339))
		}
		if len(claims) > 0 {
			setAdoptedFrom(written, claims)
		}
		err = k.Client.Update(ctx, written)
	case e.Phase == ipam.Allocated:
		written = &v1alpha1.Address{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: toSpec(e, nil)}
		written.Spec.Public, written.Spec.External = public, external
		if len(claims) > 0 {
			setAdoptedFrom(written, claims)
		}
		err = k.Client.Create(ctx, written)
	default:
		// An earlier create may have succeeded without a response, so check the API server.
		return false, k.refresh(ctx, name)
	}
	switch {
	case err == nil:
		written.ManagedFields = nil
		k.mu.Lock()
		// The watch has already reported the object's deletion, so the response is outdated.
		if slices.Contains(k.inFlight[name], written.UID) {
			k.mu.Unlock()
			return false, k.refresh(ctx, name)
		}
		k.observe(written)
		if r := k.objects[name]; r != nil && r.object.ResourceVersion == written.ResourceVersion {
			k.syncEntry(r.object) // Clear the pending write here, because observe ignores an update that left the resource version unchanged.
		}
		k.unlockAndNotify()
		return true, nil
	case apierrors.IsAlreadyExists(err), apierrors.IsConflict(err), apierrors.IsNotFound(err):
		return false, k.refresh(ctx, name)
	case apierrors.IsInvalid(err):
		// Retrying an invalid object cannot succeed, so discard the in-memory allocation.
		if refreshErr := k.refresh(ctx, name); refreshErr != nil {
			return false, refreshErr
		}
		return false, fmt.Errorf("writing address %s: %w", name, err)
	}
	return false, fmt.Errorf("writing address %s: %w", name, err)
}

// PersistedAddresses returns the names of the Addresses held by a LoadBalancer that disappeared
// without releasing them. It first reloads entries with pending writes from the API server, because
// those writes may have failed.
func (k *Allocator) PersistedAddresses(ctx context.Context, ref ipam.Ref) ([]string, error) {
	for _, e := range k.HeldBy(ref) {
		if err := k.confirm(ctx, e.Name, ref); err != nil {
			return nil, err
		}
	}
	var out []string
	for _, e := range k.HeldBy(ref) {
		out = append(out, e.Name)
	}
	return out, nil
}

// confirm replaces the in-memory state of an Address with the API server's, if it has unsaved
// changes and belongs to LoadBalancer ref. It skips an Address that now belongs to another
// LoadBalancer, whose unsaved allocation would otherwise be lost.
func (k *Allocator) confirm(ctx context.Context, name string, ref ipam.Ref) error {
	lock := k.stripe(name)
	lock.Lock()
	defer lock.Unlock()
	k.mu.Lock()
	_, pending := k.unwritten[name]
	e, _ := k.allocations.Get(name)
	k.mu.Unlock()
	if _, holds := e.Holder(ref); !pending || !holds {
		return nil
	}
	return k.refresh(ctx, name)
}

// refresh replaces the in-memory state of an Address with the API server's. The allocator calls it when its
// own state may be wrong, for example after a write that conflicted or whose result is unknown.
func (k *Allocator) refresh(ctx context.Context, name string) error {
	defer k.trackDeletions(name)()
	a, err := k.get(ctx, name)
	if client.IgnoreNotFound(err) != nil {
		return fmt.Errorf("reading address %s: %w", name, err)
	}
	k.mu.Lock()
	// If the object was deleted during the read, read again.
	if err == nil && slices.Contains(k.inFlight[name], a.UID) {
		k.mu.Unlock()
		return k.refresh(ctx, name)
	}
	if err != nil {
		k.removeObject(name)
	} else {
		delete(k.tombstones, a.UID) // The object still exists.
		k.observe(a)
		if r := k.objects[name]; r != nil {
			k.syncEntry(r.object) // Discard any allocation that exists only in memory.
		}
	}
	k.unlockAndNotify()
	return nil
}

// Free deletes an Address so that it can be allocated again. The caller must ensure that no proxy
// still serves it.
func (k *Allocator) Free(ctx context.Context, a *v1alpha1.Address) error {
	lock := k.stripe(a.Name)
	lock.Lock()
	defer lock.Unlock()
	err := k.Client.Delete(ctx, a, client.Preconditions{UID: &a.UID, ResourceVersion: &a.ResourceVersion})
	switch {
	case err == nil, apierrors.IsNotFound(err):
		k.mu.Lock()
		if r := k.objects[a.Name]; r != nil && r.object.UID == a.UID {
			k.tombstones[a.UID] = struct{}{}
			k.removeObject(a.Name)
		}
		k.unlockAndNotify()
		return nil
	case apierrors.IsConflict(err):
		return k.refresh(ctx, a.Name)
	}
	return fmt.Errorf("freeing address %s: %w", a.Name, err)
}
