package allocator

import (
	"net/netip"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/ipam"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// After a hub restore, allocation is paused until all proxies have recovered. A LoadBalancer that
// needs an address must be requeued only when the last proxy recovers.
func TestWaitersAreEnqueuedOnlyWhenPoolUnfreezes(t *testing.T) {
	enqueued := 0
	k := newAllocator(t, newStore(1, 0), func(ipam.Ref) { enqueued++ }, "192.0.2.0/32")
	var outOfSync proxystate.Blockers
	k.OutOfSync, k.PoolsOf = func() *proxystate.Blockers { return &outOfSync }, func(string) []string { return []string{"public"} }
	frozen := func(names ...string) {
		outOfSync = proxystate.Blockers{}
		for i, name := range names {
			outOfSync.Frozen = append(outOfSync.Frozen, &proxystate.Proxy{Name: name, Pool: "edge", Live: i%2 == 0, HubChanged: v1alpha1.ReasonHubRestored})
		}
		k.ProxiesChanged()
	}
	frozen("p")
	if g, err := k.Allocate(t.Context(), newRequest(1)); err != nil || g.Reason != clusterv1.ReasonHubChanged || g.Message != proxystate.MessageFrozen {
		t.Fatalf("%+v, %v", g, err)
	}
	enqueued = 0
	if frozen("p", "q"); enqueued != 0 {
		t.Errorf("enqueued %d times after another proxy froze, want 0", enqueued)
	}
	if frozen("q"); enqueued != 0 {
		t.Errorf("enqueued %d times after one of two proxies resynchronized, want 0", enqueued)
	}
	if frozen(); enqueued != 1 || len(k.HeldBy(newRequest(1).Ref)) != 1 {
		t.Errorf("enqueued %d times after all proxies resynchronized, want 1 and an allocation", enqueued)
	}
}

// After the hub is rebuilt, a requested address is not allocated until a proxy has reported what it
// serves, because another LoadBalancer may still use the address.
func TestRestoringPoolWaitsForFirstProxyReport(t *testing.T) {
	enqueued := 0
	k := newAllocator(t, newStore(1, 0), func(ipam.Ref) { enqueued++ }, "192.0.2.0/31")
	pool := func(restoring bool) {
		first := netip.MustParseAddr("192.0.2.0")
		k.SetPools([]ipam.Pool{{Name: "public", Ranges: []ipam.Range{{First: first, Last: first.Next()}}, MaxPerTenant: ipam.Unlimited, Requestable: true, Restoring: restoring}})
	}
	outOfSync := proxystate.Blockers{NoneReported: true}
	k.OutOfSync, k.PoolsOf = func() *proxystate.Blockers { return &outOfSync }, func(string) []string { return []string{"public"} }
	requestFor := func(i int, address string) ipam.Request {
		n := newRequest(i)
		n.Addresses = []netip.Addr{netip.MustParseAddr(address)}
		return n
	}
	if g, err := k.Allocate(t.Context(), requestFor(1, "192.0.2.0")); err != nil || len(g.Addresses()) != 1 {
		t.Fatalf("before the restore: got %+v, %v; want one address", g, err)
	}
	pool(true)
	if g, err := k.Allocate(t.Context(), requestFor(1, "192.0.2.0")); err != nil || len(g.Addresses()) != 1 {
		t.Errorf("existing allocation: got %+v, %v; want one address", g, err)
	}
	if g, err := k.Allocate(t.Context(), requestFor(2, "192.0.2.1")); err != nil || len(g.Addresses()) != 0 || g.Reason != clusterv1.ReasonPending || g.Message != proxystate.MessageNoneReported {
		t.Fatalf("before any proxy reported: got %+v, %v; want Pending", g, err)
	}
	enqueued = 0
	outOfSync = proxystate.Blockers{}
	if k.ProxiesChanged(); enqueued != 1 {
		t.Errorf("enqueued %d times after a proxy reported, want 1", enqueued)
	}
	if g, err := k.Allocate(t.Context(), requestFor(2, "192.0.2.1")); err != nil || len(g.Addresses()) != 1 {
		t.Errorf("after a proxy reported: got %+v, %v; want one address", g, err)
	}
}

func claimsOf(addresses ...string) *v1alpha1.ProxyReport {
	r := &v1alpha1.ProxyReport{}
	for _, a := range addresses {
		r.AddressClaims = append(r.AddressClaims, v1alpha1.AddressClaim{Address: a, LoadBalancer: "web", Ports: []string{"TCP/80"}})
	}
	return r
}

// A proxy normally reports the addresses that it serves in a ProxyReport in their own namespace. If
// a hub restore removed that namespace, it uses the system namespace instead. Only there may a
// ProxyReport list the addresses of another namespace.
func TestClaimsForMissingNamespaces(t *testing.T) {
	r := &v1alpha1.ProxyReport{OrphanedAddressClaims: []v1alpha1.OrphanedAddressClaim{{Namespace: "lab", AddressClaim: claimsOf("192.0.2.0").AddressClaims[0]}}}
	p := &proxystate.Proxy{Name: "p", Pool: "edge", Reports: map[string]*v1alpha1.ProxyReport{"tenant": r}}
	if c := Claims(p); len(c) > 0 {
		t.Errorf("got claims %+v from a tenant namespace's report, want none", c)
	}
	p.Reports = map[string]*v1alpha1.ProxyReport{v1alpha1.SystemNamespace: r}
	c := Claims(p)
	if len(c) != 1 || c[0].Holder.Ref != (ipam.Ref{Namespace: "lab", Name: "web"}) || len(c[0].Holder.Ports) != 1 {
		t.Fatalf("claims %+v", c)
	}
	k := newAllocator(t, newStore(1, 0), ignore, "192.0.2.0/32")
	if _, err := k.Adopt(t.Context(), c[0].Key, c, []*proxystate.Proxy{p}); err != nil {
		t.Fatal(err)
	}
	e := mustGet(k, "192.0.2.0")
	if _, held := e.Holder(c[0].Holder.Ref); !held {
		t.Error("the address was not adopted")
	}
}
