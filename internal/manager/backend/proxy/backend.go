// Package proxy is the backend that allocates addresses from AddressPools and waits for Fairlead's
// proxies to serve them.
//
// Whenever a proxy reports progress, the backend checks in memory whether the proxies now serve
// each waiting LoadBalancer, and reconciles it only if the result changed. The WaitingForProxies
// status is delayed and rate-limited. A new LoadBalancer therefore normally takes two API writes,
// one for its Address and one for its status, regardless of the number of proxies.
//
// Start reading at [Backend.Ensure], which allocates the addresses, checks the proxies' acknowledgements
// and builds the status. hosts.go handles LoadBalancers that use ports on the proxy hosts' own addresses.
// public.go handles addresses behind NAT or an external load balancer. foreign.go replaces a new address if
// another host on the network turns out to use it.
package proxy

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/capi/contract"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/kube/throttle"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/translate"
	"k8s.io/apimachinery/pkg/util/sets"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

const (
	// waitingStatusDelay is how long to wait before reporting WaitingForProxies. Proxies usually
	// apply a change within this time, which saves a status write.
	waitingStatusDelay = time.Second
	// waitingStatusInterval is the minimum time between updates of the WaitingForProxies message.
	waitingStatusInterval = 10 * time.Second
)

// Options configures a Backend.
type Options struct {
	Logger    *slog.Logger
	Client    client.Client
	Allocator *allocator.Allocator
	Tracker   *proxytracker.Tracker
	Versions  *kube.Versions
	Metrics   *Metrics
	// Queue is the work queue of the LoadBalancer controller, and Addresses is that of the Address
	// controller.
	Queue, Addresses *kube.Queue
	// QuotaUsed returns how many LoadBalancers of other backends count against a namespace's quota.
	QuotaUsed func(namespace string) int
	// ProxiesFor returns the proxies that may have connections to a group's targets, sorted by name.
	ProxiesFor func(context.Context, *v1alpha1.TargetGroup) ([]*proxystate.Proxy, error)
	Now        func() time.Time
}

// Backend implements LoadBalancers with proxies.
type Backend struct {
	Options
	hosts         hosts
	announcements *announcements
	neighbors     neighbors
	// pending tracks LoadBalancers that are not Programmed yet. joining tracks Programmed
	// LoadBalancers that use the proxy hosts' own addresses and cannot publish a new host's address
	// until its proxy serves them.
	pending, joining *pending
	skipped          proxytracker.Skipped
	// deferrer postpones status writes during a burst of allocations.
	deferrer *throttle.Deferrer[ipam.Ref]
}

var (
	_ backend.Watcher = (*Backend)(nil)
	_ backend.Primer  = (*Backend)(nil)
)

// New returns a Backend that is subscribed to proxy changes.
func New(o Options) *Backend {
	b := &Backend{Options: o, pending: newPending(), joining: newPending(), announcements: newAnnouncements()}
	b.neighbors.foreign = map[string]sets.Set[netip.Addr]{}
	b.neighbors.unique = map[string]sets.Set[netip.Addr]{}
	b.deferrer = throttle.NewDeferrer(func(ref ipam.Ref) string { return ref.Namespace }, b.enqueue)
	o.Tracker.Subscribe(b.proxiesChanged)
	return b
}

func (b *Backend) enqueue(ref ipam.Ref) { b.Queue.Add(ref.Namespace, ref.Name) }

// refreshStatus enqueues a LoadBalancer at low priority. Use it if the reconcile only has to update the
// status, so that it does not delay reconciles that affect traffic.
func (b *Backend) refreshStatus(ref ipam.Ref) { b.Queue.AddLowPriority(ref.Namespace, ref.Name) }

// proxiesChanged is called by the proxy tracker when the state of a proxy changes. It updates the backend's
// caches, and enqueues only the LoadBalancers that the change affects.
func (b *Backend) proxiesChanged(c proxytracker.Change) {
	if len(c.Pools) > 0 {
		b.syncHosts()
		b.syncOccupied()
	}
	for pool := range c.Pools {
		b.syncAnnouncers(pool)
		b.syncProbeResults(pool)
		for _, waits := range []*pending{b.pending, b.joining} {
			for _, ref := range waits.changed(pool, b.Tracker.Pool(pool)) {
				b.enqueue(ref)
			}
		}
	}
	for _, key := range b.skipped.Changed(b.Tracker, c) {
		b.refreshStatus(ipam.Ref{Namespace: key.Namespace, Name: key.Name})
	}
	for key := range c.LoadBalancers {
		b.refreshStatus(ipam.Ref{Namespace: key.Namespace, Name: key.Name})
	}
}

// Prime queues the LoadBalancers that have no address, so that a newly elected manager allocates to
// the oldest first.
func (b *Backend) Prime(reqs []*backend.Request) {
	b.syncHosts()
	b.syncOccupied()
	var needs []ipam.Request
	for _, req := range reqs {
		if !req.Rejected() && len(b.Allocator.HeldBy(req.Ref())) == 0 {
			needs = append(needs, b.AllocationRequest(req))
		}
	}
	b.Allocator.AddWaiters(needs)
}

// Type implements backend.Backend.
func (b *Backend) Type() translate.BackendType { return translate.BackendProxy }

// Claim implements backend.Backend. It always returns ClaimNone: a LoadBalancer whose class is
// missing falls back to this backend anyway, so it keeps its address without a claim.
func (b *Backend) Claim(*backend.Request) backend.Claim { return backend.ClaimNone }

// Ensure allocates addresses and reports whether the proxies serve them. While the proxies are still applying
// a change, it briefly leaves the status unchanged. They usually finish within that delay, which saves a
// write.
func (b *Backend) Ensure(ctx context.Context, req *backend.Request) (backend.Status, error) {
	f, ref := evaluation{Request: *req}, req.Ref()
	if err := b.allocate(ctx, &f); err != nil {
		return backend.Status{}, err
	}
	f.nat = map[string]ipam.NAT{}
	for _, e := range f.allocation.Entries {
		f.nat[e.Pool] = b.Allocator.NATOf(e.Pool)
	}
	b.evaluate(&f)
	var requeue time.Duration
	if isWaitingForProxies(f) {
		switch delay, reported := b.pending.statusDelay(ref, b.Now()); {
		case delay > 0 && !reported:
			return backend.Status{Unchanged: true, RequeueAfter: delay}, nil
		case delay > 0:
			requeue, f.waitingMessage = delay, currentWaitingMessage(req.LoadBalancer)
		default:
			requeue = waitingStatusInterval
		}
	}
	s := f.status()
	s.RequeueAfter, s.AnnouncedBy = requeue, b.announcedBy(&f)
	if f.requireProbes(&s, b.Tracker.Pool(f.pool)) {
		if delay, reported := b.pending.statusDelay(ref, b.Now()); delay > 0 && !reported {
			return backend.Status{Unchanged: true, RequeueAfter: delay}, nil
		}
	}
	if s.Programmed.OK {
		s.Ignored = slices.Concat(b.skippedProxies(&f), s.Ignored)
	}
	if translate.RequestsDirect(req.LoadBalancer) && s.Programmed.OK {
		f.setDirect(&s, b.Tracker.Pool(f.pool))
	}
	b.reportReplacement(&f, &s)
	// Never postpone the status write if allocation failed, because the user may need to act.
	s.Postpone = func() bool { return len(f.allocation.Entries) > 0 && b.deferrer.ShouldDefer(ref) }
	s.Written = func() {
		if !f.alreadyProgrammed && s.Programmed.OK {
			b.pending.forget(ref)
		}
		if isWaitingForProxies(f) && f.waitingMessage == "" {
			b.pending.markReported(ref, b.Now())
		}
	}
	return s, nil
}

// evaluate records in f whether the proxies have applied the LoadBalancer. If the LoadBalancer is not
// Programmed yet, evaluate also adds it to b.pending, so that the proxies' progress triggers a reconcile.
func (b *Backend) evaluate(f *evaluation) {
	l, ref := f.LoadBalancer, f.Ref()
	if f.Rejected() || len(f.allocation.Entries) == 0 {
		b.stopWaiting(ref)
		return
	}
	f.pool = f.allocation.Entries[0].ProxyPool
	if f.isAlreadyProgrammed() && b.keepProgrammed(l, f) {
		return
	}
	b.joining.forget(ref)
	need := b.requiredVersions(f)
	q := b.pending.expect(ref, expectation{l.UID, l.Generation, strings.Join(f.allocation.Addresses(), ","), f.pool, need, b.Now()})
	proxies := f.withPublicHosts(b.Tracker.Pool(f.pool))
	f.programmed = proxystate.EvaluateProgrammed(ref.Namespace, ref.Name, q.need, proxies)
	f.hosts, _ = f.publicHosts(q.need, proxies)
	b.pending.setResult(ref, f.programmed)
	f.splitUnpublishedProblems(q.need, proxies)
}

// skippedProxies returns warnings for the Degraded condition of a Programmed LoadBalancer. Programmed does
// not wait for unreachable proxies, but such a proxy may still be running and serve an earlier version.
func (b *Backend) skippedProxies(f *evaluation) []proxystate.Problem {
	version := proxytracker.Version{
		Pool:       f.pool,
		Need:       b.settingsVersions(f),
		HasWarning: proxystate.WarnsNotInForce(f.LoadBalancer.Status.Conditions),
	}
	return b.skipped.Warnings(b.Tracker, client.ObjectKeyFromObject(f.LoadBalancer), version)
}

// requiredVersions returns the resource versions that a proxy must have applied before the
// LoadBalancer is Programmed.
func (b *Backend) requiredVersions(f *evaluation) proxystate.Vector {
	var groups proxystate.Version
	for i := range f.Groups {
		groups = max(groups, b.Versions.Of(&f.Groups[i]))
	}

	need := b.settingsVersions(f)
	need[proxystate.Addresses] = f.allocation.Version
	need[proxystate.TargetGroups] = groups
	return need
}

// settingsVersions returns the resource versions of the objects that can restrict access to the LoadBalancer.
func (b *Backend) settingsVersions(f *evaluation) proxystate.Vector {
	need := proxystate.Vector{proxystate.LoadBalancers: b.Versions.Of(f.LoadBalancer)}
	if f.Class != nil {
		need[proxystate.Classes] = b.Versions.Of(f.Class)
	}
	if f.Tenant != nil {
		need[proxystate.Tenants] = b.Versions.Of(f.Tenant)
	}
	return need
}

// Release frees the proxies' addresses of a LoadBalancer that switched to another backend.
func (b *Backend) Release(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	if wait := b.frozen(req.Ref()); wait.Reason != "" {
		return wait, nil
	}
	b.stopWaiting(req.Ref())
	return backend.Wait{}, b.Allocator.ReleaseProxied(ctx, req.Ref())
}

// Delete releases the LoadBalancer's addresses. If the LoadBalancer is moving to another hub, its
// addresses are still in use and stay reserved.
func (b *Backend) Delete(ctx context.Context, req *backend.Request) (backend.Wait, error) {
	ref := req.Ref()
	if wait := b.frozen(ref); wait.Reason != "" {
		wait.Message = "deletion is blocked because the addresses cannot be released yet. " + wait.Message
		return wait, nil
	}
	b.stopWaiting(ref)
	if contract.IsMoving(req.LoadBalancer) {
		moved, err := b.Allocator.Move(ctx, ref)
		if err != nil {
			return backend.Wait{}, err
		}
		if len(moved) > 0 {
			b.Logger.Info("handed addresses over to another hub", "loadbalancer", ref.String(), "addresses", strings.Join(moved, ","))
		}
	}
	return backend.Wait{}, b.Allocator.ReleaseProxied(ctx, ref)
}

// frozen returns a reason to delay releasing ref's addresses if proxies still serve their
// configuration from before a hub restore. Those proxies cannot recover until every address that
// they serve has an Address object.
func (b *Backend) frozen(ref ipam.Ref) backend.Wait {
	for _, e := range b.Allocator.HeldBy(ref) {
		if frozen := b.Allocator.FrozenBy(e.Pool); e.Phase == ipam.Allocated && !e.IsExternal() && len(frozen) > 0 {
			return backend.Wait{Reason: clusterv1.ReasonHubChanged, Message: proxystate.FrozenMessage(frozen), RequeueAfter: waitingStatusDelay}
		}
	}
	return backend.Wait{}
}

// Forget passes the addresses of a LoadBalancer that no longer exists to the Address controller,
// which decides how long to retain them.
func (b *Backend) Forget(ctx context.Context, ref ipam.Ref) error {
	b.stopWaiting(ref)
	b.Allocator.RemoveWaiter(ref)
	held, err := b.Allocator.PersistedAddresses(ctx, ref)
	for _, name := range held {
		b.Addresses.Add("", name)
	}
	return err
}

// Watch retries allocations when namespace labels change, because pools select namespaces by label.
func (b *Backend) Watch(m *setup.Manager, c controller.Controller) error {
	return c.Watch(m.Kind(setup.Metadata(kube.NamespaceKind), func(_ context.Context, o client.Object) []reconcile.Request {
		var out []reconcile.Request
		for _, ref := range b.Allocator.Waiting(o.GetName()) {
			out = append(out, setup.Request(ref.Namespace, ref.Name))
		}
		return out
	}, setup.LabelsChanged))
}

// WatchTargets does nothing, because the proxy tracker already notifies controllers when the status
// of a target changes.
func (b *Backend) WatchTargets(*setup.Manager, controller.Controller, func(*clusterv1.LoadBalancer) bool) error {
	return nil
}
