package ipam

import (
	"net/netip"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/labels"
)

func TestPublishedAddressGrantsOnlyFreeAddresses(t *testing.T) {
	l, public, private := New(), pool(t, "public", 1, "192.0.2.0/29"), pool(t, "private", 2, "192.0.2.8/29")
	public.Requestable, private.Tenants = false, labels.Nothing()
	l.SetPools([]Pool{public, private})
	for _, phase := range []Phase{Allocated, Releasing, Moved} {
		e := decide(l, newRequest("other", string(phase), 443)).Entry
		e.Phase = phase
		l.Set(e)
	}
	for address, want := range map[string]string{
		"192.0.2.0": clusterv1.ReasonAddressLost, "192.0.2.1": clusterv1.ReasonAddressLost, "192.0.2.2": clusterv1.ReasonAddressLost,
		"192.0.2.5": "", "192.0.2.9": clusterv1.ReasonPoolNotAllowed, "192.0.2.99": clusterv1.ReasonAddressNotInPool,
	} {
		n := newRequest("a", "x", 80)
		n.Pools, n.Published = []string{"public", "private"}, []netip.Addr{netip.MustParseAddr(address)}
		if d := l.Decide(n, nil); d.Reason != want || d.IsPending() != (want != "") {
			t.Errorf("%s: got %+v, want reason %q", address, d, want)
		}
	}
}

// takenOver returns the request of a Service to which another load balancer has assigned address.
func takenOver(name, address string) Request {
	n := newRequest("a", name, 80)
	n.Addresses = []netip.Addr{netip.MustParseAddr(address)}
	n.Published = n.Addresses
	n.OriginKind = v1alpha1.OriginService
	return n
}

func TestTakeOverOnlyPoolAssignsNoAddress(t *testing.T) {
	l, foreign := New(), pool(t, "public", 1, "192.0.2.0/29")
	foreign.TakeOverOnly = true
	l.SetPools([]Pool{foreign})

	holder := takenOver("holder", "192.0.2.5")
	holder.Settings.SharingKey = "k"
	if got := addressesOf(l.Decide(holder, nil)); got != "192.0.2.5" {
		t.Fatalf("the Service that has 192.0.2.5 got %q", got)
	}
	decideAndApply(l, holder)

	for name, edit := range map[string]func(*Request){
		"any address":      func(*Request) {},
		"specific address": func(n *Request) { n.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.6")} },
		"sharing key":      func(n *Request) { n.Settings.SharingKey = "k" },
	} {
		n := newRequest("a", "new", 443)
		edit(&n)
		if d := l.Decide(n, nil); !d.IsPending() || d.Reason != clusterv1.ReasonPoolNotAllowed {
			t.Errorf("%s: got %+v, want reason %s", name, d, clusterv1.ReasonPoolNotAllowed)
		}
	}
}

func TestTakenOverServicesFollowSwapByOtherLoadBalancer(t *testing.T) {
	l, foreign := New(), pool(t, "public", 1, "192.0.2.0/29")
	foreign.TakeOverOnly = true
	foreign.Requestable = false
	l.SetPools([]Pool{foreign})
	decideAndApply(l, takenOver("x", "192.0.2.1"))
	decideAndApply(l, takenOver("y", "192.0.2.2"))

	waiting := func(Ref) (Request, bool) { return takenOver("y", "192.0.2.1"), true }
	if got := l.Swap(takenOver("x", "192.0.2.2"), waiting); len(got) != 2 {
		t.Errorf("got entries %+v, want both addresses", got)
	}
}

func TestSharingKeyNeedsMutualConsent(t *testing.T) {
	for _, c := range []struct{ holderAdmits, guestAdmits, want string }{{"*", "-", "192.0.2.1"}, {"-", "*", "192.0.2.1"}, {"guest", "holder", "192.0.2.0"}} {
		l, holder, guest := New(), newRequest("a", "x", 80), newRequest("a", "y", 443)
		l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29")})
		holder.Settings = Settings{ServiceNamespace: "holder", SharingKey: "k", SharingNamespaces: []string{c.holderAdmits}}
		guest.Settings = Settings{ServiceNamespace: "guest", SharingKey: "k", SharingNamespaces: []string{c.guestAdmits}}
		decideAndApply(l, holder)
		if got := addressesOf(l.Decide(guest, nil)); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestEditsThatKeepTheAddress(t *testing.T) {
	for name, c := range map[string]struct {
		edit   func(*Request)
		reason string
	}{
		"pools of the class":      {func(n *Request) { n.Pools = []string{"other"} }, ""},
		"sharing key":             {func(n *Request) { n.Settings.SharingKey = "k" }, clusterv1.ReasonAddressNotShared},
		"unavailable family":      {func(n *Request) { n.Families, n.RequireAllFamilies = []Family{IPv4, IPv6}, true }, clusterv1.ReasonFamilyNotInPool},
		"other proxies, no pools": {func(n *Request) { n.Settings.Class, n.ProxyPool, n.Pools = "inner", "inner", nil }, clusterv1.ReasonNotServed},
	} {
		l, n, neighbor := New(), newRequest("a", "x", 80), newRequest("a", "y", 443)
		l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29"), pool(t, "other", 2, "192.0.2.8/29")})
		n.Settings.Class, neighbor.Settings.SharingKey = "edge", "k"
		decideAndApply(l, n)
		decideAndApply(l, neighbor)
		c.edit(&n)
		if d := l.Decide(n, nil); addressesOf(d) != "192.0.2.0" || d.Reason != c.reason {
			t.Errorf("%s: got %+v, want 192.0.2.0 and reason %q", name, d, c.reason)
		}
	}
}

func TestAddressClaimedByOtherProxiesDoesNotReplaceTheCurrentOne(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29"), pool(t, "other", 2, "192.0.2.8/29")})
	victim := newRequest("a", "web", 443)
	own := decide(l, victim).Entry
	own.Created = time.Unix(2, 0)
	l.Set(own)

	address := netip.MustParseAddr("192.0.2.9")
	l.Set(Entry{
		Name:      AddressName(address),
		Address:   address,
		Pool:      "other",
		ProxyPool: "compromised",
		Phase:     Allocated,
		Created:   time.Unix(1, 0),
		Holders:   []Holder{{Ref: victim.Ref, Ports: victim.Ports}},
	})

	d := l.Decide(victim, nil)
	if addressesOf(d) != own.Address.String() || len(d.Surplus) != 1 || d.Surplus[0].Address != address {
		t.Errorf("got %+v, want to keep %s and release %s", d, own.Address, address)
	}
}
