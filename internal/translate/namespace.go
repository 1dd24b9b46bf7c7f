package translate

import (
	"maps"
	"net/netip"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/lb"
	"k8s.io/apimachinery/pkg/labels"
)

// namespace caches the objects of one namespace and their translation.
type namespace struct {
	name          string
	tenant        *v1alpha1.Tenant
	loadBalancers map[string]*loadBalancer
	targetGroups  map[string]*targetGroup
	// dnsGroups holds the TargetGroups that have targets with only a DNS name.
	named map[string]*targetGroup
	// admission is the result of applying the Tenant's target quota. admissionStale is true if it
	// must be recomputed.
	admission Admission
	recount   bool
	// groupsByLabel indexes TargetGroups by each of their labels, as key=value.
	byPair map[string]map[string]*targetGroup
	// selections is keyed by selector. selectionsByLabel indexes them by their indexLabel.
	choices       map[string]*choice
	choicesByPair map[string]map[string]*choice

	// The LoadBalancers and selections that must be recomputed.
	dirty        map[string]bool
	dirtyChoices map[string]*choice

	// base is the desired configuration, and snapshot is the result of applying the data plane's
	// check to it. Each is nil if empty.
	base     *lb.Snapshot
	snapshot *lb.Snapshot
	// retained holds the selections that snapshot uses while it differs from base.
	kept map[string]*choice
	// problemsChanged is true if a TargetGroup's problems changed since base was built.
	problemsChanged bool
	// neededNames holds the sorted, unique DNS names in the selected TargetGroups.
	wanted []string
}

type loadBalancer struct {
	object *clusterv1.LoadBalancer
	choice *choice
	outputs
}

func newNamespace(name string) *namespace {
	return &namespace{
		name: name, loadBalancers: map[string]*loadBalancer{}, targetGroups: map[string]*targetGroup{},
		byPair: map[string]map[string]*targetGroup{}, choices: map[string]*choice{}, choicesByPair: map[string]map[string]*choice{},
		named: map[string]*targetGroup{}, dirty: map[string]bool{}, dirtyChoices: map[string]*choice{},
	}
}

// empty reports whether the namespace has no state and can be dropped.
func (n *namespace) empty() bool {
	return len(n.loadBalancers)+len(n.targetGroups)+len(n.choices)+len(n.dirty)+len(n.dirtyChoices) == 0 && n.base == nil && n.snapshot == nil
}

// setLoadBalancer updates a LoadBalancer, or removes it if l is nil. It reports whether a rebuild
// is needed.
func (n *namespace) setLoadBalancer(name string, l *clusterv1.LoadBalancer) bool {
	old := n.loadBalancers[name]
	switch {
	case l == nil && old == nil:
		return false
	case l == nil:
		old.object = nil
	case old == nil:
		n.loadBalancers[name] = &loadBalancer{object: l}
	default:
		same := old.object != nil && servedAlike(old.object, l)
		old.object = l
		if same {
			return false
		}
	}
	n.dirty[name] = true
	return true
}

// setTenant sets the namespace's Tenant, which may be nil. names holds the DNS results.
func (n *namespace) setTenant(t *v1alpha1.Tenant, names map[string][]netip.Addr) {
	was := reachOf(n.tenant)
	n.tenant, n.recount = t, true
	for name := range n.loadBalancers {
		n.dirty[name] = true
	}
	if now := reachOf(t); !was.equal(now) {
		for name, g := range maps.Clone(n.targetGroups) {
			n.putTargetGroup(name, readTargetGroup(g.object, now, n.admission, names))
		}
	}
}

// setTargetGroup updates a TargetGroup, or removes it if g is nil. It reports whether a rebuild is
// needed.
func (n *namespace) setTargetGroup(name string, g *v1alpha1.TargetGroup, names map[string][]netip.Addr) bool {
	var next *targetGroup
	if g != nil {
		next = readTargetGroup(g, reachOf(n.tenant), n.admission, names)
	}
	n.recount = n.recount || n.tenant != nil && n.tenant.Spec.Quota != nil && n.tenant.Spec.Quota.Targets != nil
	return n.putTargetGroup(name, next) || n.recount
}

// admit reapplies the Tenant's target quota if the previous result is stale.
func (n *namespace) admit(names map[string][]netip.Addr) {
	if !n.recount {
		return
	}
	n.recount = false
	groups := make([]*v1alpha1.TargetGroup, 0, len(n.targetGroups))
	for _, g := range n.targetGroups {
		groups = append(groups, g.object)
	}
	was := n.admission
	if n.admission = Admit(groups, n.tenant); n.admission.equal(was) {
		return
	}
	for _, g := range groups {
		if was.concerns(n.admission, g) {
			n.putTargetGroup(g.Name, readTargetGroup(g, reachOf(n.tenant), n.admission, names))
		}
	}
}

func (n *namespace) putTargetGroup(name string, next *targetGroup) bool {
	old := n.targetGroups[name]
	if old == nil && next == nil {
		return false
	}
	n.problemsChanged = n.problemsChanged || !slices.Equal(problemsOf(old), problemsOf(next))
	delete(n.named, name)
	if next != nil && len(next.names) > 0 {
		n.named[name] = next
	}
	if old != nil && next != nil && old.sendsLike(next) && maps.Equal(old.object.Labels, next.object.Labels) {
		n.targetGroups[name] = next
		for k, v := range next.object.Labels {
			n.byPair[k+"="+v][name] = next
		}
		return n.problemsChanged || !slices.Equal(old.absent, next.absent) || !slices.Equal(old.names, next.names)
	}
	if old != nil {
		delete(n.targetGroups, name)
		for k, v := range old.object.Labels {
			remove(n.byPair, k+"="+v, name)
		}
		n.touchChoices(old.object.Labels)
	}
	if next != nil {
		n.targetGroups[name] = next
		for k, v := range next.object.Labels {
			insert(n.byPair, k+"="+v, name, next)
		}
		n.touchChoices(next.object.Labels)
	}
	return true
}

func problemsOf(g *targetGroup) []lb.Problem {
	if g == nil {
		return nil
	}
	return g.problems
}

// markSelectionsDirty marks the selections that match the given TargetGroup labels.
func (n *namespace) touchChoices(l map[string]string) {
	touch := func(cs map[string]*choice) {
		for key, c := range cs {
			if c.selector.Matches(labels.Set(l)) {
				n.dirtyChoices[key] = c
			}
		}
	}
	touch(n.choicesByPair[""])
	for k, v := range l {
		touch(n.choicesByPair[k+"="+v])
	}
}

// candidates returns a new slice with a superset of the TargetGroups that c matches.
func (n *namespace) candidates(c *choice) []*targetGroup {
	from := n.targetGroups
	switch {
	case c.key == nothingKey:
		return nil
	case c.pair != "":
		from = n.byPair[c.pair]
	}
	return slices.Collect(maps.Values(from))
}

// selectionFor returns the selection for a selector, creating it if necessary.
func (n *namespace) choose(s labels.Selector) *choice {
	key := selectionKey(s)
	if c := n.choices[key]; c != nil {
		return c
	}
	c := &choice{key: key, selector: s, pair: pair(s), users: map[string]bool{}}
	n.choices[key] = c
	insert(n.choicesByPair, c.pair, key, c)
	c.resolve(n.candidates(c))
	return c
}

// dropIfUnused removes a selection that has no users and is not retained.
func (n *namespace) forget(c *choice) {
	if len(c.users) == 0 && !c.kept {
		delete(n.choices, c.key)
		delete(n.dirtyChoices, c.key)
		remove(n.choicesByPair, c.pair, c.key)
	}
}

func insert[V any](m map[string]map[string]V, k, name string, v V) {
	if m[k] == nil {
		m[k] = map[string]V{}
	}
	m[k][name] = v
}

func remove[V any](m map[string]map[string]V, k, name string) {
	if delete(m[k], name); len(m[k]) == 0 {
		delete(m, k)
	}
}
