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
	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/internal/model/translate"
	"fairlead.dev/fairlead/internal/proxy/recovery"
	"fairlead.dev/fairlead/internal/proxy/watch"
	"k8s.io/apimachinery/pkg/util/sets"
)

// State is an immutable snapshot of the proxy after it applied a configuration to the data plane.
type State struct {
	// Versions are the resource versions of the hub objects from which Config was built. They are
	// empty until the proxy has applied a configuration from the hub.
	Versions watch.Versions
	// FromHub is true if Config was built from the hub's objects, not from the copy saved on disk.
	FromHub bool
	// Frozen is non-nil while the proxy recovers from a hub restore or replacement. Generation counts
	// the restores and replacements that the proxy has detected.
	Frozen     *recovery.Frozen
	Generation int
	Epoch      int64
	Fence      *v1alpha1.Fence
	// Decommissioning is true if the proxy serves nothing because it is being decommissioned.
	Decommissioning bool
	Config          *lb.Config
	// Withheld holds the addresses in Config that the data planes do not serve because other hosts have them.
	Withheld sets.Set[netip.Addr]
	// PresumesHealth is true if Config treats a target as unhealthy until its first health check.
	PresumesHealth bool
	// Rejected lists the ports that the data plane could not apply.
	Rejected []lb.Problem
	// Failures lists the LoadBalancers that are configured but cannot carry traffic, or whose health
	// checks are slowed.
	Failures map[lb.ObjectRef]lb.Problem
	// Observation holds the data plane's connection counts after Config was applied.
	Observation dataplane.Observation
	// Checks holds the health checks that are set on TargetGroups.
	Checks groupChecks
	// Draining lists the TargetGroups that have a draining target.
	Draining []*v1alpha1.TargetGroup
	// Releasing lists this proxy pool's Addresses in phase Releasing. HostAllocations lists the
	// Addresses that are allocated on HostAddresses, the IPs of this host.
	Releasing, HostAllocations []*v1alpha1.Address
	HostAddresses              []netip.Addr
	// ApplyError is set if the data plane failed to apply the latest configuration. Config is then
	// the last configuration that it applied successfully.
	ApplyError error
	// HTTPError is set if an update of the HTTP data plane failed or stalled. That data plane may then
	// serve an earlier configuration.
	HTTPError error
	// RepairError is set if the proxy cannot restore its rules or addresses.
	RepairError error
	// ReplyRoutingError is set if the proxy cannot install its rules for replies. It affects neither
	// readiness nor Fitness, because the host's own routes may deliver the replies.
	ReplyRoutingError error
}

// Fitness returns whether the proxy as a whole can serve traffic, for its verdict. The HTTP data plane does
// not count: a slow one keeps serving, and a stopped one impairs only the addresses that have HTTP ports.
func (s *State) Fitness() v1alpha1.ProxyFitness {
	switch {
	case s.Fence != nil:
		return v1alpha1.ProxyStopping
	case s.ApplyError != nil || s.RepairError != nil:
		return v1alpha1.ProxyFailing
	default:
		return v1alpha1.ProxyFit
	}
}

// frontends returns the number of frontends (combinations of address, protocol and port) that the
// data plane accepted.
func (s *State) frontends() int {
	n := 0
	for _, t := range s.Config.Tenants {
		n += len(t.Frontends) + len(t.HTTPFrontends)
	}
	for _, p := range s.Rejected {
		if p.Object.Kind != lb.KindRoute && p.Effect != lb.Degraded {
			n--
		}
	}
	return max(n, 0)
}

// Index tracks the objects that ProxyReports describe, such as draining TargetGroups and Addresses
// that are being released.
type Index struct {
	pool            string
	draining        map[watch.Key]*v1alpha1.TargetGroup
	releasing       map[watch.Key]*v1alpha1.Address
	hostAddresses   []netip.Addr
	hostAllocations map[watch.Key]*v1alpha1.Address
	// These slices are shared with State snapshots, so they are replaced, never modified.
	drainingList  []*v1alpha1.TargetGroup
	releasingList []*v1alpha1.Address
	// hostAllocationList is rebuilt lazily, because it can have thousands of entries.
	hostAllocationList   []*v1alpha1.Address
	hostAllocationsDirty bool
	checks               map[string]map[string]*clusterv1.HealthCheck
	// checksList is the last snapshot of the TargetGroups' health checks. dirty marks the namespaces
	// that have changed since it was taken.
	checksList groupChecks
	dirty      map[string]bool
}

// groupChecks is an immutable map of the TargetGroups' health checks, by namespace and name.
type groupChecks map[string]*namespaceChecks

type namespaceChecks struct {
	byName map[string]*clusterv1.HealthCheck
}

// isGroupCheck reports whether check is the named TargetGroup's own health check, rather than an
// override set on a LoadBalancer. c may be nil.
func (c *namespaceChecks) isGroupCheck(name, check string) bool {
	return c == nil || translate.AppliesToTargetGroup(c.byName[name], check)
}

// NewIndex returns an empty Index for a proxy pool and this host's addresses.
func NewIndex(pool string, hostAddresses []netip.Addr) *Index {
	return &Index{pool: pool, hostAddresses: hostAddresses, draining: map[watch.Key]*v1alpha1.TargetGroup{}, releasing: map[watch.Key]*v1alpha1.Address{}, hostAllocations: map[watch.Key]*v1alpha1.Address{}, checks: map[string]map[string]*clusterv1.HealthCheck{}, dirty: map[string]bool{}}
}

// Describe adds the health checks, draining TargetGroups and releasing Addresses to s. The caller
// must set s.Frozen first.
func (w *Index) Describe(s *State) {
	s.Checks = w.groupChecks()
	if !s.Frozen.BlocksAcknowledgement() {
		s.Draining, s.Releasing = w.drainingList, w.releasingList
		s.HostAddresses, s.HostAllocations = w.hostAddresses, w.listHostAllocations()
	}
}

// setCheck records the health check of a TargetGroup. c is nil if it has none or was deleted. mergeEntries
// needs it to tell the group's own check from those of LoadBalancers when it shortens a ProxyReport.
func (w *Index) setCheck(k watch.Key, c *clusterv1.HealthCheck) {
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
	w.dirty[k.Namespace] = true
}

// groupChecks returns a snapshot of the TargetGroups' health checks. It reuses the previous
// snapshot's entries for unchanged namespaces, so callers can compare pointers.
func (w *Index) groupChecks() groupChecks {
	if len(w.dirty) == 0 {
		return w.checksList
	}
	next := maps.Clone(w.checksList)
	if next == nil {
		next = groupChecks{}
	}
	for ns := range w.dirty {
		if len(w.checks[ns]) == 0 {
			delete(w.checks, ns)
			delete(next, ns)
		} else {
			next[ns] = &namespaceChecks{maps.Clone(w.checks[ns])}
		}
	}
	clear(w.dirty)
	w.checksList = next
	return next
}

// Apply updates the index after a hub object is created, updated or deleted. The index keeps what the proxy's
// reports need, so that they do not scan all objects: health checks, TargetGroups with draining targets,
// Addresses that the pool is releasing, and allocations of the host's own addresses.
func (w *Index) Apply(c watch.Change) {
	switch c.Resource {
	case watch.TargetGroups:
		tg, _ := c.Object.(*v1alpha1.TargetGroup)
		var check *clusterv1.HealthCheck
		if tg != nil {
			check = tg.Spec.HealthCheck
		}
		w.setCheck(c.Key, check)
		if tg != nil && !drainsAny(tg) {
			tg = nil
		}
		if setOrDelete(w.draining, c.Key, tg) {
			w.drainingList = sorted(w.draining)
		}
	case watch.Addresses:
		a, _ := c.Object.(*v1alpha1.Address)
		w.updateHostAllocation(c.Key, a)
		if a != nil && (a.Spec.Phase != v1alpha1.AddressReleasing || a.Spec.ProxyPool != w.pool) {
			a = nil
		}
		if setOrDelete(w.releasing, c.Key, a) {
			w.releasingList = sorted(w.releasing)
		}
	}
}

// updateHostAllocation tracks the Address if it allocates one of this host's IPs, and forgets it
// otherwise. A nil Address means that the object was deleted.
func (w *Index) updateHostAllocation(k watch.Key, a *v1alpha1.Address) {
	if a != nil && !translate.AllocatedOnHost(a, w.pool, w.hostAddresses) {
		a = nil
	}
	if setOrDelete(w.hostAllocations, k, a) {
		w.hostAllocationsDirty = true
	}
}

func (w *Index) listHostAllocations() []*v1alpha1.Address {
	if w.hostAllocationsDirty {
		w.hostAllocationList, w.hostAllocationsDirty = slices.Collect(maps.Values(w.hostAllocations)), false
	}
	return w.hostAllocationList
}

func drainsAny(tg *v1alpha1.TargetGroup) bool {
	for i := range tg.Spec.Targets {
		if tg.IsDraining(i) {
			return true
		}
	}
	return false
}

// setOrDelete stores o, or deletes the key if o is nil. It reports whether it modified m.
func setOrDelete[T any](m map[watch.Key]*T, k watch.Key, o *T) bool {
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
	keys := slices.SortedFunc(maps.Keys(m), compareKeys)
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
