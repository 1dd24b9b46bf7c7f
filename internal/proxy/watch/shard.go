package watch

import (
	"context"
	"iter"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"k8s.io/apimachinery/pkg/util/sets"
)

// A proxy watches only its pool's shard of the hub. It acknowledges one resource version per kind, so each
// kind must remain a single ordered watch. A field selector cannot name alternatives, but it can exclude
// any number of values. The watches therefore exclude what belongs to other pools, and an object that the
// proxy knows nothing about, such as one of a new Tenant, always arrives.

// shardField is the field by which the watch of a kind excludes objects.
type shardField string

const (
	unsharded   shardField = ""
	byNamespace shardField = "metadata.namespace"
	byProxyPool shardField = "spec.proxyPool"
)

func (f shardField) valueOf(o Object) string {
	if f == byProxyPool {
		return o.(*v1alpha1.Address).Spec.ProxyPool
	}
	return o.GetNamespace()
}

// scope says what a proxy must watch. It is immutable. A set is nil until the kinds that it derives from
// have been listed.
type scope struct {
	// otherPools holds the proxy pools whose Addresses the proxy does not need, and otherNamespaces the
	// namespaces whose objects it does not need.
	otherPools, otherNamespaces sets.Set[string]
	// keyNamespaces holds the namespaces whose RouteCertificates the proxy reads. routeNamespaces holds
	// those among them that have Routes for its pool. keyNamespaces is incomplete while routeNamespaces is nil.
	keyNamespaces, routeNamespaces sets.Set[string]
	// replaced is closed when the Inbox has a newer scope.
	replaced chan struct{}
}

// excluded returns the values that the watch of r may exclude.
func (s *scope) excluded(r Resource) sets.Set[string] {
	switch kinds[r].shard {
	case byProxyPool:
		return s.otherPools
	case byNamespace:
		return s.otherNamespaces
	}
	return sets.New[string]()
}

// classUse is a namespace's use of a LoadBalancerClass.
type classUse struct{ namespace, class string }

// shardState is the part of an Inbox that derives the scope from the known objects.
type shardState struct {
	// pool is the proxy's pool, or "" if the Source sends all objects.
	pool  string
	scope *scope
	// scopeOutdated is true if an input of the scope has changed.
	scopeOutdated bool
	// holders counts the pool's Addresses by namespace, and routes counts all known Routes.
	holders map[string]int
	routes  map[classUse]int
	// missing holds, for each kind, the values that its known objects exclude.
	missing [NumResources]sets.Set[string]
	// widening is true while a kind lacks objects that the scope includes. coveredVersions holds the last
	// versions at which none did.
	widening        bool
	coveredVersions Versions
	// widened is true if widening has ended since the last call to Take.
	widened bool
}

// restrictTo makes the Inbox maintain the scope of a proxy pool. Call it before the first watch event.
func (in *Inbox) restrictTo(pool string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.pool = pool
	in.resetShard()
}

// resetShard forgets what was derived from the known objects. The caller must hold in.mu.
func (in *Inbox) resetShard() {
	in.shardState = shardState{
		pool:          in.pool,
		scope:         in.scope,
		scopeOutdated: true,
		holders:       map[string]int{},
		routes:        map[classUse]int{},
	}
	in.updateScope()
}

// countUse tracks which namespaces have Routes, or Addresses in this proxy's pool. That determines the scope,
// which is the part of the hub that the proxy must watch, so countUse marks the scope as outdated if it may
// have changed. n is 1 if o became known, and -1 if it was forgotten. o may be nil.
func (in *Inbox) countUse(o Object, n int) {
	changed := false
	switch o := o.(type) {
	case *v1alpha1.Tenant, *v1alpha1.LoadBalancerClass:
		changed = true
	case *v1alpha1.Route:
		changed = addCount(in.routes, classUse{o.Namespace, o.Spec.ClassName}, n)
	case *v1alpha1.Address:
		if o.Spec.ProxyPool != in.pool {
			return
		}
		for _, h := range o.Spec.Holders {
			if addCount(in.holders, h.Namespace, n) {
				changed = true
			}
		}
	}
	in.scopeOutdated = in.scopeOutdated || changed
}

// addCount adds n to a count, and reports whether this added or removed the key.
func addCount[K comparable](counts map[K]int, key K, n int) bool {
	before := len(counts)
	counts[key] += n
	if counts[key] == 0 {
		delete(counts, key)
	}
	return len(counts) != before
}

// updateScope recomputes the scope if it is outdated, and advances the versions that the proxy may
// acknowledge unless a watch still lacks objects of the scope. Call it, with in.mu held, after each change of
// the known objects or their versions.
func (in *Inbox) updateScope() {
	if in.scopeOutdated && in.pool != "" {
		in.replaceScope()
	}
	if !in.widening {
		in.coveredVersions = in.versions
	}
}

// replaceScope derives a new scope from the known objects, and wakes the watches that wait on the old one. If
// the new scope includes objects that a watch still excludes, it sets in.widening. The proxy then
// acknowledges no newer resource versions, because it has not seen all changes up to them.
func (in *Inbox) replaceScope() {
	classes := tenancy.ClassesByPool(valuesOf[*v1alpha1.LoadBalancerClass](in.known[Classes]))
	tenants := tenancy.TenantsByNamespace(valuesOf[*v1alpha1.Tenant](in.known[Tenants]))
	next := &scope{replaced: make(chan struct{})}

	if in.hasListed(Classes) {
		next.otherPools = in.otherPools(classes)
	}
	if in.hasListed(Classes, Tenants, Addresses) {
		next.otherNamespaces = in.otherNamespaces(classes, tenants)
	}
	if in.frozen != nil { // A backup may assign to another pool what this proxy still serves.
		next.otherPools = sets.New[string]()
		next.otherNamespaces = sets.New[string]()
	}
	if in.hasListed(Classes, Tenants) {
		next.keyNamespaces = in.keyNamespaces(classes, tenants)
	}
	if in.hasListed(Classes, Tenants, Routes) {
		next.routeNamespaces = in.routeNamespaces(classes, tenants)
	}

	wasWidening := in.widening
	in.widening = false
	for r := range NumResources {
		if !next.excluded(r).IsSuperset(in.missing[r]) {
			in.widening = true
		}
	}
	if wasWidening && !in.widening {
		in.widened = true
	}

	if in.scope != nil {
		close(in.scope.replaced)
	}
	in.scope = next
	in.scopeOutdated = false
}

func (in *Inbox) hasListed(resources ...Resource) bool {
	return !slices.ContainsFunc(resources, func(r Resource) bool { return in.versions[r] == "" })
}

// otherPools returns the proxy pools whose Addresses this proxy need not watch. The proxy must refuse load
// balancer addresses as targets, so it can skip another pool only if all classes of that pool publish their
// address ranges.
func (in *Inbox) otherPools(classes tenancy.PoolClasses) sets.Set[string] {
	lacksRanges := func(name string) bool { return len(in.class(name).Status.AddressRanges) == 0 }

	pools := sets.New[string]()
	for pool, names := range classes {
		if pool != in.pool && !slices.ContainsFunc(names, lacksRanges) {
			pools.Insert(pool)
		}
	}
	return pools
}

// otherNamespaces returns the namespaces whose objects this proxy need not watch: those of the Tenants that
// cannot use this pool and have no address in it. A Tenant that names a missing class is still watched; see
// isClassMissing.
func (in *Inbox) otherNamespaces(classes tenancy.PoolClasses, tenants map[string]*v1alpha1.Tenant) sets.Set[string] {
	namespaces := sets.New[string]()
	for namespace, t := range tenants {
		isRestricted := len(t.Spec.Classes) > 0 && !slices.ContainsFunc(t.Spec.Classes, in.isClassMissing)
		if isRestricted && !classes.Allows(t, in.pool) && in.holders[namespace] == 0 {
			namespaces.Insert(namespace)
		}
	}
	return namespaces
}

// keyNamespaces returns the namespaces whose RouteCertificates the proxy watches: those of the Tenants that
// may use this pool, and those with a Route whose class is in this pool or is missing.
func (in *Inbox) keyNamespaces(classes tenancy.PoolClasses, tenants map[string]*v1alpha1.Tenant) sets.Set[string] {
	namespaces := in.routeNamespaces(classes, tenants)
	for namespace, t := range tenants {
		if classes.Allows(t, in.pool) {
			namespaces.Insert(namespace)
		}
	}
	for use := range in.routes {
		if in.isClassMissing(use.class) && tenants[use.namespace].AllowsClass(use.class) {
			namespaces.Insert(use.namespace)
		}
	}
	return namespaces
}

// routeNamespaces returns the namespaces that have a Route with a class of this pool, and may use that class.
func (in *Inbox) routeNamespaces(classes tenancy.PoolClasses, tenants map[string]*v1alpha1.Tenant) sets.Set[string] {
	namespaces := sets.New[string]()
	for use := range in.routes {
		if slices.Contains(classes[in.pool], use.class) && tenants[use.namespace].AllowsClass(use.class) {
			namespaces.Insert(use.namespace)
		}
	}
	return namespaces
}

func (in *Inbox) class(name string) *v1alpha1.LoadBalancerClass {
	class, _ := in.known[Classes][Key{Name: name}].(*v1alpha1.LoadBalancerClass)
	return class
}

// isClassMissing reports whether the hub lacks a class. Such a class may belong to this pool, because the
// proxy keeps serving a class that was deleted while in use.
func (in *Inbox) isClassMissing(name string) bool { return in.class(name) == nil }

func valuesOf[T Object](objects map[Key]Object) iter.Seq[T] {
	return func(yield func(T) bool) {
		for _, o := range objects {
			if !yield(o.(T)) {
				return
			}
		}
	}
}

func (in *Inbox) currentScope() *scope {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.scope
}

// waitForScope blocks until the scope, which says which namespaces and pools this proxy must watch, satisfies
// a condition. It returns that scope, or the error of ctx. Watches use it to learn when they can start, and
// when their field selectors are outdated.
func (in *Inbox) waitForScope(ctx context.Context, satisfies func(*scope) bool) (*scope, error) {
	for {
		s := in.currentScope()
		if satisfies(s) {
			return s, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-s.replaced:
		}
	}
}

// rescope updates the known objects when the proxy's shard has changed, and the watch of r continues with a
// field selector that excludes other namespaces or pools. That watch sends no events for the difference, so
// rescope delivers added, the objects that only the previous watch excluded, and a deletion for each object
// that is now excluded. The caller must hold in.mu.
func (in *Inbox) rescope(r Resource, excluded sets.Set[string], added []Object) {
	b := listBatch(r, added, "")
	b.isList = false
	b.excluded = excluded

	isExcluded := func(o Object) bool { return o != nil && excluded.Has(kinds[r].shard.valueOf(o)) }
	buffered := in.waiting[r].objects
	for k, o := range in.known[r] {
		if isExcluded(o) && buffered[k] == nil && b.objects[k] == nil {
			b.objects[k] = nil
		}
	}
	for k, o := range buffered {
		if isExcluded(o) {
			b.objects[k] = nil
		}
	}
	in.deliver(r, b)
}
