package translate

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/skew"
	"fairlead.dev/fairlead/internal/model/tenancy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Builder translates objects incrementally, with the same result as Build. It is not safe for
// concurrent use, but the Configs that it returns are immutable and can be shared.
type Builder struct {
	opts        Options
	classes     map[string]*v1alpha1.LoadBalancerClass
	tenants     map[string]*v1alpha1.Tenant
	namespaces  map[string]*namespace
	allocations *allocationIndex
	targetRules targetRules
	public      publicSockets
	// clientSources has an entry for each Address behind an external load balancer.
	clientSources map[string]clientSource
	// delegations caches the hostname delegations. It is nil if they must be computed.
	delegations tenancy.Delegations
	// dirty holds the namespaces that the next call to Config must rebuild.
	dirty  map[string]*namespace
	config *lb.Config
	// dirtyPermissions holds the namespaces whose lb.Permission may have changed.
	dirtyPermissions map[string]bool
	// names maps DNS names to their addresses. neededNames lists the names that each tenant's targets
	// use.
	names              map[string][]netip.Addr
	neededNames        map[lb.TenantID][]string
	neededNamesChanged bool
}

// New returns a Builder without objects.
func New(opts Options) *Builder {
	return &Builder{
		opts: opts, classes: map[string]*v1alpha1.LoadBalancerClass{}, tenants: map[string]*v1alpha1.Tenant{},
		namespaces: map[string]*namespace{}, allocations: newAllocationIndex(opts.ProxyPool, opts.Addresses), dirty: map[string]*namespace{},
		targetRules: targetRules{addresses: map[string]netip.Addr{}, allocated: map[netip.Addr]int{}, users: map[netip.Addr][]*namespace{}, stale: map[string]*namespace{}},
		config:      &lb.Config{Tenants: map[lb.TenantID]*lb.Snapshot{}}, dirtyPermissions: map[string]bool{},
		public: newPublicSockets(), clientSources: map[string]clientSource{},
	}
}

// Set adds or updates a *LoadBalancer, *Route, *TargetGroup, *LoadBalancerClass, *Address or
// *Tenant, and ignores other types. The caller must not modify the object afterwards.
func (b *Builder) Set(o metav1.Object) { b.update(o, false) }

// Delete removes the object with the same type, namespace and name as o.
func (b *Builder) Delete(o metav1.Object) { b.update(o, true) }

// update records that a hub object was created, changed or deleted. It marks the affected namespaces as dirty, so
// that the next call of Config translates only what has changed.
func (b *Builder) update(o metav1.Object, deleted bool) {
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		if o == nil {
			return
		}
		if n := b.namespace(o.Namespace, deleted); n != nil && n.setLoadBalancer(o.Name, nilIf(deleted, o)) {
			b.dirty[n.name] = n
		}
	case *v1alpha1.Route:
		if o == nil {
			return
		}
		if n := b.namespace(o.Namespace, deleted); n != nil && n.setRoute(o.Name, nilIf(deleted, o)) {
			b.dirty[n.name] = n
		}
	case *v1alpha1.TargetGroup:
		if o == nil {
			return
		}
		if n := b.namespace(o.Namespace, deleted); n != nil && n.setTargetGroup(o.Name, nilIf(deleted, o), b.names) {
			b.dirty[n.name] = n
		}
	case *v1alpha1.Address:
		if o == nil {
			return
		}
		b.targetRules.setAddress(o.Name, nilIf(deleted, o), b.opts.Addresses)
		b.setPublicSockets(o.Name, nilIf(deleted, o))
		b.setClientSource(o.Name, nilIf(deleted, o))
		for h := range b.allocations.set(o.Name, nilIf(deleted, o)) {
			if n := b.namespaces[h.namespace]; n != nil && n.loadBalancers[h.name] != nil {
				n.dirty[h.name] = true
				b.dirty[n.name] = n
			}
		}
	case *v1alpha1.LoadBalancerClass:
		if o != nil {
			b.setClass(o.Name, nilIf(deleted, o))
		}
	case *v1alpha1.Tenant:
		if o != nil {
			b.setTenant(o.Name, nilIf(deleted, o))
		}
	}
}

func nilIf[T any](deleted bool, o *T) *T {
	if deleted {
		return nil
	}
	return o
}

// namespace returns the state of the named namespace, creating it if needed. If the caller is
// handling a deleted object, missing state is not created and the result is nil.
func (b *Builder) namespace(name string, deleted bool) *namespace {
	n := b.namespaces[name]
	if n == nil && !deleted {
		n = newNamespace(name)
		n.tenant = tenancy.TenantOf(name, maps.Values(b.tenants))
		b.namespaces[name] = n
	}
	return n
}

// setClass stores a LoadBalancerClass, or removes it if c is nil. If its spec has changed, the LoadBalancers and
// Routes of that class are marked for translation. A changed domain marks all Routes, because it can change which
// tenant may use a hostname.
func (b *Builder) setClass(name string, c *v1alpha1.LoadBalancerClass) {
	old := b.classes[name]
	if c == nil {
		delete(b.classes, name)
	} else {
		b.classes[name] = c
	}
	b.updateOtherRanges()
	b.updateAliasRanges()
	if old == nil && c == nil || old != nil && c != nil && reflect.DeepEqual(old.Spec, c.Spec) && skew.SameEffect(old, c) {
		return
	}
	domainChanged := classDomain(old) != classDomain(c)
	b.markRoutesDirty(func(_ *namespace, r *v1alpha1.Route) bool { return domainChanged || r.Spec.ClassName == name })
	for _, n := range b.namespaces {
		for lname, l := range n.loadBalancers {
			if l.object != nil && l.object.Spec.ClassName == name {
				n.dirty[lname] = true
				b.dirty[n.name] = n
			}
		}
	}
}

// setTenant stores a Tenant, or removes it if t is nil, and marks everything that depends on its quotas and
// permissions for translation. If the change affects which tenant may use a hostname, that includes the Routes of
// all namespaces.
func (b *Builder) setTenant(name string, t *v1alpha1.Tenant) {
	old := b.tenants[name]
	if t == nil {
		delete(b.tenants, name)
	} else {
		b.tenants[name] = t
	}
	if tenancy.DelegationsChanged(old, t) {
		b.markRoutesDirty(func(*namespace, *v1alpha1.Route) bool { return true })
	} else if t != nil && (!reflect.DeepEqual(old.Spec, t.Spec) || !skew.SameEffect(old, t)) {
		b.markRoutesDirty(func(n *namespace, _ *v1alpha1.Route) bool { return n.name == t.NamespaceName() })
	}
	for _, x := range []*v1alpha1.Tenant{old, t} {
		if x == nil {
			continue
		}
		b.dirtyPermissions[x.NamespaceName()] = true
		n := b.namespaces[x.NamespaceName()]
		if n == nil {
			continue
		}
		now := tenancy.TenantOf(n.name, maps.Values(b.tenants))
		if equalTenants(now, n.tenant) {
			n.tenant = now
			continue
		}
		n.setTenant(now, b.names)
		b.dirty[n.name] = n
		if system := b.namespaces[v1alpha1.SystemNamespace]; system != nil {
			b.targetRules.stale[system.name] = system // It may have copies of the Tenant's targets.
		}
	}
}

// equalTenants reports whether a and b are equal in all fields that affect translation. Both may be nil.
func equalTenants(a, b *v1alpha1.Tenant) bool {
	if a == nil || b == nil {
		return a == b
	}
	return tenancy.CompareAge(a, b) == 0 && reflect.DeepEqual(a.Spec, b.Spec) && skew.SameEffect(a, b) &&
		!tenancy.ExclusionsChanged(a, b)
}

// equalInputs reports whether a and b are equal in all fields that affect translation.
func equalInputs(a, b *clusterv1.LoadBalancer) bool {
	return (a.DeletionTimestamp == nil) == (b.DeletionTimestamp == nil) && reflect.DeepEqual(a.Spec, b.Spec) &&
		skew.SameEffect(a, b) && tenancy.IsTunnelEntry(a) == tenancy.IsTunnelEntry(b) &&
		ProbesDisabled(a) == ProbesDisabled(b)
}

// SetLastGood records the configuration in use. If the data plane rejects a change to a frontend,
// the frontend keeps its settings from p.
func (b *Builder) SetLastGood(p *lb.Config) {
	b.opts.LastGood = p
	for name, n := range b.namespaces {
		if n.snapshot != n.base {
			b.dirty[name] = n
		}
	}
}

// Config returns the configuration for the current objects. It returns the previous pointer if
// nothing changed, and otherwise shares the unchanged parts with the previous result.
func (b *Builder) Config() *lb.Config {
	tenants := b.config.Tenants
	var edits []edit
	changed := false
	for _, n := range b.dirty {
		b.syncNamespace(n)
		b.targetRules.updateClaims(n)
	}
	for name, n := range b.targetRules.stale {
		before := n.served
		n.served = b.adaptToEBPF(n, b.permitted(n))
		if n.served != before {
			if !changed {
				tenants, changed = maps.Clone(tenants), true
			}
			if n.served == nil {
				delete(tenants, lb.TenantID(name))
			} else {
				tenants[lb.TenantID(name)] = n.served
			}
			edits = appendEdits(edits, before, n.served)
			if !maps.Equal(forbiddenAddresses(before), forbiddenAddresses(n.served)) {
				b.dirtyPermissions[name] = true
			}
		}
		if n.empty() {
			delete(b.namespaces, name)
		}
	}
	clear(b.dirty)
	clear(b.targetRules.stale)
	if permissions, differ := b.syncPermissions(); changed || differ {
		b.config = &lb.Config{Tenants: tenants, Listeners: applyEdits(b.config.Listeners, edits), Permissions: permissions}
	}
	return b.config
}

// syncNamespace translates the objects of one hub namespace that are marked as dirty, and updates the namespace's
// Snapshot. It resolves targets first, because changed targets can make further LoadBalancers and Routes dirty.
func (b *Builder) syncNamespace(n *namespace) {
	var d delta
	n.admit(b.names)
	for _, c := range n.dirtySelections {
		groupChanged, summaryChanged := c.resolve(n.candidates(c))
		if groupChanged {
			d.groups = append(d.groups, c)
		}
		if summaryChanged {
			for name := range c.users {
				n.dirty[name] = true
			}
		}
	}
	clear(n.dirtySelections)
	b.admitRoutes(n)
	for _, name := range slices.Sorted(maps.Keys(n.dirty)) {
		if n.routes[name] != nil {
			b.syncRoute(n, name, &d)
		} else {
			b.syncLoadBalancer(n, name, &d)
		}
	}
	clear(n.dirty)
	n.rebuild(d)
	n.applyDataplaneCheck(b.opts)
	if len(n.dnsGroups)+len(n.neededNames) > 0 && n.syncNames() {
		b.neededNamesChanged = true
	}
}

// syncLoadBalancer translates a changed or deleted LoadBalancer into frontends and pools, and records in d
// what the namespace's next Snapshot must change. A LoadBalancer of another proxy pool produces nothing.
// Unchanged values keep their pointers, so that comparing configurations stays cheap.
func (b *Builder) syncLoadBalancer(n *namespace, name string, d *delta) {
	l := n.loadBalancers[name]
	if l == nil {
		return
	}
	var next outputs
	if l.object != nil {
		class := b.classes[l.object.Spec.ClassName]
		if belongsToPool(l.object, class, b.opts.ProxyPool) {
			problems := Validate(l.object, class, n.tenant)
			in := inputs{
				object:       l.object,
				class:        class,
				tenant:       n.tenant,
				proxy:        &b.opts,
				maxDrain:     maxDrainTimeout(n.tenant),
				selectionFor: n.selectionFor,
			}
			if _, rejected := Rejection(problems); !rejected {
				if s, err := Selector(l.object); err == nil {
					in.selected = n.selectionFor(s)
				}
				in.sockets = b.allocations.socketsOf(holder{n.name, name})
			}
			next = translateLoadBalancer(in, problems)
			b.identifyClients(l.object, &next)
		}
	}
	frontends, pools, problems := next.reuse(&l.outputs)
	if pools {
		d.pools = append(d.pools, poolDelta{l.pools, next.pools})
	}
	if frontends {
		d.frontends = append(d.frontends, frontendDelta{name, next.frontends})
	}
	if slices.EqualFunc(next.httpFrontends, l.httpFrontends, (*lb.Frontend).Equal) {
		next.httpFrontends = l.httpFrontends
	} else {
		d.httpFrontends = append(d.httpFrontends, frontendDelta{name, next.httpFrontends})
	}
	d.problems = d.problems || problems
	d.updateSelections(n, name, l.uses, next.uses)
	l.outputs = next
	if l.object == nil {
		delete(n.loadBalancers, name)
	}
}
