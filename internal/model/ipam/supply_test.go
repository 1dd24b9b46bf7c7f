package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"k8s.io/apimachinery/pkg/util/sets"
)

func ipamPool(t *testing.T, name string, families ...Family) Pool {
	t.Helper()
	p := pool(t, name, 1)
	p.IPAMFamilies = families
	return p
}

func withPools(pools ...Pool) *Allocations {
	l := New()
	l.SetPools(pools)
	return l
}

func supplyPublic(l *Allocations, texts ...string) map[netip.Addr]Collision {
	var addresses []netip.Addr
	for _, text := range texts {
		addresses = append(addresses, netip.MustParseAddr(text))
	}
	collisions, _ := l.SetSupplied("public", addresses)
	return collisions
}

func TestIPAMAddressIsKeptUntilItsEntryIsGone(t *testing.T) {
	l, n := withPools(ipamPool(t, "public", IPv4)), newRequest("a", "x", 80)
	address := netip.MustParseAddr("192.0.2.7")
	if d := l.DemandOf("public", []Request{n}); d.Missing[IPv4] != 1 {
		t.Fatalf("got %+v, want one missing address", d)
	}

	supplyPublic(l, address.String())
	e := decide(l, n).Entry
	if e.Address != address {
		t.Fatalf("got %+v, want %s", e, address)
	}
	for _, phase := range []Phase{Allocated, Releasing, Moved} {
		e.Phase = phase
		l.Set(e)
		if l.DemandOf("public", nil).Unused.Has(address) || l.Withdraw("public", address) {
			t.Fatalf("the address can be returned in phase %s", phase)
		}
	}

	l.Delete(e.Name)
	l.SetFrozen(map[string]diagnostic.Problem{"public": {Reason: clusterv1.ReasonHubChanged}})
	if l.Withdraw("public", address) {
		t.Fatal("the address can be returned during a restore")
	}

	l.SetFrozen(nil)
	if !l.DemandOf("public", nil).Unused.Has(address) || !l.Withdraw("public", address) {
		t.Fatal("the free address cannot be returned")
	}
	if d := l.Decide(n, nil); !d.IsPending() {
		t.Errorf("got %+v after the address was withdrawn", d)
	}
}

func TestQuotasBoundIPAMDemand(t *testing.T) {
	for name, limit := range map[string]func(*Pool, *Quota){
		"addresses":     func(_ *Pool, q *Quota) { q.Addresses = 3 },
		"loadBalancers": func(_ *Pool, q *Quota) { q.LoadBalancers = 3 },
		"ports":         func(_ *Pool, q *Quota) { q.Ports = 3 },
		"maxPerTenant":  func(p *Pool, _ *Quota) { p.MaxPerTenant = 3 },
	} {
		p, quota := ipamPool(t, "public", IPv4), NoQuota
		limit(&p, &quota)
		l := withPools(p)
		supplyPublic(l, "192.0.2.7")
		decideAndApply(l, newRequest("a", "first", 80))

		var waiting []Request
		for i := range 10 {
			n := newRequest("a", fmt.Sprint(i), 80)
			n.Owner.Quota = quota
			waiting = append(waiting, n)
		}
		waiting = append(waiting, newRequest("b", "x", 80))

		if got := l.DemandOf("public", waiting).Missing[IPv4]; got != 3 {
			t.Errorf("%s: got %d missing addresses, want 2 for the tenant at its limit and 1 for the other", name, got)
		}
	}
}

func TestDualStackIPAMDemand(t *testing.T) {
	var waiting []Request
	for _, name := range []string{"x", "y"} {
		n := newRequest("a", name, 80)
		n.Families = []Family{IPv4, IPv6}
		n.RequireAllFamilies = true
		waiting = append(waiting, n)
	}

	l := withPools(ipamPool(t, "public", IPv4, IPv6))
	supplyPublic(l, "192.0.2.7", "192.0.2.8")
	if d := l.DemandOf("public", waiting); d.Missing[IPv4] != 0 || d.Missing[IPv6] != 2 || len(d.Unused) != 0 {
		t.Errorf("got %+v, want the IPv4 addresses kept while the IPv6 addresses are missing", d)
	}

	l = withPools(ipamPool(t, "public", IPv4))
	if d := l.Decide(waiting[0], nil); d.Reason != clusterv1.ReasonFamilyNotInPool || len(d.Wants) != 0 {
		t.Errorf("got %+v, want no claim for a request that cannot succeed", d)
	}
}

func TestLaterPoolIsUsedOnlyIfIPAMFails(t *testing.T) {
	l, n := withPools(ipamPool(t, "public", IPv4), pool(t, "static", 2, "192.0.2.8/29")), newRequest("a", "x", 80)
	n.Pools = []string{"public", "static"}
	if d := decide(l, n); d.Reason != clusterv1.ReasonPending {
		t.Errorf("got %+v, want to wait for the provider", d)
	}

	l.SetSupplyStatus("public", SupplyStatus{IPv4: diagnostic.Problem{Reason: clusterv1.ReasonPoolExhausted}})
	if d := decide(l, n); d.Entry.Pool != "static" {
		t.Errorf("got %+v, want an address of the second pool", d)
	}
}

func TestUnavailableSpareAddressesKeepTheirClaims(t *testing.T) {
	l, n := withPools(ipamPool(t, "public", IPv4)), newRequest("a", "x", 80)
	supplyPublic(l, "192.0.2.7", "192.0.2.8")
	l.Reserve("public", Reservation{Key: Key{Address: netip.MustParseAddr("192.0.2.7")}, Until: time.Unix(1, 0), HubOnly: true})
	n.Excluded = sets.New(netip.MustParseAddr("192.0.2.8"))

	if d := l.DemandOf("public", []Request{n}); d.Missing[IPv4] != 1 || len(d.Unused) != 0 {
		t.Errorf("got %+v, want one missing and no unused address", d)
	}
}

func TestCollidingIPAMAddressesAreNotAllocated(t *testing.T) {
	l := withPools(ipamPool(t, "public", IPv4), ipamPool(t, "twin", IPv4), pool(t, "static", 2, "192.0.2.1/32"))
	l.SetSupplied("twin", []netip.Addr{netip.MustParseAddr("192.0.2.2")})
	l.Set(Entry{Name: "192.0.2.3", Address: netip.MustParseAddr("192.0.2.3"), Pool: "shrunk", Phase: Allocated})
	l.SetHosts(map[string][]netip.Addr{"edge": {netip.MustParseAddr("192.0.2.4")}}, nil)

	if got := supplyPublic(l, "192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"); len(got) != 4 {
		t.Errorf("got collisions %v, want 4", got)
	}
	if d := l.Decide(newRequest("a", "x", 80), nil); !d.IsPending() {
		t.Errorf("got %+v, want no address", d)
	}
}

func TestLostClaimKeepsTheAllocation(t *testing.T) {
	l, n := withPools(ipamPool(t, "public", IPv4)), newRequest("a", "x", 80)
	supplyPublic(l, "192.0.2.7")
	decideAndApply(l, n)
	supplyPublic(l)

	if d := l.Decide(n, nil); !d.IsUnchanged() {
		t.Errorf("got %+v, want the address kept", d)
	}
	if got := l.DemandOf("public", nil).Unclaimed; !slices.Equal(got, []netip.Addr{netip.MustParseAddr("192.0.2.7")}) {
		t.Errorf("got unclaimed addresses %v, want 192.0.2.7", got)
	}
}

func TestSpecificIPAMAddressIsRefusedWithTheFix(t *testing.T) {
	l, n := withPools(ipamPool(t, "public", IPv4)), newRequest("a", "x", 80)
	n.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.7")}

	d := l.Decide(n, nil)
	if d.Reason != clusterv1.ReasonAddressNotInPool || !strings.Contains(d.Message, "cannot be claimed from an IPAM provider") {
		t.Errorf("got %+v, want AddressNotInPool and the IPAM provider as the cause", d)
	}
	if got := l.DemandOf("public", []Request{n}).Missing[IPv4]; got != 0 {
		t.Errorf("got %d missing addresses, want no claim for a request that cannot succeed", got)
	}
}

func TestIPAMAddressOfAHostIsNotAllocated(t *testing.T) {
	first, second := netip.MustParseAddr("192.0.2.7"), netip.MustParseAddr("192.0.2.8")
	for name, c := range map[string]struct {
		hosts Hosts
		want  netip.Addr
	}{
		"Machine":                   {Hosts{Trusted: []netip.Addr{first}}, second},
		"Nodes over a tenant quota": {Hosts{Claimed: []netip.Addr{first, second}, Quota: 1}, second},
	} {
		for _, hostsAreFirst := range []bool{true, false} {
			l := withPools(ipamPool(t, "public", IPv4))
			if !hostsAreFirst {
				supplyPublic(l, first.String(), second.String())
			}
			l.SetOccupied("the hosts", c.hosts)
			if hostsAreFirst && !supplyPublic(l, first.String(), second.String())[first].WithHost {
				t.Errorf("%s: no collision is reported", name)
			}

			if got := decide(l, newRequest("a", "x", 80)).Entry.Address; got != c.want {
				t.Errorf("%s, hosts first: %t: got %s, want %s", name, hostsAreFirst, got, c.want)
			}
		}
	}
}
