package allocator

import (
	"context"
	"hash/fnv"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// Writer writes Addresses.
type Writer interface {
	Create(ctx context.Context, obj client.Object, opts ...client.CreateOption) error
	Update(ctx context.Context, obj client.Object, opts ...client.UpdateOption) error
	Delete(ctx context.Context, obj client.Object, opts ...client.DeleteOption) error
}

// Reader reads Addresses directly from the API server, bypassing the cache.
type Reader interface {
	Get(ctx context.Context, key client.ObjectKey, obj client.Object, opts ...client.GetOption) error
}

// Options configures an Allocator.
type Options struct {
	Logger *slog.Logger
	Client Writer
	Reader Reader
	// Applied reports whether every proxy in the pool that may be serving has applied all Addresses
	// up to the given resource version.
	Applied func(proxyPool string, addresses proxystate.Version) bool
	// Unreachable returns the unreachable proxies that cause Applied to return false. It may be nil.
	Unreachable func(proxyPool string, addresses proxystate.Version) []string
	// OutOfSync returns the proxies that may be serving addresses unknown to the hub, for example
	// after the hub is restored from a backup. Allocation pauses in the AddressPools that those
	// proxies serve. OutOfSync may be nil.
	OutOfSync func() *proxystate.Blockers
	// PoolsOf returns the AddressPools of the classes that use a proxy pool.
	PoolsOf func(proxyPool string) []string
	// Classes returns all LoadBalancerClasses. It may be nil.
	Classes func() []v1alpha1.LoadBalancerClass
	// Reservation is how long a deleted LoadBalancer's addresses are reserved for it. 0 disables this.
	Reservation time.Duration
	// Enqueue is called for each LoadBalancer whose allocation has changed or may now change.
	Enqueue func(ipam.Ref)
	// UsageChanged is called with the pools and namespaces whose number of allocations has changed,
	// and with the pools whose IPAM provider a request waits for.
	UsageChanged func(pools, namespaces []string)
}

// Allocator allocates addresses and persists them as Address objects. It is safe for concurrent
// use.
type Allocator struct {
	Options

	mu              sync.Mutex
	allocations     *ipam.Allocations
	objects         map[string]*record
	transient       map[string]*record      // Addresses that are being released or whose LoadBalancer is missing
	tombstones      map[types.UID]struct{}  // deleted objects whose late watch events must be ignored
	inFlight        map[string][]types.UID  // Addresses with a running request, and the objects deleted meanwhile
	unwritten       map[string]refSet       // Addresses with changes that are not yet written to the API server
	adopted         map[string][]ipam.Claim // what proxies report serving, used to recreate lost Addresses
	conflicts       map[string]ClaimConflict
	waiters         map[ipam.Ref]waiter
	partial         map[ipam.Ref]waiter // requests that have an address but are not fully satisfied
	singleStack     map[ipam.Ref]bool   // requests that prefer another IP family, which no pool has
	published       map[netip.Addr]bool // the published addresses of waiters
	dirty           bool                // whether the queued requests need to be retried
	awaitingProxies bool                // whether a queued request is waiting for proxies
	toEnqueue       []ipam.Ref
	changedPools    map[string]struct{} // pools to pass to UsageChanged
	changedNS       map[string]struct{}

	blocked blockedReleases

	stripes [64]sync.Mutex // serialize the writes to each Address
}

type refSet map[ipam.Ref]struct{}

// markUnwritten records that the named Address still has to be written for LoadBalancer r.
func (k *Allocator) markUnwritten(name string, r ipam.Ref) {
	if k.unwritten[name] == nil {
		k.unwritten[name] = refSet{}
	}
	k.unwritten[name][r] = struct{}{}
}

// unwrittenFor returns the names of the Addresses that have a pending or failed write for a
// LoadBalancer.
func (k *Allocator) unwrittenFor(r ipam.Ref) []string {
	var out []string
	for name, refs := range k.unwritten {
		if _, ok := refs[r]; ok {
			out = append(out, name)
		}
	}
	return out
}

// record is the last observed state of an Address.
type record struct {
	object  *v1alpha1.Address
	version proxystate.Version
}

type waiter struct {
	ipam.Request
	reason, message string
}

// New returns an Allocator without pools or addresses.
func New(o Options) *Allocator {
	return &Allocator{
		Options: o, allocations: ipam.New(), objects: map[string]*record{}, transient: map[string]*record{}, tombstones: map[types.UID]struct{}{}, inFlight: map[string][]types.UID{}, unwritten: map[string]refSet{},
		waiters: map[ipam.Ref]waiter{}, partial: map[ipam.Ref]waiter{}, singleStack: map[ipam.Ref]bool{},
		changedPools: map[string]struct{}{}, changedNS: map[string]struct{}{},
		adopted: map[string][]ipam.Claim{}, conflicts: map[string]ClaimConflict{}, published: map[netip.Addr]bool{},
	}
}

// unlockAndNotify retries queued address requests if they might now succeed, releases k.mu, and
// then reports the changed LoadBalancers, pools and namespaces to the callbacks in Options.
func (k *Allocator) unlockAndNotify() {
	k.retryWaiters()
	enqueued, pools, namespaces := k.toEnqueue, slices.Collect(maps.Keys(k.changedPools)), slices.Collect(maps.Keys(k.changedNS))
	k.toEnqueue = nil
	clear(k.changedPools)
	clear(k.changedNS)
	k.mu.Unlock()
	for _, r := range enqueued {
		k.Enqueue(r)
	}
	if len(pools)+len(namespaces) > 0 {
		k.UsageChanged(pools, namespaces)
	}
}

// put stores an Address's entry in the in-memory index, without writing the object. It marks the affected
// pools and namespaces for a status update, and sets k.dirty if the requests that wait for an address must be
// retried. The caller must hold k.mu.
func (k *Allocator) put(e ipam.Entry) {
	old, had := k.allocations.Get(e.Name)
	if had {
		k.markChanged(old)
	}
	k.markChanged(e)
	k.allocations.Set(e)
	// Updating an entry may free a port that a queued request needs.
	k.dirty = k.dirty || had
	// A queued request may still be publishing this address. Retry it, so that it learns of the new holder.
	k.dirty = k.dirty || k.published[e.Address]
}

// drop removes an Address from memory and discards its pending writes.
func (k *Allocator) drop(name string) {
	if e, ok := k.allocations.Get(name); ok {
		k.markChanged(e)
		k.allocations.Delete(name)
		k.dirty = true
	}
	delete(k.unwritten, name)
	delete(k.adopted, name)
}

func (k *Allocator) markChanged(e ipam.Entry) {
	k.changedPools[e.Pool] = struct{}{}
	for _, h := range e.Holders {
		k.changedNS[h.Namespace] = struct{}{}
	}
}

// retryWaiters retries the queued requests, oldest first, if something has changed since their last
// attempt. It allocates only in memory, and marks the LoadBalancers whose outcome changed for a reconcile,
// which writes their Addresses. The caller must hold k.mu.
func (k *Allocator) retryWaiters() {
	if k.dirty {
		clear(k.published) // decide adds those that still wait.
	}
	if !k.dirty || len(k.waiters)+len(k.partial) == 0 {
		k.dirty = false
		return
	}
	k.dirty, k.awaitingProxies = false, false
	k.updateFrozen()
	queue := make([]waiter, 0, len(k.waiters))
	for _, w := range k.waiters {
		queue = append(queue, w)
	}
	slices.SortFunc(queue, func(a, b waiter) int { return ipam.CompareRequests(a.Request, b.Request) })
	for _, w := range queue {
		d := k.decide(w.Request)
		switch {
		case !d.IsPending():
			k.reserve(d, w.Request)
			delete(k.waiters, w.Ref)
			k.toEnqueue = append(k.toEnqueue, w.Ref)
		case d.Reason != w.reason || d.Message != w.message:
			k.waiters[w.Ref] = waiter{w.Request, d.Reason, d.Message}
			k.toEnqueue = append(k.toEnqueue, w.Ref)
		}
	}
	for r, w := range k.partial {
		if d := k.decide(w.Request); !d.IsUnchanged() || d.Reason != w.reason || d.Message != w.message {
			delete(k.partial, r)
			k.toEnqueue = append(k.toEnqueue, r)
		}
	}
}

// reserve applies an allocation decision in memory, so that concurrent requests cannot choose the same
// addresses, and records which Addresses need to be written. It does not create a reservation for a former
// holder, as Reserve does.
func (k *Allocator) reserve(d ipam.Decision, n ipam.Request) {
	for _, s := range d.Steps {
		if s.Action != ipam.Keep {
			k.put(s.Entry)
			k.markUnwritten(s.Entry.Name, n.Ref)
		}
		if s.Action == ipam.Create && k.allocations.TrimReservations(s.Entry.Pool, n.Owner) {
			k.dirty = true
		}
	}
}

// SetPools replaces the AddressPools and retries the queued requests. It also enqueues the other LoadBalancers
// whose result may change: those in a pool whose settings differ, and those that prefer another
// IP family.
func (k *Allocator) SetPools(pools []ipam.Pool) {
	k.mu.Lock()
	before := k.allocations.PoolsByName()
	k.allocations.SetPools(pools)
	k.toEnqueue = append(k.toEnqueue, k.allocations.HoldersInChangedPools(before)...)
	for _, p := range pools {
		k.changedPools[p.Name] = struct{}{}
	}
	k.toEnqueue = slices.AppendSeq(k.toEnqueue, maps.Keys(k.singleStack))
	k.dirty = true
	k.unlockAndNotify()
}

// NATOf returns a pool's mapping from internal to public addresses.
func (k *Allocator) NATOf(pool string) ipam.NAT {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.NATOf(pool)
}

// IsLeased reports whether a pool's addresses come from DHCP.
func (k *Allocator) IsLeased(pool string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.IsLeased(pool)
}

// SetHosts replaces the proxy host addresses, keyed by proxy pool. inactiveHosts holds the
// addresses of proxies that are marked as out of service (spec.fenced) or decommissioned.
func (k *Allocator) SetHosts(hosts, inactiveHosts map[string][]netip.Addr) {
	k.mu.Lock()
	k.allocations.SetHosts(hosts, inactiveHosts)
	for _, pool := range k.allocations.HostPools() {
		k.changedPools[pool] = struct{}{}
	}
	k.dirty = true
	k.unlockAndNotify()
}

// SetOccupied replaces the addresses that a group of hosts uses, so that pools do not allocate them.
// occupant names the group. See [ipam.Allocations.SetOccupied].
func (k *Allocator) SetOccupied(occupant string, hosts ipam.Hosts) {
	k.mu.Lock()
	for _, pool := range k.allocations.SetOccupied(occupant, hosts) {
		k.changedPools[pool] = struct{}{}
		k.dirty = true
	}
	k.unlockAndNotify()
}

// HostPortHolders returns the LoadBalancers that hold host ports in a proxy pool.
func (k *Allocator) HostPortHolders(proxyPool string) []ipam.Ref {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.HostPortHolders(proxyPool)
}

// HoldersIn returns the LoadBalancers that have an address that a proxy pool serves.
func (k *Allocator) HoldersIn(proxyPool string) []ipam.Ref {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.HoldersIn(proxyPool)
}

// HoldersOf returns the holders of an address or of its ports. The caller must not modify the result.
func (k *Allocator) HoldersOf(a netip.Addr) []ipam.Holder {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.HoldersOf(a)
}

// ProxiesChanged retries the queued requests if any of them is waiting for proxies. Call it when a
// proxy's status changes.
func (k *Allocator) ProxiesChanged() {
	k.mu.Lock()
	k.dirty = k.dirty || k.awaitingProxies
	k.unlockAndNotify()
}

// AddWaiters queues the requests that have no address, all at once. A new leader calls it before
// allocating, so that requests are still served oldest first.
func (k *Allocator) AddWaiters(requests []ipam.Request) {
	k.mu.Lock()
	for _, n := range requests {
		if len(k.allocations.HeldBy(n.Ref)) == 0 {
			k.waiters[n.Ref] = waiter{Request: n}
		}
	}
	k.dirty = true
	k.unlockAndNotify()
}

// RemoveWaiter removes a LoadBalancer's queued request.
func (k *Allocator) RemoveWaiter(r ipam.Ref) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.waiters, r)
	delete(k.singleStack, r)
	delete(k.partial, r)
}

// Waiting returns the LoadBalancers that are waiting for an address. If namespace is not empty, it
// returns only those in that namespace.
func (k *Allocator) Waiting(namespace string) []ipam.Ref {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []ipam.Ref
	for r := range k.waiters {
		if namespace == "" || r.Namespace == namespace {
			out = append(out, r)
		}
	}
	return out
}

// WaitingByReason counts the waiting LoadBalancers by condition reason.
func (k *Allocator) WaitingByReason() map[string]int {
	k.mu.Lock()
	defer k.mu.Unlock()
	out := map[string]int{}
	for _, w := range k.waiters {
		out[w.reason]++
	}
	return out
}

// CountsOf returns the allocation counts of a pool.
func (k *Allocator) CountsOf(pool string) ipam.Counts {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.CountsOf(pool)
}

// UsageOf returns the allocation counts of a namespace.
func (k *Allocator) UsageOf(namespace string) ipam.Usage {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.UsageOf(namespace)
}

// Address is an observed Address object and its parsed resource version. Object must not be
// modified.
type Address struct {
	Object  *v1alpha1.Address
	Version proxystate.Version
}

// Get returns the last observed state of the named Address.
func (k *Allocator) Get(name string) (Address, bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if r := k.objects[name]; r != nil {
		return Address{r.object, r.version}, true
	}
	return Address{}, false
}

// AddressesAt returns the observed Addresses of an IP address or of its ports, sorted by name. An IP address
// has several if its pool allocates single ports. The externallb controller serves them all with one Service.
func (k *Allocator) AddressesAt(a netip.Addr) (addresses []Address) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range k.allocations.NamesAt(a) {
		if r := k.objects[name]; r != nil {
			addresses = append(addresses, Address{r.object, r.version})
		}
	}
	return addresses
}

// Names returns the names of all Addresses.
func (k *Allocator) Names() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Keys(k.objects))
}

// Releasing returns the Addresses of a proxy pool that are being released.
func (k *Allocator) Releasing(proxyPool string) []Address {
	return k.filter(func(a *v1alpha1.Address) bool {
		return a.Spec.Phase == v1alpha1.AddressReleasing && a.Spec.ProxyPool == proxyPool
	})
}

// ReleasingInPool returns the Addresses of an AddressPool that are being released.
func (k *Allocator) ReleasingInPool(pool string) []Address {
	return k.filter(func(a *v1alpha1.Address) bool {
		return a.Spec.Phase == v1alpha1.AddressReleasing && a.Spec.Pool == pool
	})
}

// filter returns the Addresses for which keep is true, among those that are being released or whose
// LoadBalancer is missing. It runs on every proxy status update, so it must not scan all Addresses.
func (k *Allocator) filter(keep func(*v1alpha1.Address) bool) []Address {
	k.mu.Lock()
	defer k.mu.Unlock()
	var out []Address
	for _, r := range k.transient {
		if keep(r.object) {
			out = append(out, Address{r.object, r.version})
		}
	}
	return out
}

// HeldBy returns a LoadBalancer's Addresses in any phase, including those not yet written to the
// API server.
func (k *Allocator) HeldBy(r ipam.Ref) []ipam.Entry {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.allocations.HeldBy(r)
}

// stripe returns the lock that serializes API requests for the named Address. Addresses share a fixed
// number of locks. Acquire it before k.mu.
func (k *Allocator) stripe(name string) *sync.Mutex {
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return &k.stripes[h.Sum32()%uint32(len(k.stripes))]
}

func (k *Allocator) get(ctx context.Context, name string) (*v1alpha1.Address, error) {
	a := &v1alpha1.Address{}
	return a, k.Reader.Get(ctx, types.NamespacedName{Name: name}, a)
}

func now() time.Time { return time.Now() }
