package manager

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/setup"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/backend/service"
	"fairlead.dev/fairlead/internal/manager/controller/address"
	"fairlead.dev/fairlead/internal/manager/controller/addresspool"
	"fairlead.dev/fairlead/internal/manager/controller/externallb"
	"fairlead.dev/fairlead/internal/manager/controller/ipamclaim"
	"fairlead.dev/fairlead/internal/manager/controller/targetgroup"
	"fairlead.dev/fairlead/internal/manager/controller/tenant"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/tenancy"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"
	toolscache "k8s.io/client-go/tools/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// state is the in-memory state that the controllers share. Standby replicas maintain it too.
type state struct {
	Options
	mgr       *setup.Manager
	versions  *kube.Versions
	tracker   *proxytracker.Tracker
	runner    *proxytracker.Runner
	allocator *allocator.Allocator
	services  *service.Backend
	synced    []func() bool

	loadReservations sync.Once

	// These controllers are notified when the manager's in-memory state changes.
	loadBalancers *kube.Queue
	addresses     *address.Reconciler
	pools         *addresspool.Reconciler
	external      *externallb.Reconciler
	claims        *ipamclaim.Reconciler
	tenants       *tenant.Reconciler
	groups        *targetgroup.Reconciler
}

// newState creates the shared state, and the controllers that must be notified when it changes. They refer
// to each other through callbacks, so some callbacks use fields of s that are set further down.
func newState(m *setup.Manager, o Options) *state {
	s := &state{Options: o, mgr: m, versions: kube.NewVersions(), loadBalancers: &kube.Queue{}}
	enqueue := func(ref ipam.Ref) { s.loadBalancers.Add(ref.Namespace, ref.Name) }
	s.tracker = proxytracker.New(proxytracker.Options{Logger: o.Logger.With("part", "proxytracker"), Now: time.Now, Lease: s.readLease, LeaseTimeout: o.Intervals.ProxyLease, OnRollback: s.recordRollback})
	s.runner = s.tracker.Runner(proxytracker.Source{Cache: m.GetCache(), Watcher: o.Watcher})
	s.allocator = allocator.New(allocator.Options{
		Logger: o.Logger.With("part", "allocator"), Client: m.Client, Reader: m.GetAPIReader(),
		Applied: s.addressesApplied, OutOfSync: s.tracker.OutOfSync, PoolsOf: s.poolsOf, Classes: s.classes,
		Enqueue: enqueue, UsageChanged: s.usageChanged, Unreachable: s.unreachableProxies,
		Reservation: allocator.DefaultReservation,
	})
	s.external = externallb.New(externallb.Options{
		Logger:      s.logger("externallb"),
		Tracker:     s.tracker,
		Client:      m.Client,
		Reader:      m.GetAPIReader(),
		Allocator:   s.allocator,
		Events:      setup.Recorder[*v1alpha1.AddressPool](m, "Provision"),
		PoolChanged: func(pool string) { s.pools.Changed(pool) },
		Now:         time.Now,
	})
	s.addresses = address.New(address.Options{
		Logger: s.logger("address"), Client: m.Client, Reader: m.GetAPIReader(),
		Allocator: s.allocator, Tracker: s.tracker, Enqueue: enqueue, Events: setup.Recorder[*v1alpha1.Address](m, "Retain"), Now: time.Now,
		Reservation: address.DefaultReservation, SaveTimeout: address.DefaultSaveTimeout, ReleaseExternal: s.external.Release,
	})
	s.services = service.New(service.Options{
		Logger: o.Logger.With("part", "service"), Client: m.Client, Reader: m.GetAPIReader(), Now: time.Now,
		QuotaUsed: func(namespace string) int { return s.allocator.UsageOf(namespace).LoadBalancers },
		Enqueue:   enqueue,
		QuotaFreed: func(namespace string) {
			for _, r := range s.allocator.Waiting(namespace) {
				enqueue(r)
			}
			s.tenants.NamespaceChanged(context.Background(), namespace)
		},
	})
	s.pools = &addresspool.Reconciler{Client: m.Client, Allocator: s.allocator, Tracker: s.tracker, Queue: &kube.Queue{}, Events: setup.Recorder[*v1alpha1.AddressPool](m, "Release")}
	s.pools.External = s.external
	s.claims = ipamclaim.New(ipamclaim.Options{
		Logger:    s.logger("ipamclaim"),
		Client:    m.Client,
		Cache:     m.GetCache(),
		Reader:    m.GetAPIReader(),
		Allocator: s.allocator,
		Now:       time.Now,
	})
	s.tenants = tenant.New(tenant.Options{
		Logger:    s.logger(tenant.Name),
		Client:    m.Client,
		Reader:    m.GetAPIReader(),
		Allocator: s.allocator,
		Services:  s.services.Count,
		Events:    setup.Recorder[*v1alpha1.Tenant](m, "Delegate"),
		Now:       time.Now,
	})
	s.groups = &targetgroup.Reconciler{Client: m.Client, Tracker: s.tracker, Versions: s.versions, Queue: &kube.Queue{}, Now: time.Now}
	s.tracker.Subscribe(s.pools.ProxiesChanged)
	s.tracker.Subscribe(s.groups.ProxiesChanged)
	return s
}

func (s *state) logger(name string) *slog.Logger { return s.Logger.With("controller", name) }

// addEventHandlers registers the informer handlers that keep the manager's in-memory state up to
// date.
func (s *state) addEventHandlers(ctx context.Context) error {
	observe := func(o client.Object) { s.versions.Of(o) }
	nodes := allocator.NewNodeTracker(s.allocator)
	for _, m := range []struct {
		object  client.Object
		handler toolscache.ResourceEventHandler
	}{
		{&v1alpha1.AddressPool{}, kube.Handler(s.pools.Observe, s.pools.Forget)},
		{&v1alpha1.Address{}, kube.Handler(
			func(a *v1alpha1.Address) {
				s.allocator.Observe(a)
				s.external.AddressChanged(a)
				s.addresses.Queue.Add("", a.Name)
			},
			func(a *v1alpha1.Address) {
				s.allocator.Forget(a)
				s.external.AddressChanged(a)
				s.addresses.Forget(a)
			})},
		{&clusterv1.LoadBalancer{}, kube.Handler(observe, s.versions.Forget)},
		{&v1alpha1.TargetGroup{}, kube.Handler(func(g *v1alpha1.TargetGroup) { s.versions.Of(g) }, s.groups.Forget)},
		{&v1alpha1.LoadBalancerClass{}, kube.Handler(observe, s.versions.Forget)},
		{&v1alpha1.Tenant{}, kube.Handler(observe, s.versions.Forget)},
		{&v1alpha1.Tenant{}, kube.Handler(nodes.ObserveTenant, nodes.ForgetTenant)},
		{&v1alpha1.TargetGroup{}, kube.Handler(nodes.ObserveGroup, nodes.ForgetGroup)},
		{&v1alpha1.Route{}, kube.Handler(observe, s.versions.Forget)},
		{&corev1.Service{}, kube.Handler(s.services.Observe, func(*corev1.Service) {})},
		{&discoveryv1.EndpointSlice{}, kube.Handler(s.services.ObserveSlice, func(*discoveryv1.EndpointSlice) {})},
	} {
		informer, err := s.mgr.GetCache().GetInformer(ctx, m.object)
		if err != nil {
			return fmt.Errorf("watching %T: %w", m.object, err)
		}
		registration, err := informer.AddEventHandler(s.withRollbackDetection(m.handler))
		if err != nil {
			return fmt.Errorf("watching %T: %w", m.object, err)
		}
		s.synced = append(s.synced, registration.HasSynced)
	}
	return nil
}

// withRollbackDetection wraps h to block the manager's writes if an object's resource version
// decreases, which means that the hub was restored from a backup.
func (s *state) withRollbackDetection(h toolscache.ResourceEventHandler) toolscache.ResourceEventHandler {
	if s.WriteFence == nil {
		return h
	}
	return toolscache.ResourceEventHandlerFuncs{
		AddFunc: func(o any) { h.OnAdd(o, false) },
		UpdateFunc: func(before, o any) {
			b, ok := before.(client.Object)
			if n, ok2 := o.(client.Object); ok && ok2 && b.GetUID() == n.GetUID() {
				s.WriteFence.ObserveUpdate(b, n)
			}
			h.OnUpdate(before, o)
		},
		DeleteFunc: h.OnDelete,
	}
}

func (s *state) recordRollback(resource, before, now string) {
	if s.WriteFence != nil {
		s.WriteFence.RecordRollback(resource, before, now)
	}
}

// waitForSync blocks until the in-memory state has synced. Only the leader's controllers call it.
func (s *state) waitForSync(ctx context.Context) error {
	for !s.hasSynced() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting for caches to sync: %w", ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
	s.loadReservations.Do(s.pools.LoadReservations)
	return s.runner.WaitForSync(ctx)
}

func (s *state) hasSynced() bool {
	for _, synced := range s.synced {
		if !synced() {
			return false
		}
	}
	return true
}

func (s *state) readLease(ctx context.Context, name string) (*coordinationv1.Lease, error) {
	l := &coordinationv1.Lease{}
	return l, s.mgr.GetAPIReader().Get(ctx, types.NamespacedName{Namespace: v1alpha1.SystemNamespace, Name: name}, l)
}

// addressesApplied reports whether every proxy in a pool has applied all changes to Address objects
// up to the given resource version. It ignores proxies that were taken out of service.
func (s *state) addressesApplied(proxyPool string, addresses proxystate.Version) bool {
	return !slices.ContainsFunc(s.tracker.Pool(proxyPool), func(p *proxystate.Proxy) bool { return lacksAddresses(p, addresses) })
}

// unreachableProxies returns the unreachable proxies that cause addressesApplied to return false.
func (s *state) unreachableProxies(proxyPool string, addresses proxystate.Version) (names []string) {
	for _, p := range s.tracker.Pool(proxyPool) {
		if !p.Live && lacksAddresses(p, addresses) {
			names = append(names, p.Name)
		}
	}
	return names
}

func lacksAddresses(p *proxystate.Proxy, addresses proxystate.Version) bool {
	return !p.OutOfService && (!p.Reported || p.Applied[proxystate.Addresses] < addresses)
}

// classes returns the cached LoadBalancerClasses, which the caller must not change.
func (s *state) classes() []v1alpha1.LoadBalancerClass {
	list := &v1alpha1.LoadBalancerClassList{}
	if err := s.mgr.GetCache().List(context.Background(), list, client.UnsafeDisableDeepCopy); err != nil {
		s.Logger.Error("failed to list LoadBalancerClasses", "err", err)
	}
	return list.Items
}

// poolsOf returns the AddressPools of all classes that use a proxy pool.
func (s *state) poolsOf(proxyPool string) (pools []string) {
	for class := range tenancy.Items(s.classes()) {
		if p := class.Spec.Proxy; p != nil && p.Pool == proxyPool {
			pools = append(pools, class.Spec.AddressPools...)
		}
	}
	return pools
}

// usageChanged is called by the allocator. It notifies the controllers that depend on the usage of the
// given AddressPools and namespaces.
func (s *state) usageChanged(pools, namespaces []string) {
	for _, p := range pools {
		s.pools.Changed(p)
		s.claims.Changed(p)
	}
	for _, n := range namespaces {
		s.services.NamespaceChanged(n)
		s.tenants.NamespaceChanged(context.Background(), n)
	}
}
