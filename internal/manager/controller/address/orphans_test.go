package address

import (
	"log/slog"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/manager/allocator"
	"fairlead.dev/fairlead/internal/manager/proxytracker"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	clientgoscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/util/workqueue"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/client/fake"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
)

// fixture is a fake hub with one Tenant and an Address whose LoadBalancer is missing.
type fixture struct {
	*testing.T
	*Reconciler
	hub       client.Client
	outOfSync *proxystate.Blockers
}

const testAddress = "192.0.2.1"

func newFixture(t *testing.T, tenant *v1alpha1.Tenant, address *v1alpha1.Address) *fixture {
	t.Helper()
	scheme := runtime.NewScheme()
	for _, add := range []func(*runtime.Scheme) error{clientgoscheme.AddToScheme, clusterv1.AddToScheme, v1alpha1.AddToScheme} {
		if err := add(scheme); err != nil {
			t.Fatal(err)
		}
	}
	tenant.Name = "t"
	address.Name = testAddress
	address.Spec = v1alpha1.AddressSpec{
		Address: testAddress, Pool: "public", ProxyPool: "edge", Phase: v1alpha1.AddressAllocated,
		Holders: []v1alpha1.Holder{{Namespace: tenant.NamespaceName(), Name: "web", Ports: []string{"TCP/80"}}},
	}
	byNamespace := func(o client.Object) []string { return []string{o.(*v1alpha1.Tenant).NamespaceName()} }
	hub := fake.NewClientBuilder().WithScheme(scheme).WithRESTMapper(providerMapper()).
		WithStatusSubresource(tenant, &v1alpha1.AddressPool{}).WithIndex(tenant, kube.TenantByNamespace, byNamespace).WithObjects(tenant, address).Build()
	s := &fixture{T: t, hub: hub, outOfSync: &proxystate.Blockers{}}
	log := slog.New(slog.DiscardHandler)
	alloc := allocator.New(allocator.Options{
		Logger: log, Client: hub, Reader: hub, Applied: func(string, proxystate.Version) bool { return true },
		OutOfSync: func() *proxystate.Blockers { return s.outOfSync }, PoolsOf: poolsOf,
		Enqueue: func(ipam.Ref) {}, UsageChanged: func(_, _ []string) {},
	})
	s.Reconciler = New(Options{
		Logger: log, Client: hub, Reader: hub, Allocator: alloc, Tracker: proxytracker.New(proxytracker.Options{Logger: log, Now: time.Now}), Enqueue: func(ipam.Ref) {}, Now: time.Now,
	})
	alloc.Observe(s.address())
	return s
}

func (s *fixture) address() *v1alpha1.Address {
	s.Helper()
	a := &v1alpha1.Address{}
	if err := s.hub.Get(s.Context(), client.ObjectKey{Name: testAddress}, a); err != nil {
		s.Fatal(err)
	}
	return a
}

func (s *fixture) reconcileOnce() *v1alpha1.Address {
	s.Helper()
	if _, err := s.Reconcile(s.Context(), reconcile.Request{NamespacedName: client.ObjectKey{Name: testAddress}}); err != nil {
		s.Fatal(err)
	}
	return s.address()
}

func poolsOf(proxyPool string) []string {
	if proxyPool == "edge" {
		return []string{"public"}
	}
	return nil
}

func (s *fixture) queue() workqueue.TypedRateLimitingInterface[reconcile.Request] {
	s.Helper()
	q := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[reconcile.Request]())
	if err := s.Queue.Start(s.Context(), q); err != nil {
		s.Fatal(err)
	}
	return q
}

// After the hub is restored from a backup, the manager must not release an Address that a proxy
// still serves. Otherwise it would recreate the Address from the proxy's report and release it
// again, in a loop.
func TestFrozenProxyBlocksReleaseForDeletedTenant(t *testing.T) {
	gone := metav1.Now()
	s := newFixture(t, &v1alpha1.Tenant{ObjectMeta: metav1.ObjectMeta{DeletionTimestamp: &gone, Finalizers: []string{"f"}}}, &v1alpha1.Address{})
	s.outOfSync = &proxystate.Blockers{Frozen: []*proxystate.Proxy{{Name: "p", Pool: "edge", Live: true, HubChanged: v1alpha1.ReasonHubRestored}}}
	for range 2 {
		if a := s.reconcileOnce(); a.Spec.Phase != v1alpha1.AddressAllocated || !allocator.IsOrphaned(a) {
			t.Fatalf("%+v", a)
		}
	}
	queue := s.queue()
	if s.proxiesChanged(proxytracker.Change{}); queue.Len() != 0 {
		t.Error("Address was enqueued while its pool is still frozen")
	}
	other := proxystate.Proxy{Name: "q", Pool: "core", HubChanged: v1alpha1.ReasonHubRestored}
	s.outOfSync = &proxystate.Blockers{Frozen: []*proxystate.Proxy{&other}}
	if s.proxiesChanged(proxytracker.Change{}); queue.Len() != 1 {
		t.Error("Address was not enqueued when the freeze ended")
	}
	if a := s.reconcileOnce(); a.Spec.Phase != v1alpha1.AddressReleasing {
		t.Errorf("%+v", a)
	}
}

// After a hub restore, the manager keeps an Address whose LoadBalancer is missing until the agent
// has had a chance to recreate the LoadBalancer, even if the Address's retention period has
// expired.
func TestExpiredRetentionWaitsForAgentResync(t *testing.T) {
	for _, c := range []struct {
		hub, agent int64
		phase      v1alpha1.AddressPhase
	}{{0, 0, v1alpha1.AddressReleasing}, {4, 3, v1alpha1.AddressAllocated}, {4, 4, v1alpha1.AddressReleasing}} {
		tenant := &v1alpha1.Tenant{Status: v1alpha1.TenantStatus{HubEpoch: c.hub, AgentEpoch: c.agent}}
		s := newFixture(t, tenant, &v1alpha1.Address{})
		a := s.reconcileOnce()
		if !allocator.IsOrphaned(a) {
			t.Fatalf("%+v", a)
		}
		old := a.DeepCopy()
		a.Annotations[v1alpha1.AnnotationRetainUntil] = time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)
		if err := s.hub.Patch(t.Context(), a, client.MergeFrom(old)); err != nil {
			t.Fatal(err)
		}
		s.Allocator.Observe(s.address())
		if a := s.reconcileOnce(); a.Spec.Phase != c.phase {
			t.Errorf("case %+v: got phase %s", c, a.Spec.Phase)
		}
	}
}
