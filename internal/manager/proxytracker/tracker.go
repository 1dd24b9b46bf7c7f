package proxytracker

import (
	"cmp"
	"context"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/util/wake"
	coordinationv1 "k8s.io/api/coordination/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Change lists the proxy pools in which a proxy changed, and the LoadBalancers, Routes and
// TargetGroups whose ProxyReport entries changed.
type Change struct {
	Pools         map[string]struct{}
	LoadBalancers map[types.NamespacedName]struct{}
	TargetGroups  map[types.NamespacedName]struct{}
	Routes        map[types.NamespacedName]struct{}
	// Tunnels lists the namespaces whose unreachable connectors changed.
	Tunnels []string
}

func newChange() Change {
	return Change{
		Pools:         map[string]struct{}{},
		LoadBalancers: map[types.NamespacedName]struct{}{},
		TargetGroups:  map[types.NamespacedName]struct{}{},
		Routes:        map[types.NamespacedName]struct{}{},
	}
}

func (c *Change) empty() bool {
	return len(c.Pools)+len(c.LoadBalancers)+len(c.TargetGroups)+len(c.Routes)+len(c.Tunnels) == 0
}

// addSubject adds a LoadBalancer or Route, given the result of FrontendProblem.Subject.
func (c *Change) addSubject(namespace, subject string) {
	to := c.LoadBalancers
	name, isRoute := strings.CutPrefix(subject, v1alpha1.RouteSubject(""))
	if isRoute {
		to = c.Routes
	}
	to[types.NamespacedName{Namespace: namespace, Name: name}] = struct{}{}
}

// Options configures a Tracker.
type Options struct {
	Logger *slog.Logger
	// Now is a monotonic clock.
	Now func() time.Time
	// LeaseTimeout overrides the default proxy Lease timeout if it is not zero.
	LeaseTimeout time.Duration
	// Lease reads a proxy's Lease from the API server, to confirm that it has expired.
	Lease func(ctx context.Context, name string) (*coordinationv1.Lease, error)
	// OnRollback, if set, is called when the resource version of the ProxyReport list decreases,
	// which means that the hub was restored from a backup.
	OnRollback func(resource, before, now string)
}

// Tracker holds the current state of all proxies. It is safe for concurrent use.
type Tracker struct {
	log        *slog.Logger
	now        func() time.Time
	lease      func(ctx context.Context, name string) (*coordinationv1.Lease, error)
	onRollback func(resource, before, now string)

	mu            sync.Mutex
	proxies       map[string]*v1alpha1.Proxy
	leases        map[string]proxystate.Lease
	expired       map[string]bool // The names of expired Leases.
	liveness      *proxystate.Liveness
	reports       map[string]map[string]*v1alpha1.ProxyReport // Keyed by proxy, then namespace.
	reportVersion proxystate.Version
	views         map[string][]*proxystate.Proxy // Keyed by pool and built on demand.
	outOfSync     *proxystate.Blockers           // Caches the result of OutOfSync.
	change        Change
	subs          []func(Change)

	changed       chan struct{}
	rearm         chan struct{}
	reportsSynced chan struct{} // Closed after the initial list of ProxyReports.
	once          sync.Once
}

// New returns an empty Tracker.
func New(o Options) *Tracker {
	if o.OnRollback == nil {
		o.OnRollback = func(string, string, string) {}
	}
	liveness := proxystate.NewLiveness()
	liveness.Timeout = cmp.Or(o.LeaseTimeout, liveness.Timeout)
	return &Tracker{
		log: o.Logger, now: o.Now, lease: o.Lease, onRollback: o.OnRollback,
		proxies: map[string]*v1alpha1.Proxy{}, leases: map[string]proxystate.Lease{}, expired: map[string]bool{}, liveness: liveness,
		reports: map[string]map[string]*v1alpha1.ProxyReport{}, views: map[string][]*proxystate.Proxy{}, change: newChange(),
		changed: make(chan struct{}, 1), rearm: make(chan struct{}, 1), reportsSynced: make(chan struct{}),
	}
}

// Subscribe registers fn to be called for each Change. Calls to fn never overlap. Subscribe must be
// called before the Runner starts.
func (f *Tracker) Subscribe(fn func(Change)) { f.subs = append(f.subs, fn) }

// Pool returns the proxies of a pool sorted by name. The caller must not modify the slice.
func (f *Tracker) Pool(pool string) []*proxystate.Proxy {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.pool(pool)
}

// pool implements Pool, and caches the result until invalidate is called. The caller must hold f.mu.
func (f *Tracker) pool(pool string) []*proxystate.Proxy {
	views, ok := f.views[pool]
	if !ok {
		for _, p := range f.proxies {
			if p.Spec.Pool == pool {
				views = append(views, f.view(p))
			}
		}
		slices.SortFunc(views, func(a, b *proxystate.Proxy) int { return cmp.Compare(a.Name, b.Name) })
		f.views[pool] = views
	}
	return views
}

// All returns the proxies of all pools.
func (f *Tracker) All() []*proxystate.Proxy {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.all()
}

// all implements All. The caller must hold f.mu.
func (f *Tracker) all() []*proxystate.Proxy {
	pools := map[string]struct{}{}
	for _, p := range f.proxies {
		pools[p.Spec.Pool] = struct{}{}
	}
	var out []*proxystate.Proxy
	for pool := range pools {
		out = append(out, f.pool(pool)...)
	}
	slices.SortFunc(out, func(a, b *proxystate.Proxy) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// OutOfSync returns the proxies that may serve addresses of which the hub has no record, which
// makes allocating and releasing unsafe. The result must not be modified.
func (f *Tracker) OutOfSync() *proxystate.Blockers {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.outOfSync == nil {
		t := proxystate.FindBlockers(f.all())
		f.outOfSync = &t
	}
	return f.outOfSync
}

// LastSeen returns when the Tracker last saw a proxy renew its Lease, or the zero time if it never
// has.
func (f *Tracker) LastSeen(proxy string) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.liveness.LastSeen(proxy)
}

// view combines a Proxy with its Lease and reports. The caller must hold f.mu.
func (f *Tracker) view(p *v1alpha1.Proxy) *proxystate.Proxy {
	written, err := proxystate.ParseVersion(p.Status.ReportResourceVersion)
	return proxystate.NewProxy(p, proxystate.Observation{
		Lease:          f.leases[p.Name],
		Live:           !f.expired[p.Name] && !f.liveness.LastSeen(p.Name).IsZero(),
		Renewed:        f.liveness.Renewed(p.Name),
		Reports:        f.reports[p.Name],
		ReportsCurrent: err == nil && f.reportVersion >= written,
	})
}

// invalidate drops the cached state of a pool's proxies and schedules a call to the subscribers.
// The caller must hold f.mu.
func (f *Tracker) invalidate(pool string) {
	delete(f.views, pool)
	f.outOfSync = nil
	f.change.Pools[pool] = struct{}{}
	f.notify()
}

func (f *Tracker) notify() {
	wake.Signal(f.changed)
}

// SetProxy adds or updates a Proxy.
func (f *Tracker) SetProxy(p *v1alpha1.Proxy) {
	f.mu.Lock()
	defer f.mu.Unlock()
	old := f.proxies[p.Name]
	if old != nil && old.Spec.Pool != p.Spec.Pool {
		f.invalidate(old.Spec.Pool)
	}
	if old == nil || old.Status.InstanceID != p.Status.InstanceID || old.Status.Phase != p.Status.Phase {
		f.markReportedChanged(p.Name)
	}
	f.proxies[p.Name] = p
	f.invalidate(p.Spec.Pool)
}

// markReportedChanged adds every LoadBalancer and TargetGroup in a proxy's ProxyReports to the next
// Change. Call it when the reports become valid or outdated without being modified, for example
// because the proxy restarted or has finished starting. The caller must hold f.mu.
func (f *Tracker) markReportedChanged(proxy string) {
	for namespace, r := range f.reports[proxy] {
		for _, x := range slices.Concat(r.Rejected, r.Degraded) {
			f.change.addSubject(namespace, x.Subject())
		}
		for _, m := range r.Targets {
			f.change.TargetGroups[types.NamespacedName{Namespace: namespace, Name: m.TargetGroup}] = struct{}{}
		}
	}
}

// DeleteProxy removes a Proxy.
func (f *Tracker) DeleteProxy(p *v1alpha1.Proxy) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if old := f.proxies[p.Name]; old != nil && old.UID == p.UID {
		delete(f.proxies, p.Name)
		f.markReportedChanged(p.Name)
		f.invalidate(old.Spec.Pool)
	}
}

// AddInitialLease adds a Lease from the informer's initial list. Unlike SetLease, it does not
// assume that the proxy has just renewed the Lease.
func (f *Tracker) AddInitialLease(l *coordinationv1.Lease) {
	f.mu.Lock()
	f.liveness.ObserveInitial(l.Name, renewal(l), f.now())
	f.mu.Unlock()
	f.SetLease(l)
}

func renewal(l *coordinationv1.Lease) string {
	if l.Spec.RenewTime == nil {
		return ""
	}
	return l.Spec.RenewTime.UTC().Format(time.RFC3339Nano)
}

// SetLease adds or updates a proxy's Lease. Proxies renew their Leases constantly, so it notifies
// subscribers only if the Lease's annotations or the proxy's liveness have changed, or if this is the first
// renewal that the Tracker sees.
func (f *Tracker) SetLease(l *coordinationv1.Lease) {
	f.mu.Lock()
	defer f.mu.Unlock()
	wasLive, wasRenewed := !f.expired[l.Name] && !f.liveness.LastSeen(l.Name).IsZero(), f.liveness.Renewed(l.Name)
	if f.liveness.Observe(l.Name, renewal(l), f.now()) {
		if f.expired[l.Name] {
			f.markReportedChanged(l.Name)
		}
		delete(f.expired, l.Name)
		wake.Signal(f.rearm)
	}
	parsed, err := proxystate.ParseLease(l.Annotations)
	if err != nil {
		f.log.Warn("proxy Lease has invalid annotations, so the manager cannot tell which changes the proxy has applied",
			"proxy", l.Name, "err", err)
	}
	before, known := f.leases[l.Name]
	changed := !known || !reflect.DeepEqual(parsed, before) || wasRenewed != f.liveness.Renewed(l.Name) || !wasLive
	f.leases[l.Name] = parsed
	if known && !parsed.SameInstance(before) {
		f.markReportedChanged(l.Name)
	}
	if p := f.proxies[l.Name]; p != nil && changed {
		f.invalidate(p.Spec.Pool)
	}
}

// DeleteLease removes a proxy's Lease.
func (f *Tracker) DeleteLease(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.liveness.Forget(name)
	delete(f.leases, name)
	delete(f.expired, name)
	if p := f.proxies[name]; p != nil {
		f.invalidate(p.Spec.Pool)
	}
}
