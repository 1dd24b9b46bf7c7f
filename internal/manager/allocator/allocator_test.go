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
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/ipam"
)

func newKeeper(t testing.TB, s *store, wake func(ipam.Ref), ranges ...string) *Keeper {
	t.Helper()
	k := New(Options{
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), Client: s, Reader: s,
		Settled: func(string, ack.Version) bool { return true },
		Wake:    wake, Changed: func(_, _ []string) {},
	})
	p := ipam.Pool{Name: "public", Share: ipam.ShareNamespace, PerTenant: ipam.Unbounded, Requestable: true}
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

func needsOf(i int) ipam.Needs {
	namespace := fmt.Sprintf("t%d", i%3)
	return ipam.Needs{
		Ref: ipam.Ref{Namespace: namespace, Name: fmt.Sprintf("lb-%d", i)}, Created: time.Unix(int64(i), 0),
		Owner: ipam.Owner{Namespace: namespace, Tenant: namespace, Quota: ipam.NoQuota},
		Ports: []ipam.Port{{Protocol: "TCP", Number: 80}}, Pools: []string{"public"}, ProxyPool: "edge",
	}
}

// Concurrent allocations by two managers get distinct addresses and need one successful write each.
func TestManyAtOnce(t *testing.T) {
	s := newStore(1, 0)
	one, two := newKeeper(t, s, ignore, "192.0.2.0/24"), newKeeper(t, s, ignore, "192.0.2.0/24")
	defer s.watch(one)()
	defer s.watch(two)()
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			if g, err := []*Keeper{one, two}[i%2].Grant(t.Context(), needsOf(i)); err != nil || len(g.Held) == 0 {
				t.Errorf("%d: %+v, %v", i, g, err)
			}
		})
	}
	all.Wait()
	if len(s.objects) != 100 || s.version != 100 {
		t.Errorf("unexpected totals: %d addresses, %d writes", len(s.objects), s.version)
	}
}

// Two managers run concurrently while requests fail and responses are lost. Afterward, memory must
// match the API server, each LoadBalancer must have one address, and no address may leak.
func TestFaults(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { faults(t, seed) })
	}
}

func faults(t *testing.T, seed uint64) {
	const lbs = 24
	s := newStore(seed, 0.3)
	keepers := []*Keeper{newKeeper(t, s, ignore, "192.0.2.0/28"), newKeeper(t, s, ignore, "192.0.2.0/28")}
	finish := []func(){s.watch(keepers[0]), s.watch(keepers[1])}
	ctx := context.Background()
	var all sync.WaitGroup
	for i := range lbs {
		random := rand.New(rand.NewPCG(seed, uint64(i)))
		all.Go(func() {
			for range 30 {
				k, n := keepers[random.IntN(2)], needsOf(i)
				switch random.IntN(5) {
				case 0:
					_ = k.Release(ctx, n.Ref) // Failures in this loop are expected and are retried below.
				case 1:
					n.Wanted = []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(random.IntN(16))})}
					n.Ports[0].Number = int32(80 + i)
					_, _ = k.Grant(ctx, n)
				case 2:
					for _, a := range k.Releasing("edge") {
						_ = k.Free(ctx, a.Object)
					}
				default:
					_, _ = k.Grant(ctx, n)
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
	k := keepers[0]
	finish[0]()
	finish[1]()
	held := map[netip.Addr]ipam.Ref{}
	for i := range lbs {
		n := needsOf(i)
		if i%2 == 0 {
			if err := k.Release(ctx, n.Ref); err != nil {
				t.Fatal(err)
			}
		} else if _, err := k.Grant(ctx, n); err != nil {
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
		g, err := k.Grant(ctx, needsOf(i))
		if err != nil || len(g.Held) == 0 {
			t.Fatalf("%d: %+v, %v", i, g, err)
		}
		held[g.Held[0].Address] = needsOf(i).Ref
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.unwritten) != 0 || len(k.objects) != len(s.objects) || len(k.ledger.All()) != len(s.objects) {
		t.Errorf("%d unwritten, %d objects and %d entries in memory, %d in the API server", len(k.unwritten), len(k.objects), len(k.ledger.All()), len(s.objects))
	}
	holders := map[ipam.Ref]string{}
	for name, a := range s.objects {
		if r := k.objects[name]; r == nil || r.object.ResourceVersion != a.ResourceVersion {
			t.Errorf("%s: the version in memory differs from the API server's", name)
		}
		if e, err := toEntry(a); err != nil || !e.Equal(mustGet(k, name)) {
			t.Errorf("%s: got %+v in memory, want %+v", name, mustGet(k, name), a.Spec)
		}
		if a.Spec.Phase != v1alpha1.AddressGranted {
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

func mustGet(k *Keeper, name string) ipam.Entry {
	e, _ := k.ledger.Get(name)
	return e
}

// A freed address goes to the oldest queued request, even if a new request arrives first.
func TestOldestWaiterIsServedFirst(t *testing.T) {
	s := newStore(1, 0)
	var woken []ipam.Ref
	k := newKeeper(t, s, func(r ipam.Ref) { woken = append(woken, r) }, "192.0.2.0/32")
	grant := func(i int) Grant {
		t.Helper()
		g, err := k.Grant(t.Context(), needsOf(i))
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	if len(grant(9).Held) == 0 {
		t.Fatal("the first request got no address")
	}
	for _, i := range []int{5, 3, 4} {
		if g := grant(i); len(g.Held) > 0 || g.Reason != clusterv1.ReasonPoolExhausted {
			t.Fatalf("%d: %+v", i, g)
		}
	}
	if err := k.Release(t.Context(), needsOf(9).Ref); err != nil {
		t.Fatal(err)
	}
	if g := grant(3); len(g.Held) > 0 {
		t.Fatal("the address was allocated while it was being released")
	}
	woken = nil
	a, _ := k.Get("192.0.2.0")
	if err := k.Free(t.Context(), a.Object); err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(woken, needsOf(3).Ref) {
		t.Errorf("enqueued %v, want the oldest waiter among them", woken)
	}
	if g := grant(1); len(g.Held) > 0 {
		t.Error("a new request overtook the waiters")
	}
	if g := grant(3); len(g.Held) == 0 {
		t.Errorf("oldest waiter: got %+v, want an address", g)
	}
	if g := grant(4); len(g.Held) > 0 {
		t.Error("the address was allocated twice")
	}
}

func TestWhoHoldsAnAddressHearsOfWhatElseItWants(t *testing.T) {
	s := newStore(1, 0)
	woken := map[ipam.Ref]int{}
	k := newKeeper(t, s, func(r ipam.Ref) { woken[r]++ }, "192.0.2.0/30")
	first, second := needsOf(0), needsOf(3)
	second.Ports = []ipam.Port{{Protocol: "TCP", Number: 443}}
	second.Wanted = []netip.Addr{netip.MustParseAddr("192.0.2.0")}
	grant := func(n ipam.Needs, reason string, ports int) {
		t.Helper()
		g, err := k.Grant(t.Context(), n)
		if err != nil || len(g.Held) == 0 || g.Reason != reason {
			t.Fatalf("%+v, %v", g, err)
		}
		if h, _ := g.Held[0].Holder(n.Ref); len(h.Ports) != ports {
			t.Fatalf("holds %v", h.Ports)
		}
	}
	grant(first, "", 1)
	grant(second, "", 1)
	second.Ports = append(second.Ports, first.Ports...)
	grant(second, clusterv1.ReasonPortInUse, 1)
	grant(second, clusterv1.ReasonPortInUse, 1)
	if woken[second.Ref] != 0 {
		t.Errorf("enqueued %d times without a change, want 0", woken[second.Ref])
	}
	if err := k.Release(t.Context(), first.Ref); err != nil {
		t.Fatal(err)
	}
	if woken[second.Ref] != 1 {
		t.Errorf("enqueued %d times after the port was released, want 1", woken[second.Ref])
	}
	grant(second, "", 2)
}

func TestLateNewsOfTheDead(t *testing.T) {
	s := newStore(1, 0)
	k := newKeeper(t, s, ignore, "192.0.2.0/32")
	if _, err := k.Grant(t.Context(), needsOf(1)); err != nil {
		t.Fatal(err)
	}
	if err := k.Release(t.Context(), needsOf(1).Ref); err != nil {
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
	if g, err := k.Grant(t.Context(), needsOf(2)); err != nil || len(g.Held) == 0 {
		t.Errorf("%+v, %v", g, err)
	}
	k.Forget(late) // This delete event is for the previous object with the same name.
	if _, ok := k.Get("192.0.2.0"); !ok {
		t.Error("a late delete event removed the recreated Address")
	}
}

// A host port that was allocated before any host was known moves to the hosts' IP family exactly
// once.
func TestPortsOfHostsMoveOnce(t *testing.T) {
	s := newStore(1, 0)
	k := newKeeper(t, s, ignore)
	ports, err := ipam.ParsePortRange("20000-20009")
	if err != nil {
		t.Fatal(err)
	}
	k.SetPools([]ipam.Pool{{Name: "public", ByPort: true, Share: ipam.ShareAny, PerTenant: ipam.Unbounded, Hosts: "edge", HostPorts: ports}})
	n := needsOf(1)
	n.Ports[0].Number = 20001
	grant := func(want string) {
		t.Helper()
		g, err := k.Grant(t.Context(), n)
		if err != nil || len(g.Held) != 1 || g.Held[0].Name != want || g.Reason != "" {
			t.Fatalf("%+v, %v; want %s", g, err, want)
		}
	}
	grant("hosts-edge.ipv4.tcp.20001")
	k.SetHosts(map[string][]netip.Addr{"edge": {netip.MustParseAddr("2001:db8::20")}}, nil)
	for range 2 {
		grant("hosts-edge.ipv6.tcp.20001")
		if a, ok := k.Get("hosts-edge.ipv4.tcp.20001"); !ok || a.Object.Spec.Phase != v1alpha1.AddressReleasing {
			t.Errorf("%+v", a)
		}
	}
	for _, a := range k.Releasing("edge") {
		if err := k.Free(t.Context(), a.Object); err != nil {
			t.Fatal(err)
		}
	}
	grant("hosts-edge.ipv6.tcp.20001")
	if s.version != 4 || len(s.objects) != 1 {
		t.Errorf("unexpected totals: %d addresses, %d writes", len(s.objects), s.version)
	}
}
