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

// What a frozen proxy makes of one Address costs as much as that one's namespace holds, and not as the whole ledger.
func TestADeliveryToAFrozenProxyDoesNotCostTheWholeLedger(t *testing.T) {
	cost := func(served int) uint64 {
		one, oneAt := proxytest.LoadBalancer("small", "web", "192.0.2.1")
		all := []watch.Object{one, oneAt}
		for i := range served {
			l, a := proxytest.LoadBalancer("big", fmt.Sprint("web", i), fmt.Sprintf("198.51.%d.%d", i/256, i%256))
			all = append(all, l, a)
		}
		p := pictureOf(all...)
		p.Apply(changedTo())
		if n := len(p.state.Claims["big"]); n != served {
			t.Fatalf("it tells of %d addresses", n)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range 10 {
			p.Apply(changedTo(oneAt))
			p.Apply(changedTo(watch.Change{Resource: watch.Addresses, Key: watch.KeyOf(oneAt), Object: nil}))
		}
		runtime.ReadMemStats(&after)
		if len(p.state.Claims["small"]) != 1 || p.phase == ResyncingNamespaces {
			t.Fatalf("it tells of %+v", p.state.Claims["small"])
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if few, many := cost(2), cost(4000); many > 2*few {
		t.Errorf("%d bytes are allocated where 4000 addresses are served against the ledger, %d where 2 are", many, few)
	}
}

// pictureOf returns a Store that starts from a checkpoint with these objects.
func pictureOf(all ...watch.Object) *Store {
	saved := watch.NewObjects()
	for _, o := range all {
		saved[watch.ResourceOf(o)][watch.KeyOf(o)] = o
	}
	return NewStore("edge", saved)
}

// changedTo is a delivery of a hub that changed: of Objects that are there, and Changes.
func changedTo(news ...any) watch.Update {
	d := watch.Update{Generation: 1, Frozen: &watch.HubChange{Reason: v1alpha1.ReasonHubRestored}, Complete: true}
	for _, x := range news {
		if o, ok := x.(watch.Object); ok {
			x = watch.Change{Resource: watch.ResourceOf(o), Key: watch.KeyOf(o), Object: o}
		}
		d.Changes = append(d.Changes, x.(watch.Change))
	}
	return d
}

// Who has no address waits for no agent.
func TestANamespaceToWhichNothingIsGrantedThaws(t *testing.T) {
	idle, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	p := pictureOf(idle, proxytest.Tenant("shop", 0, 0))
	if p.Apply(changedTo(proxytest.Tenant("shop", 1, 0))); !p.InSync() {
		t.Errorf("it waits: %+v", p.state)
	}
}

func TestAPortThatTheLedgerLacksIsTold(t *testing.T) {
	web, at := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	other := at.DeepCopy()
	other.Spec.Holders[0].Ports = []string{"TCP/81"}
	p := pictureOf(web, at)
	if p.Apply(changedTo(web, other)); p.state == nil || len(p.state.Claims["shop"]) != 1 || p.phase == ResyncingNamespaces {
		t.Errorf("state %+v", p.state)
	}
}

// An Address that nothing is served on any more holds up nobody.
func TestAnAddressThawsWithItsLastLoadBalancer(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	api, apiAt := proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	p := pictureOf(web, webAt, api, apiAt)
	p.Apply(changedTo(web, webAt))
	p.Apply(changedTo(proxytest.WithPhase(webAt, v1alpha1.AddressReleasing)))
	if len(p.state.Claims["ops"]) != 1 {
		t.Fatalf("state %+v", p.state)
	}
	going := web.DeepCopy()
	going.DeletionTimestamp = &metav1.Time{}
	p.Apply(changedTo(going))
	p.Apply(changedTo(watch.Change{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: nil}))
	if a := p.shown[watch.Addresses][watch.KeyOf(webAt)].(*v1alpha1.Address); len(p.state.Claims["ops"]) > 0 || a.Spec.Phase != v1alpha1.AddressReleasing || p.phase == ResyncingNamespaces {
		t.Errorf("it is %s, and told: %+v", a.Spec.Phase, p.state.Claims)
	}
}

func TestWhatIsNotServedIsNotTold(t *testing.T) {
	_, webAt := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	p := pictureOf(webAt)
	if p.Apply(changedTo()); !p.InSync() {
		t.Errorf("an Address without its LoadBalancer: %+v", p.state)
	}
	gone := webAt.DeepCopy()
	gone.DeletionTimestamp = &metav1.Time{}
	if g := grants(gone, "edge"); len(g) > 0 {
		t.Errorf("an Address that is being deleted grants %+v", g)
	}
}

// A stale proxy leaves to another pool's proxies what is theirs, though for the same LoadBalancer.
func TestAStaleProxyLeavesToAnotherPoolWhatIsItsOwn(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	others := webAt.DeepCopy()
	others.Spec.ProxyPool = "core"
	p := pictureOf(web, webAt)
	d := changedTo(web, others)
	d.Frozen.Stale = true
	if p.Apply(d); p.state != nil || p.granted[watch.KeyOf(web)] > 0 {
		t.Errorf("it claims %+v", p.state)
	}
}

// What was delivered before the hub changed is shown before that freezes.
func TestWhatCameBeforeTheChangeIsShown(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	p := pictureOf()
	p.Apply(watch.Update{Complete: true})
	d := changedTo()
	d.Earlier = []watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: web}, {Resource: watch.Addresses, Key: watch.KeyOf(webAt), Object: webAt}}
	if p.Apply(d); len(p.state.Claims["ops"]) != 1 {
		t.Errorf("state %+v", p.state)
	}
}

// A LoadBalancer that names no class may be of any.
func TestAClassIsHeldForWhoNamesNone(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("ops", "web", "192.0.2.1")
	web.Spec.ClassName = ""
	p := pictureOf(web, webAt, proxytest.Class())
	p.Apply(watch.Update{Complete: true, Changes: []watch.Change{{Resource: watch.LoadBalancers, Key: watch.KeyOf(web), Object: web}, {Resource: watch.Addresses, Key: watch.KeyOf(webAt), Object: webAt}}})
	if p.shown[watch.Classes][watch.KeyOf(proxytest.Class())] == nil {
		t.Error("its class is gone")
	}
}

// An older copy may grant here what has become another pool's since, or, where this proxy was cut off for a while, somebody
// else's. Only who serves it now knows, and says so before the ledger has thawed.
func TestAFrozenProxyServesNothingThatItDidNotServe(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("shop", "web", "192.0.2.8")
	_, old := proxytest.LoadBalancer("shop", "web", "192.0.2.7")
	_, now := proxytest.LoadBalancer("lab", "api", "192.0.2.7")
	now.Spec.ProxyPool = "core"
	wider := webAt.DeepCopy()
	wider.Spec.Holders[0].Ports = append(wider.Spec.Holders[0].Ports, "TCP/81")
	for name, c := range map[string]struct {
		shown []watch.Object
		heard *v1alpha1.Address
	}{
		"another pool's":      {[]watch.Object{now}, old},
		"nobody's that it is": {nil, old},
		"another port's":      {nil, wider},
	} {
		t.Run(name, func(t *testing.T) {
			other, otherAt := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
			p := pictureOf(append(c.shown, web, webAt, other, otherAt)...)
			was := p.shown[watch.Addresses][watch.KeyOf(c.heard)]
			told := func(want ...string) {
				t.Helper()
				var got []string
				for _, all := range p.state.Claims {
					for _, s := range all {
						got = append(got, s.Address)
					}
				}
				if slices.Sort(got); !slices.Equal(got, want) || p.phase == ResyncingNamespaces || p.shown[watch.Addresses][watch.KeyOf(c.heard)] != was {
					t.Fatalf("%v are told, wanted %v; %s is %+v", got, want, c.heard.Name, p.shown[watch.Addresses][watch.KeyOf(c.heard)])
				}
			}
			p.Apply(changedTo(web, webAt, c.heard))
			told("192.0.2.9")
			p.Apply(changedTo(c.heard)) // Nor when it hears of it alone.
			told("192.0.2.9")
			if p.Apply(changedTo(other, otherAt)); !p.InSync() || p.shown[watch.Addresses][watch.KeyOf(c.heard)] != watch.Object(c.heard) {
				t.Errorf("it is behind once the ledger has all: %+v", p.state)
			}
		})
	}
}

// Nor does its namespace thaw as if it had no address.
func TestANamespaceToWhichMoreIsGrantedWaitsForItsAgent(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	other, otherAt := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
	p := pictureOf(web, proxytest.Tenant("shop", 0, 0), other, otherAt)
	p.Apply(changedTo(web, webAt, proxytest.Tenant("shop", 1, 0)))
	if p.thawed["shop"] {
		t.Fatal("it thawed")
	}
	p.Apply(changedTo(webAt, otherAt))
	if p.phase != ResyncingNamespaces || p.thawed["shop"] || p.granted[watch.KeyOf(web)] != 1 {
		t.Fatalf("the ledger has thawed, and its namespace with it: %+v", p.state)
	}
	if p.Apply(changedTo(proxytest.Tenant("shop", 1, 1))); !p.InSync() {
		t.Errorf("it waits: %+v", p.state)
	}
}

// What an older copy allows is no news for who was allowed more since.
func TestATenantAndItsClassThawWithWhatTheyAllow(t *testing.T) {
	web, webAt := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
	api, apiAt := proxytest.LoadBalancer("lab", "api", "192.0.2.2")
	other, otherAt := proxytest.LoadBalancer("ops", "own", "192.0.2.9")
	other.Spec.ClassName = "else"
	before, elsewhere := proxytest.Tenant("shop", 0, 0), proxytest.Tenant("idle", 0, 0)
	suspended := func(t *v1alpha1.Tenant) *v1alpha1.Tenant {
		t = t.DeepCopy()
		t.Spec.Suspend = true
		return t
	}
	moved := proxytest.Class()
	moved.Spec.Proxy.Pool = "core"
	unused := proxytest.Class()
	unused.Name = "unused"
	p := pictureOf(web, webAt, api, apiAt, other, otherAt, proxytest.Class(), before, elsewhere, proxytest.Tenant("lab", 0, 0))
	isSuspended := func(name string) bool {
		return p.shown[watch.Tenants][watch.Key{Name: name}].(*v1alpha1.Tenant).Spec.Suspend
	}
	pool := func() string {
		return p.shown[watch.Classes][watch.KeyOf(moved)].(*v1alpha1.LoadBalancerClass).Spec.Proxy.Pool
	}

	p.Apply(changedTo(web, webAt, api, apiAt, other, moved, unused, suspended(proxytest.Tenant("shop", 1, 0)), suspended(elsewhere), proxytest.Tenant("lab", 1, 0)))
	if isSuspended("shop") || pool() != "edge" {
		t.Fatalf("its Tenant is suspended: %v; its class is of pool %s", isSuspended("shop"), pool())
	}
	if !isSuspended("idle") || p.shown[watch.Classes][watch.KeyOf(unused)] == nil {
		t.Error("a Tenant and a class by which nothing is served wait")
	}
	p.Apply(changedTo(suspended(proxytest.Tenant("shop", 1, 1))))
	if !isSuspended("shop") || pool() != "edge" {
		t.Fatalf("shop has thawed: its Tenant is suspended: %v; the class that lab has too is of pool %s", isSuspended("shop"), pool())
	}
	if p.Apply(changedTo(proxytest.Tenant("lab", 1, 1))); pool() != "core" || p.phase == ResyncingNamespaces {
		t.Errorf("both have thawed: their class is of pool %s", pool())
	}
}

// What waits is a state, not a history: a proxy that can't go on for hours must not grow with each event.

func TestWhatWaitsForTheFirstViewIsEachObjectOnce(t *testing.T) {
	in, p, changes := watch.NewInbox(func(watch.Resource, string) {}), pictureOf(), 0
	for i := range 1000 {
		lb, _ := proxytest.LoadBalancer("shop", "web", "192.0.2.1")
		lb.Generation = int64(i + 1)
		lb.ResourceVersion = fmt.Sprint(i + 1)
		in.Set(watch.LoadBalancers, lb)
		changes += len(p.Apply(in.Take()))
	}
	if n := len(p.heard[watch.LoadBalancers]); n != 1 || changes > 0 {
		t.Errorf("%d objects and %d changes wait, of one object", n, changes)
	}
	for _, o := range p.heard[watch.LoadBalancers] {
		if o.GetGeneration() != 1000 {
			t.Errorf("generation %d waits, wanted the newest", o.GetGeneration())
		}
	}
}

// TestAnotherHistoryHasTheSameGenerations: what a restored hub has under a UID and generation that were served may be
// something else, for both were given out again.
func TestAnotherHistoryHasTheSameGenerations(t *testing.T) {
	group := func(address string) []watch.Object {
		return []watch.Object{&v1alpha1.TargetGroup{
			ObjectMeta: metav1.ObjectMeta{Namespace: "prod", Name: "nodes", UID: "g", Generation: 2},
			Spec:       v1alpha1.TargetGroupSpec{Targets: []v1alpha1.Target{{Name: "n", UID: "n", Addresses: []string{address}}}},
		}}
	}
	in, p := watch.NewInbox(func(watch.Resource, string) {}), pictureOf()
	list := func(address, version string) []watch.Change {
		for r := range watch.NumResources {
			var all []watch.Object
			if r == watch.TargetGroups {
				all = group(address)
			}
			in.Replace(r, all, version)
		}
		if q, doubted := in.BeginVerification(); doubted {
			in.FinishVerification(q, watch.HubState{HubUID: "h", Proxy: &v1alpha1.Proxy{ObjectMeta: metav1.ObjectMeta{UID: "p"}, Status: v1alpha1.ProxyStatus{Seq: 3}}})
		}
		return p.Apply(in.Take())
	}
	list("10.0.0.1", "10")
	in.RecordWrite(0, "h", "p", 5)
	if list("10.0.0.1", "20"); p.Frozen() == nil {
		t.Fatal("a hub that lost what was written is taken for the same")
	}
	if changes := list("10.0.0.2", "20"); p.Frozen() != nil || len(changes) != 1 {
		t.Errorf("after the thaw %d changes, frozen %v", len(changes), p.Frozen())
	}
}
