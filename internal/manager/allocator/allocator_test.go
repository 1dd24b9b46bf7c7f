package allocator

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

func newAllocator(t testing.TB, s *store, enqueue func(ipam.Ref), ranges ...string) *Allocator {
	t.Helper()
	k := New(Options{
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), Client: s, Reader: s,
		Applied: func(string, proxystate.Version) bool { return true },
		Enqueue: enqueue, UsageChanged: func(_, _ []string) {},
	})
	p := ipam.Pool{Name: "public", SharingPolicy: ipam.SharingNamespace, MaxPerTenant: ipam.Unlimited, Requestable: true}
	for _, text := range ranges {
		r, err := ipam.ParseRange(text)
		if err != nil {
			t.Fatal(err)
		}
		p.Ranges = append(p.Ranges, r)
	}
	k.SetPools([]ipam.Pool{p})
	return k
}

func ignore(ipam.Ref) {}

func newRequest(i int) ipam.Request {
	namespace := fmt.Sprintf("t%d", i%3)
	return ipam.Request{
		Ref: ipam.Ref{Namespace: namespace, Name: fmt.Sprintf("lb-%d", i)}, Created: time.Unix(int64(i), 0),
		Owner: ipam.Owner{Namespace: namespace, Tenant: namespace, Quota: ipam.NoQuota},
		Ports: []ipam.Port{{Protocol: "TCP", Number: 80}}, Pools: []string{"public"}, ProxyPool: "edge",
	}
}

func TestTenantGetsNoAddressFromThePoolOfOtherProxies(t *testing.T) {
	listing := func(name, proxyPool string) v1alpha1.LoadBalancerClass {
		class := v1alpha1.LoadBalancerClass{Spec: v1alpha1.LoadBalancerClassSpec{AddressPools: []string{"public"}}}
		class.Name = name
		if proxyPool != "" {
			class.Spec.Proxy = &v1alpha1.ClassProxy{Pool: proxyPool}
		}
		return class
	}
	type classes = []v1alpha1.LoadBalancerClass

	for name, c := range map[string]struct {
		proxyPool string
		classes   classes
		allowed   bool
	}{
		"in no class":               {proxyPool: "edge", allowed: true},
		"also for the same proxies": {proxyPool: "edge", classes: classes{listing("a", "edge-2"), listing("b", "edge")}, allowed: true},
		"only for other proxies":    {proxyPool: "edge", classes: classes{listing("a", "edge-2")}},
		"for the same provider":     {classes: classes{listing("a", ""), listing("own", "")}, allowed: true},
		"only for another provider": {classes: classes{listing("a", "")}},
	} {
		k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.0/29")
		k.Classes = func() classes { return c.classes }
		request := newRequest(1)
		request.Class = "own"
		request.ProxyPool = c.proxyPool

		got, err := k.Allocate(t.Context(), request)

		refused := got.Reason == clusterv1.ReasonPoolNotAllowed
		if err != nil || refused == c.allowed || refused != (len(got.Entries) == 0) {
			t.Errorf("%s: got %+v, %v, want allowed: %t", name, got, err, c.allowed)
		}
	}
}

func TestConcurrentAllocations(t *testing.T) {
	s := newStore(1, 0)
	one, two := newAllocator(t, s, ignore, "192.0.2.0/24"), newAllocator(t, s, ignore, "192.0.2.0/24")
	defer s.watch(one)()
	defer s.watch(two)()
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			if g, err := []*Allocator{one, two}[i%2].Allocate(t.Context(), newRequest(i)); err != nil || len(g.Entries) == 0 {
				t.Errorf("%d: %+v, %v", i, g, err)
			}
		})
	}
	all.Wait()
	if len(s.objects) != 100 || s.version != 100 {
		t.Errorf("unexpected totals: %d addresses, %d writes", len(s.objects), s.version)
	}
}

// Two managers run concurrently while requests fail and responses are lost. Afterward, the
// in-memory allocations must match the API server, each LoadBalancer must have one address, and no
// address may leak.
func TestAllocatorConvergesAfterFaults(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { faults(t, seed) })
	}
}

func faults(t *testing.T, seed uint64) {
	const lbs = 24
	s := newStore(seed, 0.3)
	allocators := []*Allocator{newAllocator(t, s, ignore, "192.0.2.0/28"), newAllocator(t, s, ignore, "192.0.2.0/28")}
	finish := []func(){s.watch(allocators[0]), s.watch(allocators[1])}
	ctx := context.Background()
	var all sync.WaitGroup
	for i := range lbs {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		all.Go(func() {
			for range 30 {
				k, n := allocators[random.IntN(2)], newRequest(i)
				switch random.IntN(5) {
				case 0:
					_ = k.Release(ctx, n.Ref) // Failures in this loop are expected and are retried below.
				case 1:
					n.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(random.IntN(16))})}
					n.Ports[0].Number = int32(80 + i)
					_, _ = k.Allocate(ctx, n)
				case 2:
					for _, a := range k.Releasing("edge") {
						_ = k.Free(ctx, a.Object)
					}
				default:
					_, _ = k.Allocate(ctx, n)
				}
			}
		})
	}
	all.Wait()
	s.mu.Lock()
	if s.denied == 0 {
		t.Error("no faults were injected")
	}
	s.faults = 0
	s.mu.Unlock()

	// One manager reconciles every LoadBalancer again and frees the released addresses.
	k := allocators[0]
	finish[0]()
	finish[1]()
	held := map[netip.Addr]ipam.Ref{}
	for i := range lbs {
		n := newRequest(i)
		if i%2 == 0 {
			if err := k.Release(ctx, n.Ref); err != nil {
				t.Fatal(err)
			}
		} else if _, err := k.Allocate(ctx, n); err != nil {
			t.Fatal(err)
		}
	}
	for range lbs {
		for _, a := range k.Releasing("edge") {
			if err := k.Free(ctx, a.Object); err != nil {
				t.Fatal(err)
			}
		}
	}
	for i := 1; i < lbs; i += 2 {
		g, err := k.Allocate(ctx, newRequest(i))
		if err != nil || len(g.Entries) == 0 {
			t.Fatalf("%d: %+v, %v", i, g, err)
		}
		held[g.Entries[0].Address] = newRequest(i).Ref
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.unwritten) != 0 || len(k.objects) != len(s.objects) || len(k.allocations.All()) != len(s.objects) {
		t.Errorf("%d unwritten, %d objects and %d entries in memory, %d in the API server", len(k.unwritten), len(k.objects), len(k.allocations.All()), len(s.objects))
	}
	holders := map[ipam.Ref]string{}
	for name, a := range s.objects {
		if r := k.objects[name]; r == nil || r.object.ResourceVersion != a.ResourceVersion {
			t.Errorf("%s: the version in memory differs from the API server's", name)
		}
		if e, err := toEntry(a); err != nil || !e.Equal(mustGet(k, name)) {
			t.Errorf("%s: got %+v in memory, want %+v", name, mustGet(k, name), a.Spec)
		}
		if a.Spec.Phase != v1alpha1.AddressAllocated {
			t.Errorf("%s has phase %s, want Allocated", name, a.Spec.Phase)
		}
		for _, h := range a.Spec.Holders {
			r := ipam.Ref{Namespace: h.Namespace, Name: h.Name}
			if other, ok := holders[r]; ok {
				t.Errorf("%s holds %s and %s", r, other, name)
			}
			holders[r] = name
		}
	}
	if len(holders) != lbs/2 {
		t.Errorf("got %d holders, want %d", len(holders), lbs/2)
	}
}

func mustGet(k *Allocator, name string) ipam.Entry {
	e, _ := k.allocations.Get(name)
	return e
}

// A freed address goes to the oldest queued request, even if a new request arrives first.
func TestOldestWaiterIsServedFirst(t *testing.T) {
	s := newStore(1, 0)
	var enqueued []ipam.Ref
	k := newAllocator(t, s, func(r ipam.Ref) { enqueued = append(enqueued, r) }, "192.0.2.0/32")
	allocate := func(i int) Result {
		t.Helper()
		g, err := k.Allocate(t.Context(), newRequest(i))
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	if len(allocate(9).Entries) == 0 {
		t.Fatal("the first request got no address")
	}
	for _, i := range []int{5, 3, 4} {
		if g := allocate(i); len(g.Entries) > 0 || g.Reason != clusterv1.ReasonPoolExhausted {
			t.Fatalf("%d: %+v", i, g)
		}
	}
	if err := k.Release(t.Context(), newRequest(9).Ref); err != nil {
		t.Fatal(err)
	}
	if g := allocate(3); len(g.Entries) > 0 {
		t.Fatal("the address was allocated while it was being released")
	}
	enqueued = nil
	a, _ := k.Get("192.0.2.0")
	if err := k.Free(t.Context(), a.Object); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(enqueued, newRequest(3).Ref) {
		t.Errorf("enqueued %v, want the oldest waiter among them", enqueued)
	}
	if g := allocate(1); len(g.Entries) > 0 {
		t.Error("a new request overtook the waiters")
	}
	if g := allocate(3); len(g.Entries) == 0 {
		t.Errorf("oldest waiter: got %+v, want an address", g)
	}
	if g := allocate(4); len(g.Entries) > 0 {
		t.Error("the address was allocated twice")
	}
}

func TestHolderIsEnqueuedWhenPortIsReleased(t *testing.T) {
	s := newStore(1, 0)
	enqueued := map[ipam.Ref]int{}
	k := newAllocator(t, s, func(r ipam.Ref) { enqueued[r]++ }, "192.0.2.0/30")
	first, second := newRequest(0), newRequest(3)
	second.Ports = []ipam.Port{{Protocol: "TCP", Number: 443}}
	second.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.0")}
	allocate := func(n ipam.Request, reason string, ports int) {
		t.Helper()
		g, err := k.Allocate(t.Context(), n)
		if err != nil || len(g.Entries) == 0 || g.Reason != reason {
			t.Fatalf("%+v, %v", g, err)
		}
		if h, _ := g.Entries[0].Holder(n.Ref); len(h.Ports) != ports {
			t.Fatalf("holds %v", h.Ports)
		}
	}
	allocate(first, "", 1)
	allocate(second, "", 1)
	second.Ports = append(second.Ports, first.Ports...)
	allocate(second, clusterv1.ReasonPortInUse, 1)
	allocate(second, clusterv1.ReasonPortInUse, 1)
	if enqueued[second.Ref] != 0 {
		t.Errorf("enqueued %d times without a change, want 0", enqueued[second.Ref])
	}
	if err := k.Release(t.Context(), first.Ref); err != nil {
		t.Fatal(err)
	}
	if enqueued[second.Ref] != 1 {
		t.Errorf("enqueued %d times after the port was released, want 1", enqueued[second.Ref])
	}
	allocate(second, "", 2)
}

func TestLateEventsForDeletedAddressAreIgnored(t *testing.T) {
	s := newStore(1, 0)
	k := newAllocator(t, s, ignore, "192.0.2.0/32")
	if _, err := k.Allocate(t.Context(), newRequest(1)); err != nil {
		t.Fatal(err)
	}
	if err := k.Release(t.Context(), newRequest(1).Ref); err != nil {
		t.Fatal(err)
	}
	a, _ := k.Get("192.0.2.0")
	late := a.Object.DeepCopy()
	if err := k.Free(t.Context(), a.Object); err != nil {
		t.Fatal(err)
	}
	k.Observe(late)
	if _, ok := k.Get("192.0.2.0"); ok {
		t.Error("a late update event restored the deleted Address")
	}
	if g, err := k.Allocate(t.Context(), newRequest(2)); err != nil || len(g.Entries) == 0 {
		t.Errorf("%+v, %v", g, err)
	}
	k.Forget(late) // This delete event is for the previous object with the same name.
	if _, ok := k.Get("192.0.2.0"); !ok {
		t.Error("a late delete event removed the recreated Address")
	}
}

// slowCreate calls before once between a successful create and its response.
type slowCreate struct {
	*store
	before func(*v1alpha1.Address)
}

func (s *slowCreate) Create(ctx context.Context, o client.Object, options ...client.CreateOption) error {
	err := s.store.Create(ctx, o, options...)
	if before := s.before; err == nil && before != nil {
		s.before = nil
		before(o.(*v1alpha1.Address).DeepCopy())
	}
	return err
}

func TestLateResponseForDeletedAddressIsIgnored(t *testing.T) {
	s := newStore(1, 0)
	k, other := newAllocator(t, s, ignore, "192.0.2.0/32"), newAllocator(t, s, ignore, "192.0.2.0/32")
	k.Client = &slowCreate{s, func(a *v1alpha1.Address) {
		k.Observe(a)
		if err := other.Free(t.Context(), a); err != nil {
			t.Error(err)
		}
		k.Forget(a)
	}}
	if g, err := k.Allocate(t.Context(), newRequest(1)); err != nil || len(g.Entries) != 1 || len(s.objects) != 1 {
		t.Errorf("got %+v and error %v with %d stored Addresses, want one", g, err, len(s.objects))
	}
}

// A port on the proxy hosts can be allocated before the hosts' IP family is known. If it was
// allocated in the wrong family, it must be reallocated exactly once.
func TestHostPortsMoveOnce(t *testing.T) {
	s := newStore(1, 0)
	k := newAllocator(t, s, ignore)
	ports, err := ipam.ParsePortRange("20000-20009")
	if err != nil {
		t.Fatal(err)
	}
	k.SetPools([]ipam.Pool{{Name: "public", ByPort: true, SharingPolicy: ipam.SharingAny, MaxPerTenant: ipam.Unlimited, Hosts: "edge", HostPorts: ports}})
	n := newRequest(1)
	n.Ports[0].Number = 20001
	allocate := func(want string) {
		t.Helper()
		g, err := k.Allocate(t.Context(), n)
		if err != nil || len(g.Entries) != 1 || g.Entries[0].Name != want || g.Reason != "" {
			t.Fatalf("%+v, %v; want %s", g, err, want)
		}
	}
	allocate("hosts-edge.ipv4.tcp.20001")
	k.SetHosts(map[string][]netip.Addr{"edge": {netip.MustParseAddr("2001:db8::20")}}, nil)
	for range 2 {
		allocate("hosts-edge.ipv6.tcp.20001")
		if a, ok := k.Get("hosts-edge.ipv4.tcp.20001"); !ok || a.Object.Spec.Phase != v1alpha1.AddressReleasing {
			t.Errorf("%+v", a)
		}
	}
	for _, a := range k.Releasing("edge") {
		if err := k.Free(t.Context(), a.Object); err != nil {
			t.Fatal(err)
		}
	}
	allocate("hosts-edge.ipv6.tcp.20001")
	if s.version != 4 || len(s.objects) != 1 {
		t.Errorf("unexpected totals: %d addresses, %d writes", len(s.objects), s.version)
	}
}
