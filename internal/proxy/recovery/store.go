package recovery

import (
	"iter"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/tenancy"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Store holds the objects that the proxy's configuration is built from. They match the hub's,
// except that the Store keeps objects that were deleted while in use or lost in a hub restore. It
// is not safe for concurrent use.
type Store struct {
	pool      string
	effective watch.Objects
	// retained marks the objects that are still in use but no longer exist in the hub.
	retained [watch.NumResources]map[watch.Key]bool
	// These maps count this proxy pool's allocated Addresses by LoadBalancer and by namespace.
	allocated   map[watch.Key]int
	allocatedIn map[string]int
	// routesIn counts the Routes by namespace.
	routesIn      map[string]int
	epoch         int64
	resyncedEpoch int64
	resyncState
}

// NewStore returns a Store with the objects from a checkpoint, which may be empty. The Store uses
// them until the proxy has listed every kind from the hub.
func NewStore(pool string, saved watch.Objects) *Store {
	p := &Store{pool: pool, effective: watch.NewObjects(), allocated: map[watch.Key]int{}, allocatedIn: map[string]int{}, routesIn: map[string]int{}}
	for r := range p.retained {
		p.retained[r] = map[watch.Key]bool{}
	}
	for c := range saved.All {
		p.setEffective(c)
	}
	return p
}

// All yields the objects that the configuration is built from.
func (p *Store) All(yield func(watch.Change) bool) { p.effective.All(yield) }

// setEffective applies a change to the objects that the proxy serves, and updates the counts of Addresses and
// Routes.
func (p *Store) setEffective(c watch.Change) {
	if c.Resource == watch.Addresses {
		p.count(p.effective[watch.Addresses][c.Key], -1)
		p.count(c.Object, 1)
	}
	if c.Resource == watch.Routes {
		if p.effective[watch.Routes][c.Key] != nil {
			p.routesIn[c.Key.Namespace]--
		}
		if c.Object != nil {
			p.routesIn[c.Key.Namespace]++
		}
	}
	p.effective.Apply(c)
}

// count adds n to the address count of each LoadBalancer and namespace that uses Address o.
func (p *Store) count(o watch.Object, n int) {
	for _, h := range holdersInPool(o, p.pool) {
		k := watch.Key{Namespace: h.Namespace, Name: h.Name}
		p.allocated[k] += n
		if p.allocated[k] == 0 {
			delete(p.allocated, k)
		}
		p.allocatedIn[h.Namespace] += n
		if p.allocatedIn[h.Namespace] == 0 {
			delete(p.allocatedIn, h.Namespace)
		}
	}
}

// holdersInPool returns the LoadBalancers that use Address o. It returns nil if o is nil or is not
// allocated in the given proxy pool.
func holdersInPool(o watch.Object, pool string) []v1alpha1.Holder {
	a, _ := o.(*v1alpha1.Address)
	if a == nil || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressAllocated && a.Spec.Phase != v1alpha1.AddressMoved {
		return nil
	}
	return a.Spec.Holders
}

// applyChanges applies the hub's changes, except deletions of objects that still carry traffic. It
// returns the changes that took effect.
func (p *Store) applyChanges(changes []watch.Change) []watch.Change {
	var out []watch.Change
	apply := func(c watch.Change) {
		delete(p.retained[c.Resource], c.Key)
		p.setEffective(c)
		out = append(out, c)
	}
	for r := range watch.NumResources {
		for _, c := range changes {
			switch {
			case c.Resource != r:
			case c.Object != nil && !losesEffect(p.effective[r][c.Key], c.Object):
				apply(c)
			case p.effective[r][c.Key] != nil:
				p.retained[r][c.Key] = true // The loop below decides whether to keep the deleted object.
			}
		}
		for k := range p.retained[r] {
			if !p.shouldRetain(r, k) {
				apply(watch.Change{Resource: r, Key: k, Object: nil})
			}
		}
	}
	for _, k := range p.excessGroups(changes) {
		apply(watch.Change{Resource: watch.TargetGroups, Key: k})
	}
	return out
}

// losesEffect reports whether next replaces a Tenant that is in effect with one that is not. This
// counts as a deletion, so that traffic continues until the manager accepts a recreated Tenant.
func losesEffect(old, next watch.Object) bool {
	t, ok := old.(*v1alpha1.Tenant)
	return ok && t.InEffect() && tenancy.TenantEffectChanged(old, next)
}

// shouldRetain reports whether to keep using an object that has disappeared from the hub. This is
// rare, because finalizers normally block the deletion of objects that are in use.
func (p *Store) shouldRetain(r watch.Resource, k watch.Key) bool {
	switch r.Retention() {
	case watch.RetainWhileAllocated:
		return p.allocated[k] > 0 && p.effective[r][k].GetDeletionTimestamp() == nil
	case watch.RetainWithLoadBalancers:
		return p.hasRetainedLoadBalancer(k.Namespace) || watch.IsMoving(p.effective[r][k]) && p.allocatedIn[k.Namespace] > 0
	case watch.RetainWhileClassInUse:
		for lb := range p.allocated {
			if l, ok := p.effective[watch.LoadBalancers][lb].(*clusterv1.LoadBalancer); ok && (l.Spec.ClassName == k.Name || l.Spec.ClassName == "") {
				return true
			}
		}
	case watch.RetainWhileTenantInUse: // Dropping the Tenant would lift its restrictions, such as targetCIDRs.
		t := p.effective[r][k].(*v1alpha1.Tenant)
		return t.InEffect() && p.allocatedIn[t.NamespaceName()] > 0 && !p.hasTenant(t.NamespaceName())
	}
	return false
}

// hasTenant reports whether the hub has a Tenant for the namespace.
func (p *Store) hasTenant(namespace string) bool {
	var inHub []*v1alpha1.Tenant
	for k, x := range p.effective[watch.Tenants] {
		if !p.retained[watch.Tenants][k] {
			inHub = append(inHub, x.(*v1alpha1.Tenant))
		}
	}
	return tenancy.TenantOf(namespace, slices.Values(inHub)) != nil
}

func (p *Store) hasRetainedLoadBalancer(namespace string) bool {
	for k := range p.retained[watch.LoadBalancers] {
		if k.Namespace == namespace {
			return true
		}
	}
	return false
}

// tenantsIn iterates over the Tenants in o.
func tenantsIn(o *watch.Objects) iter.Seq[*v1alpha1.Tenant] {
	return func(yield func(*v1alpha1.Tenant) bool) {
		for _, x := range o[watch.Tenants] {
			if !yield(x.(*v1alpha1.Tenant)) {
				return
			}
		}
	}
}

func highestEpoch(o *watch.Objects) (n int64) {
	for _, x := range o[watch.Tenants] {
		n = max(n, x.(*v1alpha1.Tenant).Status.HubEpoch)
	}
	return n
}

// covers reports whether have contains every element of want.
func covers(have, want []string) bool {
	return !slices.ContainsFunc(want, func(p string) bool { return !slices.Contains(have, p) })
}
