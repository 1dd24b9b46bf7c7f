package recovery

import (
	"fmt"
	"runtime"
	"slices"
	"testing"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/proxy/proxytest"
	"fairlead.dev/fairlead/internal/proxy/watch"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// During recovery from a hub restore, the cost of an Address event must not grow with the number of
// Addresses in other namespaces.
func TestFrozenUpdateIsIncremental(t *testing.T) {
	cost := func(served int) uint64 {
		one, oneAt := proxytest.LoadBalancer("small", "web", "192.0.2.1")
		all := []watch.Object{one, oneAt}
		for i := range served {
			l, a := proxytest.LoadBalancer("big", fmt.Sprint("web", i), fmt.Sprintf("198.51.%d.%d", i/256, i%256))
			all = append(all, l, a)
		}
		p := storeWith(all...)
		p.Apply(restoredUpdate())
		if n := len(p.state.Claims["big"]); n != served {
			t.Fatalf("unexpected number of claims: %d", n)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 10 {
			p.Apply(restoredUpdate(oneAt))
			p.Apply(restoredUpdate(watch.Change{Resource: watch.Addresses, Key: watch.KeyOf(oneAt), Object: nil}))
		}
		runtime.ReadMemStats(&after)
		if len(p.state.Claims["small"]) != 1 || p.phase == ResyncingNamespaces {
			t.Fatalf("claims = %+v, want one", p.state.Claims["small"])
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := cost(2), cost(4000); many > 2*few {
		t.Errorf("allocated %d bytes with 4000 claims, want at most twice the %d bytes with 2", many, few)
	}
}

// storeWith returns a Store that starts from a checkpoint with these objects.
func storeWith(all ...watch.Object) *Store {
	saved := watch.NewObjects()
	for _, o := range all {
		saved[watch.ResourceOf(o)][watch.KeyOf(o)] = o
	}
	return NewStore("edge", saved)
}

// restoredUpdate returns an Update from a restored hub. Each argument is a watch.Object or a
// watch.Change.
func restoredUpdate(events ...any) watch.Update {
	d := watch.Update{Generation: 1, Frozen: &watch.HubChange{Reason: v1alpha1.ReasonHubRestored}, Complete: true}
	for _, x := range events {
		if o, ok := x.(watch.Object); ok {
			x = watch.Change{Resource: watch.ResourceOf(o), Key: watch.KeyOf(o), Object: o}
		}
		d.Changes = append(d.Changes, x.(watch.Change))
	}
	return d
}

func TestNamespaceWithoutAllocationsResyncs(t *testing.T) {
	idle, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	p := storeWith(idle, proxytest.Tenant("shop", 0, 0))
	if p.Apply(restoredUpdate(proxytest.Tenant("shop", 1, 0))); !p.InSync() {
		t.Errorf("Store is not in sync: %+v", p.state)
	}
}

func TestUnallocatedPortIsClaimed(t *testing.T) {
	web, at := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	other := at.DeepCopy()
	other.Spec.Holders[0].Ports = []string{"TCP/81"}
	p := storeWith(web, at)
	if p.Apply(restoredUpdate(web, other)); p.state == nil || len(p.state.Claims["shop"]) != 1 || p.phase == ResyncingNamespaces {
		t.Errorf("state %+v", p.state)
	}
}

func TestAddressResyncsAfterLoadBalancerDeletion(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	api, apiAddr := proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	p := storeWith(web, webAddr, api, apiAddr)
	p.Apply(restoredUpdate(web, webAddr))
	p.Apply(restoredUpdate(proxytest.WithPhase(webAddr, v1alpha1.AddressReleasing)))
	if len(p.state.Claims["ops"]) != 1 {
		t.Fatalf("state %+v", p.state)
	}
	going := web.DeepCopy()
	going.DeletionTimestamp = &metav1.Time{}
	p.Apply(restoredUpdate(going))
	p.Apply(restoredUpdate(watch.Change{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: nil}))
	if a := p.effective[watch.Addresses][watch.KeyOf(webAddr)].(*v1alpha1.Address); len(p.state.Claims["ops"]) > 0 || a.Spec.Phase != v1alpha1.AddressReleasing || p.phase == ResyncingNamespaces {
		t.Errorf("phase = %s, claims = %+v; want Releasing and no claim in ops", a.Spec.Phase, p.state.Claims)
	}
}

func TestUnservedAddressIsNotClaimed(t *testing.T) {
	_, webAddr := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	p := storeWith(webAddr)
	if p.Apply(restoredUpdate()); !p.InSync() {
		t.Errorf("an Address without a LoadBalancer blocks the resync: %+v", p.state)
	}
	gone := webAddr.DeepCopy()
	gone.DeletionTimestamp = &metav1.Time{}
	if g := holdersInPool(gone, "edge"); len(g) > 0 {
		t.Errorf("holders of a terminating Address = %+v, want none", g)
	}
}

// A proxy with an outdated checkpoint stops serving an Address that now belongs to another proxy
// pool.
func TestStaleProxyDropsAddressOfOtherPool(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	others := webAddr.DeepCopy()
	others.Spec.ProxyPool = "core"
	p := storeWith(web, webAddr)
	d := restoredUpdate(web, others)
	d.Frozen.Stale = true
	if p.Apply(d); p.state != nil || p.allocated[watch.KeyOf(web)] > 0 {
		t.Errorf("state = %+v, want no claims", p.state)
	}
}

func TestEarlierChangesApplyBeforeFreeze(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	p := storeWith()
	p.Apply(watch.Update{Complete: true})
	d := restoredUpdate()
	d.Earlier = []watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: web}, {Resource: watch.Addresses, Key: watch.KeyOf(webAddr), Object: webAddr}}
	if p.Apply(d); len(p.state.Claims["ops"]) != 1 {
		t.Errorf("state %+v", p.state)
	}
}

// The proxy must keep a deleted class while any LoadBalancer has an empty spec.className, because
// that LoadBalancer may be using the class as its default.
func TestClassIsRetainedForEmptyClassName(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	web.Spec.ClassName = ""
	p := storeWith(web, webAddr, proxytest.Class())
	p.Apply(watch.Update{Complete: true, Changes: []watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: web}, {Resource: watch.Addresses, Key: watch.KeyOf(webAddr), Object: webAddr}}})
	if p.effective[watch.Classes][watch.KeyOf(proxytest.Class())] == nil {
		t.Error("the class was not retained")
	}
}

// A restored backup may contain allocations that are long obsolete. The proxy must not start
// serving them during recovery.
func TestFrozenProxyServesNothingNew(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("shop", "web", "192.0.2.8")
	_, old := proxytest.LoadBalancer("shop", "web", "192.0.2.7")
	_, now := proxytest.LoadBalancer("lab", "api", "192.0.2.7")
	now.Spec.ProxyPool = "core"
	wider := webAddr.DeepCopy()
	wider.Spec.Holders[0].Ports = append(wider.Spec.Holders[0].Ports, "TCP/81")
	for name, c := range map[string]struct {
		effective []watch.Object
		observed  *v1alpha1.Address
	}{
		"different proxy pool": {[]watch.Object{now}, old},
		"unknown address":      {nil, old},
		"additional port":      {nil, wider},
	} {
		t.Run(name, func(t *testing.T) {
			other, otherAddr := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
			p := storeWith(append(c.effective, web, webAddr, other, otherAddr)...)
			was := p.effective[watch.Addresses][watch.KeyOf(c.observed)]
			expectClaims := func(want ...string) {
				t.Helper()
				var got []string
				for _, all := range p.state.Claims {
					for _, s := range all {
						got = append(got, s.Address)
					}
				}
				if slices.Sort(got); !slices.Equal(got, want) || p.phase == ResyncingNamespaces || p.effective[watch.Addresses][watch.KeyOf(c.observed)] != was {
					t.Fatalf("claims = %v, want %v; Address %s = %+v", got, want, c.observed.Name, p.effective[watch.Addresses][watch.KeyOf(c.observed)])
				}
			}
			p.Apply(restoredUpdate(web, webAddr, c.observed))
			expectClaims("192.0.2.9")
			p.Apply(restoredUpdate(c.observed)) // The Address must also be ignored when it arrives in a later watch event.
			expectClaims("192.0.2.9")
			if p.Apply(restoredUpdate(other, otherAddr)); !p.InSync() || p.effective[watch.Addresses][watch.KeyOf(c.observed)] != watch.Object(c.observed) {
				t.Errorf("Store is not in sync after all Addresses were restored: %+v", p.state)
			}
		})
	}
}

// The restored hub has an Address in namespace shop that the proxy does not serve yet. Even so, the
// proxy must keep its old configuration for shop until the agent has resynced that namespace.
func TestNamespaceWithExtraAllocationWaitsForAgent(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	other, otherAddr := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
	p := storeWith(web, proxytest.Tenant("shop", 0, 0), other, otherAddr)
	p.Apply(restoredUpdate(web, webAddr, proxytest.Tenant("shop", 1, 0)))
	if p.resynced["shop"] {
		t.Fatal("namespace resynced before its agent")
	}
	p.Apply(restoredUpdate(webAddr, otherAddr))
	if p.phase != ResyncingNamespaces || p.resynced["shop"] || p.allocated[watch.KeyOf(web)] != 1 {
		t.Fatalf("state = %+v, want Addresses resynced and shop pending", p.state)
	}
	if p.Apply(restoredUpdate(proxytest.Tenant("shop", 1, 1))); !p.InSync() {
		t.Errorf("Store is not in sync: %+v", p.state)
	}
}

// After a hub restore, the proxy must keep using the previous Tenant and class for each namespace
// until that namespace's agent has resynced.
func TestTenantAndClassResyncWithTheirNamespaces(t *testing.T) {
	web, webAddr := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	api, apiAddr := proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	other, otherAddr := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
	other.Spec.ClassName = "else"
	before, idle := proxytest.Tenant("shop", 0, 0), proxytest.Tenant("idle", 0, 0)
	suspended := func(t *v1alpha1.Tenant) *v1alpha1.Tenant {
		t = t.DeepCopy()
		t.Spec.Suspend = true
		return t
	}
	moved := proxytest.Class()
	moved.Spec.Proxy.Pool = "core"
	unused := proxytest.Class()
	unused.Name = "unused"
	p := storeWith(web, webAddr, api, apiAddr, other, otherAddr, proxytest.Class(), before, idle, proxytest.Tenant("lab", 0, 0))
	isSuspended := func(name string) bool {
		return p.effective[watch.Tenants][watch.Key{Name: name}].(*v1alpha1.Tenant).Spec.Suspend
	}
	pool := func() string {
		return p.effective[watch.Classes][watch.KeyOf(moved)].(*v1alpha1.LoadBalancerClass).Spec.Proxy.Pool
	}

	p.Apply(restoredUpdate(web, webAddr, api, apiAddr, other, moved, unused, suspended(proxytest.Tenant("shop", 1, 0)), suspended(idle), proxytest.Tenant("lab", 1, 0)))
	if isSuspended("shop") || pool() != "edge" {
		t.Fatalf("suspended = %v, pool = %s; want false, edge", isSuspended("shop"), pool())
	}
	if !isSuspended("idle") || p.effective[watch.Classes][watch.KeyOf(unused)] == nil {
		t.Error("an unused Tenant or class did not resync")
	}
	p.Apply(restoredUpdate(suspended(proxytest.Tenant("shop", 1, 1))))
	if !isSuspended("shop") || pool() != "edge" {
		t.Fatalf("after shop resynced: suspended = %v, pool = %s; want true, edge", isSuspended("shop"), pool())
	}
	if p.Apply(restoredUpdate(proxytest.Tenant("lab", 1, 1))); pool() != "core" || p.phase == ResyncingNamespaces {
		t.Errorf("after both namespaces resynced: pool = %s, want core", pool())
	}
}

func TestPendingEventsAreCoalesced(t *testing.T) {
	in, p, changes := watch.NewInbox(func(watch.Resource, string) {}), storeWith(), 0
	for i := range 1000 {
		lb, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		lb.Generation = int64(i + 1)
		lb.ResourceVersion = fmt.Sprint(i + 1)
		in.Set(watch.LoadBalancers, lb)
		changes += len(p.Apply(in.Take()))
	}
	if n := len(p.observed[watch.LoadBalancers]); n != 1 || changes > 0 {
		t.Errorf("got %d pending objects and %d changes, want 1 and 0", n, changes)
	}
	for _, o := range p.observed[watch.LoadBalancers] {
		if o.GetGeneration() != 1000 {
			t.Errorf("generation = %d, want 1000", o.GetGeneration())
		}
	}
}

// A restored hub can reuse a UID and generation for different content.
func TestResyncDetectsChangeWithSameGeneration(t *testing.T) {
	group := func(address string) []watch.Object {
		return []watch.Object{&v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "nodes", UID: "g", Generation: 2},
			Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "n", UID: "n", Addresses: []string{address}}}},
		}}
	}
	in, p := watch.NewInbox(func(watch.Resource, string) {}), storeWith()
	list := func(address, version string) []watch.Change {
		for r := range watch.NumResources {
			var all []watch.Object
			if r == watch.TargetGroups {
				all = group(address)
			}
			in.Replace(r, all, version)
		}
		if q, unverified := in.BeginVerification(); unverified {
			in.FinishVerification(q, watch.HubState{HubUID: "h", Proxy: &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{UID: "p"}, Status: v1alpha1.ProxyStatus{Sequence: 3}}})
		}
		return p.Apply(in.Take())
	}
	list("10.0.0.1", "10")
	in.RecordWrite(0, "h", "p", 5)
	if list("10.0.0.1", "20"); p.Frozen() == nil {
		t.Fatal("the restore was not detected")
	}
	if changes := list("10.0.0.2", "20"); p.Frozen() != nil || len(changes) != 1 {
		t.Errorf("after the resync: changes = %d, frozen = %v; want 1, nil", len(changes), p.Frozen())
	}
}
