package resolve

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"fairlead.dev/fairlead/internal/model/lb"
)

// unknownNames returns n names that the fake DNS server does not know.
func unknownNames(tenant string, n int) []string {
	var out []string
	for i := range n {
		out = append(out, fmt.Sprintf("n%03d.%s.example", i, tenant))
	}
	return out
}

// The fake DNS server resolves known names immediately and lets all other lookups time out. The
// test limits the number of names, because the race detector sometimes crashes when thousands of
// goroutines start and exit at once.
func TestTimeoutsDoNotDelayOtherTenants(t *testing.T) {
	for _, floods := range []int{1, 6} {
		t.Run(fmt.Sprint(floods), func(t *testing.T) {
			withResolver(t, Options{MaxNamesPerTenant: 40, Concurrency: 8}, func(t *testing.T, r *Resolver, z *fakeDNS) {
				z.hangs = true
				names := map[lb.TenantID][]string{}
				for i := range floods {
					tenant := fmt.Sprintf("flood%d", i)
					names[lb.TenantID(tenant)] = unknownNames(tenant, 3000)
				}
				r.SetNames(names)
				advance(21 * time.Second)
				z.set("elb.example", "10.0.0.1")
				names = maps.Clone(names)
				names["shop"] = []string{"elb.example"}
				r.SetNames(names)
				advance(DefaultTimeout + time.Second)
				expectAddresses(t, r, "elb.example", "10.0.0.1")
			})
		})
	}
}

func TestSharedNameIsChargedToSmallerTenant(t *testing.T) {
	withResolver(t, Options{MaxNamesPerTenant: 3}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		z.set("zzz.example", "10.0.0.1")
		r.SetNames(map[lb.TenantID][]string{"flood": append(unknownNames("flood", 10), "zzz.example"), "shop": {"zzz.example"}})
		advance(time.Second)
		expectAddresses(t, r, "zzz.example", "10.0.0.1")
	})
}

func TestNameLimitPerTenant(t *testing.T) {
	withResolver(t, Options{MaxNamesPerTenant: 2}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		for _, name := range []string{"a.example", "b.example", "c.example"} {
			z.set(name, "10.0.0.1")
		}
		r.SetNames(singleTenant("b.example", "c.example"))
		advance(time.Second)
		r.SetNames(singleTenant("a.example", "b.example", "c.example"))
		advance(time.Second)
		expectAddresses(t, r, "a.example")
		expectAddresses(t, r, "b.example", "10.0.0.1")
		expectAddresses(t, r, "c.example", "10.0.0.1")
		if err := r.Err("a.example"); err == nil {
			t.Error("Err() = nil for a name over the limit, want an error")
		}
		r.SetNames(singleTenant("a.example", "c.example"))
		advance(time.Second)
		expectAddresses(t, r, "a.example", "10.0.0.1")
		if err := r.Err("a.example"); err != nil {
			t.Errorf("Err() = %v, want nil", err)
		}
	})
}

func TestAddressesOfANameAreBounded(t *testing.T) {
	withResolver(t, Options{}, func(t *testing.T, r *Resolver, z *fakeDNS) {
		answer := func(from, n int) {
			var all []string
			for i := range n {
				all = append(all, netip.AddrFrom4([4]byte{10, byte(from), byte(i / 256), byte(i)}).String())
			}
			z.set("elb.example", all...)
		}
		answer(2, 2000)
		r.SetNames(singleTenant("elb.example"))
		synctest.Wait()
		first := r.Addresses()["elb.example"]
		advance(time.Minute)
		if now := r.Addresses()["elb.example"]; len(now) != maxAddresses || !slices.Equal(now, first) {
			t.Errorf("got %d addresses, want the same maxAddresses addresses as before", len(now))
		}
		for i := range 20 {
			answer(3+i, 1000)
			advance(11 * time.Second)
			if n := len(r.Addresses()["elb.example"]); n > maxAddresses {
				t.Errorf("got %d addresses, want at most maxAddresses", n)
			}
		}
	})
}
