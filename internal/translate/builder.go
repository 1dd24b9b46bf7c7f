package translate

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/policy"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Builder translates objects incrementally, with the same result as Build. It is not safe for
// concurrent use, but the Configs that it returns are immutable and can be shared.
type Builder struct {
	opts       Options
	classes    map[string]*v1alpha1.LoadBalancerClass
	tenants    map[string]*v1alpha1.Tenant
	namespaces map[string]*namespace
	ledger     *ledger
	// dirty holds the namespaces that the next call to Config must rebuild.
	dirty   map[string]*namespace
	program *lb.Program
	// names maps DNS names to their addresses. neededNames lists the names that each tenant's targets
	// use.
	names         map[string][]netip.Addr
	wanted        map[lb.TenantID][]string
	wantedChanged bool
}

// New returns a Builder without objects.
func New(opts Options) *Builder {
	return &Builder{
		opts: opts, classes: map[string]*v1alpha1.LoadBalancerClass{}, tenants: map[string]*v1alpha1.Tenant{},
		namespaces: map[string]*namespace{}, ledger: newLedger(opts.ProxyPool, opts.Addresses), dirty: map[string]*namespace{},
		program: &lb.Program{Tenants: map[lb.TenantID]*lb.Snapshot{}},
	}
}

// Set adds or updates a *LoadBalancer, *TargetGroup, *LoadBalancerClass, *Address or *Tenant, and
// ignores other types. The caller must not modify the object afterwards.
func (b *Builder) Set(o metav1.Object) { b.update(o, false) }

// Delete removes the object with the same type, namespace and name as o.
func (b *Builder) Delete(o metav1.Object) { b.update(o, true) }

func (b *Builder) update(o metav1.Object, gone bool) {
	switch o := o.(type) {
	case *clusterv1.LoadBalancer:
		if o == nil {
			return
		}
		if n := b.namespace(o.Namespace, gone); n != nil && n.setLoadBalancer(o.Name, unless(gone, o)) {
			b.dirty[n.name] = n
		}
	case *v1alpha1.TargetGroup:
		if o == nil {
			return
		}
		if n := b.namespace(o.Namespace, gone); n != nil && n.setTargetGroup(o.Name, unless(gone, o), b.names) {
			b.dirty[n.name] = n
		}
	case *v1alpha1.Address:
		if o == nil {
			return
		}
		for h := range b.ledger.set(o.Name, unless(gone, o)) {
			if n := b.namespaces[h.namespace]; n != nil && n.loadBalancers[h.name] != nil {
				n.dirty[h.name] = true
				b.dirty[n.name] = n
			}
		}
	case *v1alpha1.LoadBalancerClass:
		if o != nil {
			b.setClass(o.Name, unless(gone, o))
		}
	case *v1alpha1.Tenant:
		if o != nil {
			b.setTenant(o.Name, unless(gone, o))
		}
	}
}

func unless[T any](gone bool, o *T) *T {
	if gone {
		return nil
	}
	return o
}

// namespace returns the state of a namespace. If there is none, it creates it, or returns nil for a
// deletion.
func (b *Builder) namespace(name string, gone bool) *namespace {
	n := b.namespaces[name]
	if n == nil && !gone {
		n = newNamespace(name)
		n.tenant = policy.TenantOf(name, maps.Values(b.tenants))
		b.namespaces[name] = n
	}
	return n
}

func (b *Builder) setClass(name string, c *v1alpha1.LoadBalancerClass) {
	old := b.classes[name]
	if c == nil {
		delete(b.classes, name)
	} else {
		b.classes[name] = c
	}
	if old == nil && c == nil || old != nil && c != nil && reflect.DeepEqual(old.Spec, c.Spec) {
		return
	}
	for _, n := range b.namespaces {
		for lname, l := range n.loadBalancers {
			if l.object != nil && l.object.Spec.ClassName == name {
				n.dirty[lname] = true
				b.dirty[n.name] = n
			}
		}
	}
}

func (b *Builder) setTenant(name string, t *v1alpha1.Tenant) {
	old := b.tenants[name]
	if t == nil {
		delete(b.tenants, name)
	} else {
		b.tenants[name] = t
	}
	for _, x := range []*v1alpha1.Tenant{old, t} {
		if x == nil {
			continue
		}
		n := b.namespaces[x.NamespaceName()]
		if n == nil {
			continue
		}
		now := policy.TenantOf(n.name, maps.Values(b.tenants))
		if now == nil && n.tenant == nil || now != nil && n.tenant != nil && reflect.DeepEqual(now.Spec, n.tenant.Spec) {
			n.tenant = now
			continue
		}
		n.setTenant(now, b.names)
		b.dirty[n.name] = n
	}
}

// equalInputs reports whether a and b are equal in all fields that affect translation.
func servedAlike(a, b *clusterv1.LoadBalancer) bool {
	return (a.DeletionTimestamp == nil) == (b.DeletionTimestamp == nil) && reflect.DeepEqual(a.Spec, b.Spec)
}

// SetLastGood records the configuration in use. Frontends that the data plane rejects fall back to
// it.
func (b *Builder) SetLastGood(p *lb.Program) {
	b.opts.LastGood = p
	for name, n := range b.namespaces {
		if n.snapshot != n.base {
			b.dirty[name] = n
		}
	}
}

// Config returns the configuration for the current objects. It returns the previous pointer if
// nothing changed, and otherwise shares the unchanged parts with the previous result.
func (b *Builder) Program() *lb.Program {
	tenants := b.program.Tenants
	var edits []edit
	changed := false
	for name, n := range b.dirty {
		before := n.snapshot
		b.settle(n)
		if n.snapshot != before {
			if !changed {
				tenants, changed = maps.Clone(tenants), true
			}
			if n.snapshot == nil {
				delete(tenants, lb.TenantID(name))
			} else {
				tenants[lb.TenantID(name)] = n.snapshot
			}
			edits = appendEdits(edits, before, n.snapshot)
		}
		if n.empty() {
			delete(b.namespaces, name)
		}
	}
	clear(b.dirty)
	if changed {
		b.program = &lb.Program{Tenants: tenants, Listeners: applyEdits(b.program.Listeners, edits)}
	}
	return b.program
}

// syncNamespace rebuilds the dirty parts of a namespace.
func (b *Builder) settle(n *namespace) {
	var d delta
	n.admit(b.names)
	for _, c := range n.dirtyChoices {
		group, known := c.resolve(n.candidates(c))
		if group {
			d.groups = append(d.groups, c)
		}
		if known {
			for name := range c.users {
				n.dirty[name] = true
			}
		}
	}
	clear(n.dirtyChoices)
	for _, name := range slices.Sorted(maps.Keys(n.dirty)) {
		b.settleLoadBalancer(n, name, &d)
	}
	clear(n.dirty)
	n.rebuild(d)
	n.finish(b.opts)
	if len(n.named)+len(n.wanted) > 0 && n.settleNames() {
		b.wantedChanged = true
	}
}

// syncLoadBalancer translates one LoadBalancer and records the changes in d.
func (b *Builder) settleLoadBalancer(n *namespace, name string, d *delta) {
	l := n.loadBalancers[name]
	if l == nil {
		return
	}
	var next outputs
	var chosen *choice
	if l.object != nil {
		class := b.classes[l.object.Spec.ClassName]
		if ours(l.object, class, b.opts.ProxyPool) {
			problems := Validate(l.object, class, n.tenant)
			in := inputs{object: l.object, class: class, zone: b.opts.Zone}
			if _, refused := RefusalOfAll(problems); !refused {
				if s, err := Selector(l.object); err == nil {
					chosen = n.choose(s)
					in.selected = chosen.selected()
				}
				in.grants = b.ledger.grants(holder{n.name, name})
			}
			next = serve(in, problems)
		}
	}
	frontends, pools, problems := next.reuse(&l.outputs)
	if pools {
		d.pools = append(d.pools, poolDelta{l.pools, next.pools})
	}
	if frontends {
		d.frontends = append(d.frontends, frontendDelta{name, next.frontends})
	}
	d.problems = d.problems || problems
	d.move(n, l.choice, chosen, name, l.families, next.families)
	l.choice, l.outputs = chosen, next
	if l.object == nil {
		delete(n.loadBalancers, name)
	}
}
