package simulation

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	proxybackend "fairlead.dev/fairlead/internal/manager/backend/proxy"
	"fairlead.dev/fairlead/internal/manager/controller/address"
	"fairlead.dev/fairlead/internal/manager/controller/capi/targetsync"
	"fairlead.dev/fairlead/internal/manager/controller/loadbalancer"
	"fairlead.dev/fairlead/internal/manager/controller/targetgroup"
	"fairlead.dev/fairlead/internal/manager/leader"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/manager/recovery/adoption"
	"fairlead.dev/fairlead/internal/manager/recovery/epoch"
	"fairlead.dev/fairlead/internal/manager/recovery/leaserefresh"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// Delays before a failed reconcile is retried.
const (
	retryConflict = 20 * time.Millisecond
	retryError    = 500 * time.Millisecond
)

// reservation is short, so that reservations also expire during a schedule. The converged state does
// not depend on them.
const reservation = 5 * time.Second

// manager is one `fairlead manager` process. It runs the production allocator, proxy tracker and
// reconcilers on a cache that lags behind the API server. Event handlers lag behind the cache.
type manager struct {
	w    *World
	name string
	link *link
	candidate
	// started is true once the caches have synced and the workers run.
	started bool

	cache    [kinds]map[types.NamespacedName]client.Object
	handlers [kinds][]func()

	proxyView proxyView

	tracker           *proxytracker.Tracker
	allocator         *allocator.Allocator
	versions          *kube.Versions
	lbs               *loadbalancer.Reconciler
	addrs             *address.Reconciler
	groups            *targetgroup.Reconciler
	adoption          *adoption.Reconciler
	epochs            *epoch.Reconciler
	leaseRefresh      *leaserefresh.Reconciler
	targetSync        *targetsync.Reconciler // nil unless Options.Machines is set
	lbQueue           *queue
	addressQueue      *queue
	tgQueue           *queue
	adoptionQueue     *queue
	epochQueue        *queue
	leaseRefreshQueue *queue
	targetSyncQueue   *queue
	snapshot          *reconcileSnapshot // nil outside a targetsync reconcile
}

// proxyView is the state of each proxy as a manager's event handlers have observed it. leases holds
// Lease resource versions.
type proxyView struct {
	serving map[string]bool
	known   map[string]bool
	frozen  map[string]bool
	leases  map[string]int64
}

func (h proxyView) clone() proxyView {
	return proxyView{maps.Clone(h.serving), maps.Clone(h.known), maps.Clone(h.frozen), maps.Clone(h.leases)}
}

func newManager(w *World, name string) *manager {
	m := &manager{proxyView: proxyView{map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]int64{}}, w: w, name: name, versions: kube.NewVersions(), lbQueue: newQueue(), addressQueue: newQueue(), tgQueue: newQueue(), adoptionQueue: newQueue(), epochQueue: newQueue(), leaseRefreshQueue: newQueue()}
	m.link = newLink(w, m, loadBalancers, routes, targetGroups, addresses, classes, tenants, proxies, reports, leases, namespaceKind)
	for k := range m.cache {
		m.cache[k] = map[types.NamespacedName]client.Object{}
	}
	m.candidate = newCandidate(w, name, m.link)
	m.guard.OnChange(func(err error) { m.exitErr = err })
	quiet := slog.New(slog.DiscardHandler)
	cached, live := leader.Client(&cacheClient{m: m}, m.mayWrite), &liveReader{m: m}
	m.tracker = proxytracker.New(proxytracker.Options{Logger: quiet, Now: time.Now, Lease: m.readLease, OnRollback: m.recordRollback})
	m.allocator = allocator.New(allocator.Options{
		Logger: quiet, Client: cached, Reader: live, Applied: m.addressesApplied, OutOfSync: m.outOfSync, PoolsOf: func(string) []string { return []string{poolName} },
		Enqueue: func(r ipam.Ref) { m.lbs.Enqueue(r) }, UsageChanged: func([]string, []string) {}, Reservation: reservation,
	})
	m.allocator.SetPools(w.pools())
	m.addrs = address.New(address.Options{
		Logger: quiet, Client: cached, Reader: live, Allocator: m.allocator, Tracker: m.tracker, Enqueue: func(r ipam.Ref) { m.lbs.Enqueue(r) }, Now: time.Now,
	})
	queue := &kube.Queue{}
	m.lbs = loadbalancer.New(loadbalancer.Options{Logger: quiet, Client: cached, Queue: queue, Now: time.Now, Backends: backend.Registry{
		proxybackend.New(proxybackend.Options{
			Logger: quiet, Client: cached, Allocator: m.allocator, Tracker: m.tracker, Versions: m.versions, Queue: queue, Addresses: m.addrs.Queue,
			QuotaUsed: func(string) int { return 0 }, ProxiesFor: m.proxiesFor, Now: time.Now,
		}),
	}})
	m.adoption = adoption.New(adoption.Options{Logger: quiet, Client: cached, Allocator: m.allocator, Tracker: m.tracker})
	m.epochs = epoch.New(epoch.Options{Logger: quiet, Client: cached, Tracker: m.tracker, Now: time.Now})
	m.leaseRefresh = leaserefresh.New(leaserefresh.Options{Logger: quiet, Client: cached, Tracker: m.tracker})
	m.groups = &targetgroup.Reconciler{Client: cached, Tracker: m.tracker, Versions: m.versions, Queue: &kube.Queue{}, Now: time.Now}
	m.tracker.Subscribe(m.groups.ProxiesChanged)
	if w.Machines {
		m.setUpTargetSync(cached, live)
	}
	return m
}

// addressesApplied reports whether all proxies of a pool have applied Addresses up to resource version v.
func (m *manager) addressesApplied(pool string, v proxystate.Version) bool {
	if m.w.hasBug(PortReusedEarly) {
		return true
	}
	for _, p := range m.tracker.Pool(pool) {
		if !p.OutOfService && (!p.Reported || p.Applied[proxystate.Addresses] < v) {
			return false
		}
	}
	return true
}

// recordRollback is called when a resource version decreases, which means that the hub was
// restored. The manager must then stop writing.
func (m *manager) recordRollback(what, before, now string) {
	if !m.w.hasBug(OldCaches) {
		m.guard.RecordRollback(what, before, now)
	}
}

func (m *manager) outOfSync() *proxystate.Blockers {
	if m.w.hasBug(AllocateWhileFrozen) {
		return &proxystate.Blockers{}
	}
	return m.tracker.OutOfSync()
}

func (m *manager) readLease(_ context.Context, name string) (*coordinationv1.Lease, error) {
	key := types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: name}
	if m.w.hasBug(LeaseExpiryFromCache) {
		if o := m.cache[leases][key]; o != nil {
			return o.(*coordinationv1.Lease).DeepCopy(), nil
		}
		return nil, apierrors.NewNotFound(leases.resource(), name)
	}
	o, err := m.link.get(leases, key)
	if err != nil {
		return nil, err
	}
	return o.(*coordinationv1.Lease).DeepCopy(), nil
}

// start starts the workers once m is the leader and its watches have synced.
func (m *manager) start() {
	if m.started || !m.leads || !m.link.synced() {
		return
	}
	for _, h := range m.handlers {
		if len(h) > 0 {
			return
		}
	}
	m.started = true
	ctx := context.Background()
	_ = m.lbs.Queue.Start(ctx, m.lbQueue)
	_ = m.addrs.Queue.Start(ctx, m.addressQueue)
	_ = m.groups.Queue.Start(ctx, m.tgQueue)
	_ = m.adoption.Queue.Start(ctx, m.adoptionQueue)
	_ = m.epochs.Queue.Start(ctx, m.epochQueue)
	_ = m.leaseRefresh.Queue.Start(ctx, m.leaseRefreshQueue)
	if m.targetSync != nil {
		_ = m.targetSync.Queue.Start(ctx, m.targetSyncQueue)
		if err := m.targetSync.EnqueueAll(ctx); err != nil {
			panic(err) // The call only reads the cache, which cannot fail.
		}
	}
	m.leaseRefresh.EnqueueUnverified()
	for _, key := range sortedKeys(m.cache[tenants]) {
		m.epochQueue.Add(reconcile.Request{NamespacedName: key})
	}
	m.adoption.Enqueue()
	_ = m.lbs.Prime(ctx)
	for _, key := range sortedKeys(m.cache[loadBalancers]) {
		m.lbQueue.Add(reconcile.Request{NamespacedName: key})
	}
	for _, key := range sortedKeys(m.cache[addresses]) {
		m.addressQueue.Add(reconcile.Request{NamespacedName: key})
	}
}

// trackProxies lets the proxy tracker notify its subscribers and check for expired Leases. Standby
// managers do this too.
func (m *manager) trackProxies() {
	m.tracker.Flush()
	m.allocator.ExpireReservations(poolName, time.Now()) // The AddressPool controller is not simulated.
	if m.link.synced() {
		m.tracker.ExpireLeases(context.Background())
	}
}

// work reconciles one key from q. It returns false if nothing was reconciled.
func (m *manager) work(q *queue, r reconcile.Reconciler) bool {
	if !m.started || !m.leads || m.link.cut {
		return false
	}
	req, ok := q.pick(m.w.n)
	if !ok {
		return false
	}
	m.w.working++
	result, err := r.Reconcile(context.Background(), req)
	m.w.working--
	switch {
	case apierrors.IsConflict(err):
		q.AddAfter(req, retryConflict)
	case err != nil && m.w.hasBug(ErrorsForgotten):
	case err != nil:
		m.w.trace("%s: %v", m.name, err)
		q.AddAfter(req, retryError)
	case result.RequeueAfter > 0:
		q.AddAfter(req, result.RequeueAfter)
	}
	return true
}
