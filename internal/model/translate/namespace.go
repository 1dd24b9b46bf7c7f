package translate

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/budget"
	"fairlead.dev/fairlead/internal/model/lb"
	"k8s.io/apimachinery/pkg/labels"
)

// namespace caches the objects of one namespace and the proxy configuration built from them.
type namespace struct {
	name          string
	tenant        *v1alpha1.Tenant
	loadBalancers map[string]*loadBalancer
	targetGroups  map[string]*targetGroup
	// routes is keyed by routeKey, as are its entries in dirty.
	routes map[string]*route
	// routeBudget decides which of the Routes are served.
	routeBudget *budget.Admission
	// dnsGroups holds the TargetGroups that have targets with only a DNS name.
	dnsGroups map[string]*targetGroup
	// admission is the result of applying the Tenant's target quota. admissionStale is true if it
	// must be recomputed.
	admission      Admission
	admissionStale bool
	// groupsByLabel indexes TargetGroups by each of their labels, as key=value.
	groupsByLabel map[string]map[string]*targetGroup
	// selections caches the targets of each LoadBalancer selector. selectionsByLabel indexes the same
	// entries by one label that the selector requires.
	selections        map[string]*targetSelection
	selectionsByLabel map[string]map[string]*targetSelection

	// The LoadBalancers and selectors whose cached results are out of date.
	dirty           map[string]bool
	dirtySelections map[string]*targetSelection

	// base is the desired configuration. snapshot leaves out the changes that the data plane does not
	// support, and served also leaves out the forbidden targets. Each is nil if empty.
	base     *lb.Snapshot
	snapshot *lb.Snapshot
	served   *lb.Snapshot
	// claims holds the target addresses in snapshot.
	claims map[netip.Addr]targetClaim
	// retained holds the previous target selector of each LoadBalancer whose update the data plane
	// rejected. The previously selected targets still receive traffic.
	retained map[string]*targetSelection
	// problemsChanged is true if a TargetGroup's validation problems changed since the last rebuild.
	problemsChanged bool
	// neededNames holds the sorted, unique DNS names in the selected TargetGroups.
	neededNames []string
}

type loadBalancer struct {
	object *clusterv1.LoadBalancer
	outputs
}

func newNamespace(name string) *namespace {
	return &namespace{
		name: name, routes: map[string]*route{}, loadBalancers: map[string]*loadBalancer{}, targetGroups: map[string]*targetGroup{},
		groupsByLabel: map[string]map[string]*targetGroup{}, selections: map[string]*targetSelection{}, selectionsByLabel: map[string]map[string]*targetSelection{},
		dnsGroups: map[string]*targetGroup{}, dirty: map[string]bool{}, dirtySelections: map[string]*targetSelection{},
		routeBudget: budget.NewAdmission(),
	}
}

// empty reports whether the namespace has no state and can be dropped.
func (n *namespace) empty() bool {
	return len(n.loadBalancers)+len(n.routes)+len(n.targetGroups)+len(n.selections)+len(n.dirty)+len(n.dirtySelections) == 0 && n.base == nil && n.snapshot == nil
}

// setLoadBalancer updates a LoadBalancer, or removes it if l is nil. It reports whether the
// namespace's configuration must be rebuilt.
func (n *namespace) setLoadBalancer(name string, l *clusterv1.LoadBalancer) bool {
	n.markRoutesOfChangedPorts(name, l)

	old := n.loadBalancers[name]
	switch {
	case l == nil && old == nil:
		return false
	case l == nil:
		old.object = nil
	case old == nil:
		n.loadBalancers[name] = &loadBalancer{object: l}
	default:
		same := old.object != nil && equalInputs(old.object, l)
		old.object = l
		if same {
			return false
		}
	}
	n.dirty[name] = true
	return true
}

// setTenant sets the namespace's Tenant, which may be nil. names maps the DNS names of targets to
// their resolved addresses.
func (n *namespace) setTenant(t *v1alpha1.Tenant, names map[string][]netip.Addr) {
	previous := allowlistFor(n.tenant)
	n.tenant, n.admissionStale = t, true
	for name := range n.loadBalancers {
		n.dirty[name] = true
	}
	if now := allowlistFor(t); !previous.equal(now) {
		for name, g := range maps.Clone(n.targetGroups) {
			n.putTargetGroup(name, parseTargetGroup(g.object, now, n.admission, names))
		}
	}
}

// setTargetGroup updates a TargetGroup, or removes it if g is nil. It reports whether the
// namespace's configuration must be rebuilt.
func (n *namespace) setTargetGroup(name string, g *v1alpha1.TargetGroup, names map[string][]netip.Addr) bool {
	var next *targetGroup
	if g != nil {
		next = parseTargetGroup(g, allowlistFor(n.tenant), n.admission, names)
	}
	n.admissionStale = n.admissionStale || n.tenant != nil && n.tenant.Spec.Quota != nil && n.tenant.Spec.Quota.Targets != nil
	return n.putTargetGroup(name, next) || n.admissionStale
}

// admit recomputes which targets fit in the Tenant's quota, if the previous result is stale. It then parses
// the TargetGroups whose share has changed again, so that the proxy does not serve targets beyond the quota.
// names holds the resolved addresses of DNS targets.
func (n *namespace) admit(names map[string][]netip.Addr) {
	if !n.admissionStale {
		return
	}
	n.admissionStale = false
	groups := make([]*v1alpha1.TargetGroup, 0, len(n.targetGroups))
	for _, g := range n.targetGroups {
		groups = append(groups, g.object)
	}
	previous := n.admission
	n.admission = Admit(groups, n.tenant)
	if n.admission.equal(previous) {
		return
	}
	for _, g := range groups {
		if previous.differsFor(n.admission, g) {
			n.putTargetGroup(g.Name, parseTargetGroup(g, allowlistFor(n.tenant), n.admission, names))
		}
	}
}

// putTargetGroup stores a parsed TargetGroup, or removes it if next is nil, and reports whether the namespace must
// be translated again. It invalidates the cached targets of matching selectors, unless the new version has
// equivalent targets and the same labels.
func (n *namespace) putTargetGroup(name string, next *targetGroup) bool {
	old := n.targetGroups[name]
	if old == nil && next == nil {
		return false
	}
	n.problemsChanged = n.problemsChanged || !slices.Equal(problemsOf(old), problemsOf(next))
	delete(n.dnsGroups, name)
	if next != nil && len(next.names) > 0 {
		n.dnsGroups[name] = next
	}
	if old != nil && next != nil && old.equivalent(next) && maps.Equal(old.object.Labels, next.object.Labels) {
		n.targetGroups[name] = next
		for k, v := range next.object.Labels {
			n.groupsByLabel[k+"="+v][name] = next
		}
		return n.problemsChanged || !maps.Equal(old.object.Status.FirstSeen, next.object.Status.FirstSeen) ||
			!slices.Equal(old.unresolved, next.unresolved) || !slices.Equal(old.names, next.names)
	}
	if old != nil {
		delete(n.targetGroups, name)
		for k, v := range old.object.Labels {
			remove(n.groupsByLabel, k+"="+v, name)
		}
		n.markSelectionsDirty(old.object.Labels)
	}
	if next != nil {
		n.targetGroups[name] = next
		for k, v := range next.object.Labels {
			insert(n.groupsByLabel, k+"="+v, name, next)
		}
		n.markSelectionsDirty(next.object.Labels)
	}
	return true
}

func problemsOf(g *targetGroup) []lb.Problem {
	if g == nil {
		return nil
	}
	return g.problems
}

// markSelectionsDirty invalidates the cached targets of every selector that matches the labels l.
func (n *namespace) markSelectionsDirty(l map[string]string) {
	touch := func(cs map[string]*targetSelection) {
		for key, c := range cs {
			if c.selector.Matches(labels.Set(l)) {
				n.dirtySelections[key] = c
			}
		}
	}
	touch(n.selectionsByLabel[""])
	for k, v := range l {
		touch(n.selectionsByLabel[k+"="+v])
	}
}

// candidates returns a new slice of the TargetGroups that may match selector c. The caller must
// still check their labels.
func (n *namespace) candidates(c *targetSelection) []*targetGroup {
	from := n.targetGroups
	switch {
	case c.key == nothingKey:
		return nil
	case c.indexLabel != "":
		from = n.groupsByLabel[c.indexLabel]
	}
	return slices.Collect(maps.Values(from))
}

// selectionFor returns the cached targets of a selector, computing them on first use.
func (n *namespace) selectionFor(s labels.Selector) *targetSelection {
	key := selectionKey(s)
	if c := n.selections[key]; c != nil {
		return c
	}
	c := &targetSelection{key: key, selector: s, indexLabel: requiredLabel(s), users: map[string]bool{}}
	n.selections[key] = c
	insert(n.selectionsByLabel, c.indexLabel, key, c)
	c.resolve(n.candidates(c))
	return c
}

// dropIfUnused removes a selector's cached targets once nothing uses them.
func (n *namespace) dropIfUnused(c *targetSelection) {
	if len(c.users) == 0 && !c.retained {
		delete(n.selections, c.key)
		delete(n.dirtySelections, c.key)
		remove(n.selectionsByLabel, c.indexLabel, c.key)
	}
}

func insert[V any](m map[string]map[string]V, k, name string, v V) {
	if m[k] == nil {
		m[k] = map[string]V{}
	}
	m[k][name] = v
}

func remove[V any](m map[string]map[string]V, k, name string) {
	delete(m[k], name)
	if len(m[k]) == 0 {
		delete(m, k)
	}
}
