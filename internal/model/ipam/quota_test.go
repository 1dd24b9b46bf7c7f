package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
)

// A tenant tries to evade its quota by moving each LoadBalancer to another hub right after
// allocation.
func TestMovedAddressesCountAgainstQuota(t *testing.T) {
	byAddress, ports := pool(t, "public", 1, "192.0.2.0/24"), byPort(t, "192.0.2.0/24")
	perTenant, portsPerTenant := byAddress, ports
	perTenant.MaxPerTenant, portsPerTenant.MaxPerTenant = 3, 3
	for name, c := range map[string]struct {
		pool  Pool
		quota Quota
		want  string
	}{
		"loadBalancers":         {byAddress, Quota{3, Unlimited, Unlimited}, "The tenant has 3 load balancers (3 of them still reserved for load balancers that an administrator moved to another hub cluster) and needs 1 more, but its quota is 3"},
		"addresses":             {byAddress, Quota{Unlimited, 3, Unlimited}, "The tenant has 3 addresses (3 of them still reserved for load balancers that an administrator moved to another hub cluster)"},
		"ports":                 {byAddress, Quota{Unlimited, Unlimited, 3}, "The tenant has 3 ports (3 of them still reserved for load balancers that an administrator moved to another hub cluster)"},
		"maxPerTenant":          {perTenant, NoQuota, "holds 3 addresses of pool public (3 of them still reserved for load balancers that an administrator moved to another hub cluster)"},
		"loadBalancers by port": {ports, Quota{3, Unlimited, Unlimited}, "3 load balancers (3 of them still reserved"},
		"ports by port":         {ports, Quota{Unlimited, Unlimited, 3}, "3 ports (3 of them still reserved"},
		"maxPerTenant by port":  {portsPerTenant, NoQuota, "holds 3 ports of pool public (3 of them still reserved"},
	} {
		t.Run(name, func(t *testing.T) {
			l := New()
			l.SetPools([]Pool{c.pool})
			n := newRequest("a", "same", 80)
			n.Owner.Quota = c.quota
			var last Decision
			for i := range 20 {
				n.Ports[0].Number = int32(80 + i)
				last = allocateAll(l, n)
				if last.IsPending() {
					break
				}
				for _, s := range last.Steps {
					s.Entry.Phase = Moved
					l.Set(s.Entry)
				}
			}
			if got := len(l.All()); !last.IsPending() || got != 3 {
				t.Fatalf("got %d moved Addresses and decision %+v, want 3 and a pending decision", got, last)
			}
			if last.Reason != clusterv1.ReasonQuotaExceeded || !strings.Contains(last.Message, c.want) || !strings.Contains(last.Message, "Address objects of the moved load balancers") {
				t.Fatalf("%s: %s", last.Reason, last.Message)
			}
			if u := l.UsageOf("a"); u.Addresses != 0 || u.Ports != 0 || u.LoadBalancers != 0 {
				t.Fatalf("usage = %+v, want moved entries to be excluded", u)
			}
			// Deleting one of the reserved Addresses frees quota.
			l.Delete(l.All()[0].Name)
			if d := allocateAll(l, n); d.IsPending() {
				t.Fatalf("unexpected decision: %+v", d)
			}
			for _, e := range l.All() {
				l.Delete(e.Name)
			}
			if len(l.usage) > 0 {
				t.Fatalf("usage = %+v, want empty", l.usage)
			}
		})
	}
}

// A namespace that has reached its address quota gets a new port on an address that it already
// uses, even if the port is free on an earlier address in the pool.
func TestPortsReuseAddressAtQuota(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "192.0.2.1-192.0.2.2")})
	allocateAll(l, newRequest("other", "x", 443))
	one := func(name string, ports ...int32) Request {
		n := newRequest("a", name, ports...)
		n.Owner.Quota.Addresses = 1
		return n
	}
	if d := allocateAll(l, one("x", 443)); names(d) != "192.0.2.2.tcp.443" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, one("y", 80)); names(d) != "192.0.2.2.tcp.80" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	if d := allocateAll(l, one("z", 443)); !d.IsPending() || d.Reason != clusterv1.ReasonPortInUse {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// If the port is free only on an address that the namespace does not use yet, the request exceeds
	// the address quota.
	l.Delete("192.0.2.1.tcp.443")
	if d := allocateAll(l, one("z", 443)); !d.IsPending() || d.Reason != clusterv1.ReasonQuotaExceeded || !strings.Contains(d.Message, "quota.addresses") {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

func TestPortsCanChangeAtTenantLimit(t *testing.T) {
	l := New()
	p := byPort(t, "192.0.2.0/31")
	p.MaxPerTenant = 2
	l.SetPools([]Pool{p})
	allocateAll(l, newRequest("a", "x", 80, 90))
	d := allocateAll(l, newRequest("a", "x", 81, 90))
	if names(d) != "192.0.2.0.tcp.81 192.0.2.0.tcp.90" || d.Reason != "" || len(d.Surplus) != 1 || d.Surplus[0].Name != "192.0.2.0.tcp.80" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// A replaced port counts against the quota until it is released, so a second port change is
	// rejected.
	d = allocateAll(l, newRequest("a", "x", 82, 90))
	if d.Reason != clusterv1.ReasonQuotaExceeded || len(l.All()) > 4 {
		t.Fatalf("unexpected decision: %+v", d)
	}
	for _, e := range l.All() {
		if e.Phase == Releasing {
			l.Delete(e.Name)
		}
	}
	d = allocateAll(l, newRequest("a", "x", 82, 90))
	if names(d) != "192.0.2.0.tcp.82 192.0.2.0.tcp.90" || d.Reason != "" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	for _, e := range l.All() {
		if e.Phase == Releasing {
			l.Delete(e.Name)
		}
	}
	// Replace all of the LoadBalancer's ports twice: first on the same address, then on a new
	// address.
	d = allocateAll(l, newRequest("a", "x", 83, 91))
	if names(d) != "192.0.2.0.tcp.83 192.0.2.0.tcp.91" || len(d.Surplus) != 2 {
		t.Fatalf("unexpected decision: %+v", d)
	}
	for _, e := range l.All() {
		if e.Phase == Releasing {
			l.Delete(e.Name)
		}
	}
	allocateAll(l, newRequest("other", "y", 84, 92))
	d = allocateAll(l, newRequest("a", "x", 84, 92))
	if names(d) != "192.0.2.1.tcp.84 192.0.2.1.tcp.92" || len(d.Surplus) != 2 {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// During a hub restore, replaced ports are not released, so their replacements exceed the quota.
	p.Restoring = true
	l.SetPools([]Pool{p})
	for range 3 {
		for _, e := range l.All() {
			if e.Phase == Releasing {
				l.Delete(e.Name)
			}
		}
		d = allocateAll(l, newRequest("a", "x", 84, 94))
		if names(d) != "192.0.2.1.tcp.84" || d.Reason != clusterv1.ReasonQuotaExceeded || len(l.All()) != 4 {
			t.Fatalf("unexpected decision: %+v", d)
		}
	}
	p.Restoring = false
	l.SetPools([]Pool{p})
	// Adding a port without removing one exceeds the limit.
	d = allocateAll(l, newRequest("a", "x", 84, 92, 93))
	if names(d) != "192.0.2.1.tcp.84 192.0.2.1.tcp.92" || d.Reason != clusterv1.ReasonQuotaExceeded {
		t.Fatalf("unexpected decision: %+v", d)
	}
}

// The cost of rejecting a port that is in use must not grow with the size of the pool.
func TestPortConflictIsCheapInLargePool(t *testing.T) {
	l := New()
	l.SetPools([]Pool{byPort(t, "10.0.0.0/20")})
	r := mustRange(t, "10.0.0.0/20")
	for a, i := r.First, 0; r.Contains(a); a, i = a.Next(), i+1 {
		w := Key{Address: a, Port: Port{"TCP", 443}}
		l.Set(Entry{Name: w.Name(), Address: a, Port: w.Port, Pool: "public", ProxyPool: "edge", Phase: Allocated, Holders: []Holder{{Ref: Ref{"other", fmt.Sprint(i)}, Ports: []Port{w.Port}}}})
	}
	n := newRequest("a", "late", 443)
	var d Decision
	if allocs := testing.AllocsPerRun(10, func() { d = l.Decide(n, nil) }); allocs > 100 {
		t.Errorf("Decide() made %v heap allocations, want at most 100", allocs)
	}
	if d.Reason != clusterv1.ReasonPortInUse || !strings.Contains(d.Message, "on every address in address pool public") {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// Make the allocator scan the pool by freeing port 443 on an address whose port 80 is in use. The
	// scan must not allocate an error message for each address that it rejects.
	last := netip.MustParseAddr("10.0.15.255")
	l.Delete(Key{Address: last, Port: Port{"TCP", 443}}.Name())
	e := Entry{Address: last, Port: Port{"TCP", 80}, Pool: "public", ProxyPool: "edge", Phase: Allocated, Holders: []Holder{{Ref: Ref{"other", "x"}, Ports: []Port{{"TCP", 80}}}}}
	w := e.Key()
	e.Name = w.Name()
	l.Set(e)
	n.Ports = append(n.Ports, Port{"TCP", 80})
	if allocs := testing.AllocsPerRun(10, func() { d = l.Decide(n, nil) }); allocs > 100 {
		t.Errorf("Decide() made %v heap allocations, want at most 100", allocs)
	}
	if d.Reason != clusterv1.ReasonPortInUse {
		t.Fatalf("unexpected decision: %+v", d)
	}
	// A LoadBalancer can reclaim its own port while the port is still being released.
	n.Ports = []Port{{"TCP", 443}}
	l.Set(Entry{Name: "10.0.0.7.tcp.443", Address: netip.MustParseAddr("10.0.0.7"), Port: n.Ports[0], Pool: "public", ProxyPool: "edge", Phase: Releasing, Holders: []Holder{{Ref: n.Ref, Ports: n.Ports}}})
	if d := l.Decide(n, nil); names(d) != "10.0.0.7.tcp.443" {
		t.Fatalf("unexpected decision: %+v", d)
	}
}
