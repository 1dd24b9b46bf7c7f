package recovery

import (
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/policy"
	"fairlead.dev/fairlead/internal/proxy/watch"
)

// Store holds the objects that are built from: the hub's, but for what is
// held although the hub has it no more, and for what is frozen (freeze.go).
// One goroutine uses it.
type Store struct {
	pool  string
	shown watch.Objects
	// held are shown, and the hub has them no more.
	held [watch.NumResources]map[watch.Key]bool
	// granted counts the Addresses that the ledger grants here to a LoadBalancer, grantedIn those of a namespace.
	granted   map[watch.Key]int
	grantedIn map[string]int
	// epoch is the last one that was adopted.
	epoch int64
	// witnessed is that in which it thawed last; 0: it never did, or serves nothing of before.
	witnessed int64
	catchUp
}

// NewStore shows what a file holds; saved may be empty. It shows nothing of the hub before that is complete.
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

// show makes a change shown.
func (p *Store) show(c watch.Change) {
	if c.Resource == watch.Addresses {
		p.count(p.shown[watch.Addresses][c.Key], -1)
		p.count(c.Object, 1)
	}
	p.shown.Apply(c)
}

// count adds what an Address grants to LoadBalancers.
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

// grants are the holders to which an Address is granted in a pool of proxies; o may be nil.
func grants(o watch.Object, pool string) []v1alpha1.Holder {
	a, _ := o.(*v1alpha1.Address)
	if a == nil || a.DeletionTimestamp != nil || a.Spec.ProxyPool != pool ||
		a.Spec.Phase != v1alpha1.AddressGranted && a.Spec.Phase != v1alpha1.AddressMoved {
		return nil
	}
	return a.Spec.Holders
}

// follow shows what the hub says, but for what is held. It returns what is shown otherwise now.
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
				p.held[r][c.Key] = true // Whether it stays so is asked once it is known what else is gone.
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

// holds says that an object that is shown stays so, though the hub has it no more. In a healthy hub none does: finalizers
// see to it that the ledger lets go of a LoadBalancer before it is gone, and that classes and Tenants are not in use.
func (p *Store) holds(r watch.Resource, k watch.Key) bool {
	switch r.Retention() {
	case watch.RetainWhileAllocated: // The ledger has the last word.
		return p.granted[k] > 0 && p.shown[r][k].GetDeletionTimestamp() == nil
	case watch.RetainWithLoadBalancers: // It goes with what sends to it.
		return p.holdsIn(k.Namespace) || watch.IsMoving(p.shown[r][k]) && p.grantedIn[k.Namespace] > 0
	case watch.RetainWhileClassInUse:
		for lb := range p.granted {
			if l, ok := p.shown[watch.LoadBalancers][lb].(*clusterv1.LoadBalancer); ok && (l.Spec.ClassName == k.Name || l.Spec.ClassName == "") {
				return true
			}
		}
	case watch.RetainWhileTenantInUse: // Without it the namespace would be the hub operator's own, which may do more.
		t := p.shown[r][k].(*v1alpha1.Tenant)
		return p.grantedIn[t.NamespaceName()] > 0 && !p.hasTenant(t.NamespaceName())
	}
	return false
}

// hasTenant says that the hub has a Tenant of a namespace.
func (p *Store) hasTenant(namespace string) bool {
	for k, x := range p.shown[watch.Tenants] {
		if !p.held[watch.Tenants][k] && x.(*v1alpha1.Tenant).NamespaceName() == namespace {
			return true
		}
	}
	return false
}

// holdsIn says that a LoadBalancer of a namespace is held.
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

// highestEpoch is the highest that Tenants speak of.
func highestEpoch(o *watch.Objects) (n int64) {
	for _, x := range o[watch.Tenants] {
		n = max(n, x.(*v1alpha1.Tenant).Status.HubEpoch)
	}
	return n
}

// covers says that all of want is among have.
func covers(have, want []string) bool {
	return !slices.ContainsFunc(want, func(p string) bool { return !slices.Contains(have, p) })
}
