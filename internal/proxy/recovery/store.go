package recovery

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/policy"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Store holds the effective objects, from which the configuration is built. They match the hub's,
// except for objects that are retained after an unexpected deletion or frozen after a hub restore.
// A Store is not safe for concurrent use.
type Store struct {
	pool  string
	shown watch.Objects
	// retained marks the effective objects that no longer exist in the hub.
	held [watch.NumResources]map[watch.Key]bool
	// These maps count this proxy pool's allocated Addresses by LoadBalancer and by namespace.
	granted   map[watch.Key]int
	grantedIn map[string]int
	epoch     int64
	witnessed int64
	catchUp
}

// NewStore returns a Store with the objects from a checkpoint, which may be empty. The hub's
// objects take effect only after every kind is listed.
func NewStore(pool string, saved watch.Objects) *Store {
	p := &Store{pool: pool, shown: watch.NewObjects(), granted: map[watch.Key]int{}, grantedIn: map[string]int{}}
	for r := range p.held {
		p.held[r] = map[watch.Key]bool{}
	}
	for c := range saved.All {
		p.show(c)
	}
	return p
}

func (p *Store) show(c watch.Change) {
	if c.Resource == watch.Addresses {
		p.count(p.shown[watch.Addresses][c.Key], -1)
		p.count(c.Object, 1)
	}
	p.shown.Apply(c)
}

// count adds n to the allocation counts of the Address's holders.
func (p *Store) count(o watch.Object, n int) {
	for _, h := range grants(o, p.pool) {
		k := watch.Key{Namespace: h.Namespace, Name: h.Name}
		if p.granted[k] += n; p.granted[k] == 0 {
			delete(p.granted, k)
		}
		if p.grantedIn[h.Namespace] += n; p.grantedIn[h.Namespace] == 0 {
			delete(p.grantedIn, h.Namespace)
		}
	}
}

// holdersInPool returns the holders of an Address if it is allocated in the proxy pool. o may be
// nil.
func grants(o watch.Object, pool string) []v1alpha1.Holder {
	a, _ := o.(*v1alpha1.Address)
	if a == nil || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressGranted && a.Spec.Phase != v1alpha1.AddressMoved {
		return nil
	}
	return a.Spec.Holders
}

// applyChanges applies the hub's changes, except for deletions of objects that must be retained. It
// returns the changes that took effect.
func (p *Store) follow(changes []watch.Change) []watch.Change {
	var out []watch.Change
	show := func(c watch.Change) {
		delete(p.held[c.Resource], c.Key)
		p.show(c)
		out = append(out, c)
	}
	for r := range watch.NumResources {
		for _, c := range changes {
			switch {
			case c.Resource != r:
			case c.Object != nil:
				show(c)
			case p.shown[r][c.Key] != nil:
				p.held[r][c.Key] = true // The loop below decides, once all deletions are known.
			}
		}
		for k := range p.held[r] {
			if !p.holds(r, k) {
				show(watch.Change{Resource: r, Key: k, Object: nil})
			}
		}
	}
	return out
}

// shouldRetain reports whether to keep using an object that has disappeared from the hub. This is
// rare, because finalizers normally block the deletion of objects that are in use.
func (p *Store) holds(r watch.Resource, k watch.Key) bool {
	switch r.Retention() {
	case watch.RetainWhileAllocated:
		return p.granted[k] > 0 && p.shown[r][k].GetDeletionTimestamp() == nil
	case watch.RetainWithLoadBalancers:
		return p.holdsIn(k.Namespace) || watch.IsMoving(p.shown[r][k]) && p.grantedIn[k.Namespace] > 0
	case watch.RetainWhileClassInUse:
		for lb := range p.granted {
			if l, ok := p.shown[watch.LoadBalancers][lb].(*clusterv1.LoadBalancer); ok && (l.Spec.ClassName == k.Name || l.Spec.ClassName == "") {
				return true
			}
		}
	case watch.RetainWhileTenantInUse: // A namespace without a Tenant would be less restricted.
		t := p.shown[r][k].(*v1alpha1.Tenant)
		return p.grantedIn[t.NamespaceName()] > 0 && !p.hasTenant(t.NamespaceName())
	}
	return false
}

// hasTenant reports whether the hub has a Tenant for the namespace.
func (p *Store) hasTenant(namespace string) bool {
	for k, x := range p.shown[watch.Tenants] {
		if !p.held[watch.Tenants][k] && x.(*v1alpha1.Tenant).NamespaceName() == namespace {
			return true
		}
	}
	return false
}

// hasRetainedLoadBalancer reports whether any LoadBalancer in the namespace is retained.
func (p *Store) holdsIn(namespace string) bool {
	for k := range p.held[watch.LoadBalancers] {
		if k.Namespace == namespace {
			return true
		}
	}
	return false
}

// tenantsByNamespace returns the Tenants by their namespace.
func tenantsByNamespace(o *watch.Objects) map[string]*v1alpha1.Tenant {
	out := make(map[string]*v1alpha1.Tenant, len(o[watch.Tenants]))
	for _, x := range o[watch.Tenants] {
		t := x.(*v1alpha1.Tenant)
		if other := out[t.NamespaceName()]; other == nil || policy.CompareAge(t, other) < 0 {
			out[t.NamespaceName()] = t
		}
	}
	return out
}

// highestEpoch returns the highest status.hubEpoch of any Tenant.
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
