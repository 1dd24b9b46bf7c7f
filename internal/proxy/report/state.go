package report

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/dataplane"
	"fairlead.dev/fairlead/internal/lb"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"fairlead.dev/fairlead/internal/translate"
)

// State is what runs after an Apply, whole: what the reporter speaks of. It
// is immutable.
type State struct {
	// Versions is the input vector of Program; empty while nothing of the hub's view was applied.
	Versions watch.Versions
	// FromHub: Program was built from a complete view of the hub, not from the file.
	FromHub bool
	// Frozen is how the hub has changed since; nil: it has not. Era is the hub's that Versions are of.
	Frozen     *recovery.Frozen
	Generation int
	Epoch      int64
	Fence      *v1alpha1.Fence
	// Leaving: nothing is served, as if fenced, because the proxy leaves.
	Leaving bool
	Program *lb.Program
	// Refused by the data plane, at Apply.
	Refused []lb.Problem
	// Failures are the latest results of the diagnoser.
	Failures map[lb.ObjectRef]lb.Problem
	// Observation was made after Apply.
	Observation dataplane.Observation
	// Checks are the TargetGroups' own.
	Checks ownChecks
	// Draining are the TargetGroups with a target that is to be drained.
	Draining []*v1alpha1.TargetGroup
	// Releasing are this pool's addresses that nobody may serve any more; Own are this host's, and Beside is what is granted
	// at those, by address or on all hosts.
	Releasing, HostAllocations []*v1alpha1.Address
	HostAddresses              []netip.Addr
	// ApplyError is why the last Apply failed; Program is then the one before it.
	ApplyError error
}

// frontends counts what is served: what the data plane refused is not.
func (s *State) frontends() int {
	n := 0
	for _, t := range s.Program.Tenants {
		n += len(t.Frontends)
	}
	return max(n-len(s.Refused), 0)
}

// Index keeps the objects that reports speak of, besides the Program.
type Index struct {
	pool      string
	draining  map[watch.Key]*v1alpha1.TargetGroup
	releasing map[watch.Key]*v1alpha1.Address
	// own addresses of this host; beside are the grants at them.
	own    []netip.Addr
	beside map[watch.Key]*v1alpha1.Address
	// The lists are made anew when the maps changed; served shares them.
	drainingList  []*v1alpha1.TargetGroup
	releasingList []*v1alpha1.Address
	// besideList is made anew when it is asked for: there may be thousands.
	besideList   []*v1alpha1.Address
	besideTurned bool
	checks       map[string]map[string]*clusterv1.HealthCheck
	// checksList is what checks were when they were asked for last, turned are the namespaces that have others since.
	checksList ownChecks
	turned     map[string]bool
}

// ownChecks are those that TargetGroups have themselves, by namespace and name. They are immutable.
type ownChecks map[string]*namespaceChecks

type namespaceChecks struct {
	of map[string]*clusterv1.HealthCheck
}

// ofTargetGroup says that what was found out in a way says something of a TargetGroup, and not of single LoadBalancers that
// have another check; c may be nil.
func (c *namespaceChecks) ofTargetGroup(name, check string) bool {
	return c == nil || translate.OfTargetGroup(c.of[name], check)
}

func NewIndex(pool string, own []netip.Addr) *Index {
	return &Index{pool: pool, own: own, draining: map[watch.Key]*v1alpha1.TargetGroup{}, releasing: map[watch.Key]*v1alpha1.Address{}, beside: map[watch.Key]*v1alpha1.Address{}, checks: map[string]map[string]*clusterv1.HealthCheck{}, turned: map[string]bool{}}
}

// Describe adds the indexed objects to a State whose Frozen field is already set.
func (w *Index) Describe(s *State) {
	s.Checks = w.ownChecks()
	if !s.Frozen.BlocksAcknowledgement() {
		s.Draining, s.Releasing = w.drainingList, w.releasingList
		s.HostAddresses, s.HostAllocations = w.own, w.grantedBeside()
	}
}

// noteCheck takes a TargetGroup's own check in; nil: it has none.
func (w *Index) noteCheck(k watch.Key, c *clusterv1.HealthCheck) {
	in := w.checks[k.Namespace]
	switch {
	case reflect.DeepEqual(in[k.Name], c):
		return
	case c == nil:
		delete(in, k.Name)
	default:
		if in == nil {
			in = map[string]*clusterv1.HealthCheck{}
			w.checks[k.Namespace] = in
		}
		in[k.Name] = c
	}
	w.turned[k.Namespace] = true
}

// ownChecks are made anew where they changed.
func (w *Index) ownChecks() ownChecks {
	if len(w.turned) == 0 {
		return w.checksList
	}
	next := maps.Clone(w.checksList)
	if next == nil {
		next = ownChecks{}
	}
	for ns := range w.turned {
		if len(w.checks[ns]) == 0 {
			delete(w.checks, ns)
			delete(next, ns)
		} else {
			next[ns] = &namespaceChecks{maps.Clone(w.checks[ns])}
		}
	}
	clear(w.turned)
	w.checksList = next
	return next
}

// Apply takes a change in.
func (w *Index) Apply(c watch.Change) {
	switch c.Resource {
	case watch.TargetGroups:
		tg, _ := c.Object.(*v1alpha1.TargetGroup)
		var check *clusterv1.HealthCheck
		if tg != nil {
			check = tg.Spec.HealthCheck
		}
		w.noteCheck(c.Key, check)
		if tg != nil && !drainsAny(tg) {
			tg = nil
		}
		if keep(w.draining, c.Key, tg) {
			w.drainingList = sorted(w.draining)
		}
	case watch.Addresses:
		a, _ := c.Object.(*v1alpha1.Address)
		w.noteBeside(c.Key, a)
		if a != nil && (a.Spec.Phase != v1alpha1.AddressReleasing || a.Spec.ProxyPool != w.pool) {
			a = nil
		}
		if keep(w.releasing, c.Key, a) {
			w.releasingList = sorted(w.releasing)
		}
	}
}

// noteBeside takes in what is granted at this host's own addresses; nil: it is gone.
func (w *Index) noteBeside(k watch.Key, a *v1alpha1.Address) {
	if a != nil && !translate.GrantedAtHost(a, w.pool, w.own) {
		a = nil
	}
	if keep(w.beside, k, a) {
		w.besideTurned = true
	}
}

// grantedBeside is what is granted at this host's own addresses.
func (w *Index) grantedBeside() []*v1alpha1.Address {
	if w.besideTurned {
		w.besideList, w.besideTurned = slices.Collect(maps.Values(w.beside)), false
	}
	return w.besideList
}

func drainsAny(tg *v1alpha1.TargetGroup) bool {
	for i := range tg.Spec.Targets {
		if tg.Drains(i) {
			return true
		}
	}
	return false
}

// keep sets or, for nil, deletes; it says whether the map is different now.
func keep[T any](m map[watch.Key]*T, k watch.Key, o *T) bool {
	if o == nil {
		if m[k] == nil {
			return false
		}
		delete(m, k)
		return true
	}
	m[k] = o
	return true
}

func sorted[T any](m map[watch.Key]*T) []*T {
	keys := make([]watch.Key, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, compareKeys)
	out := make([]*T, len(keys))
	for i, k := range keys {
		out[i] = m[k]
	}
	return out
}

func compareKeys(a, b watch.Key) int {
	if c := strings.Compare(a.Namespace, b.Namespace); c != 0 {
		return c
	}
	return strings.Compare(a.Name, b.Name)
}
