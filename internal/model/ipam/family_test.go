package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"pgregory.net/rapid"
)

func withFamilies(required bool, families ...Family) func(*Request) {
	return func(n *Request) { n.Families, n.RequireAllFamilies = families, required }
}

func decideAndApply(l *Allocations, n Request) Decision {
	d := l.Decide(n, nil)
	for _, s := range d.Steps {
		l.Set(s.Entry)
	}
	for _, e := range d.Surplus {
		removeHolders(l, e, Entry{Holders: []Holder{{Ref: n.Ref}}})
	}
	return d
}

func addressesOf(d Decision) string {
	var out []string
	for _, s := range d.Steps {
		out = append(out, s.Entry.Address.String())
	}
	return strings.Join(out, " ")
}

func TestFamilies(t *testing.T) {
	const v4, v6 = "192.0.2.0/31", "fd00::/126"
	for name, c := range map[string]struct {
		pools   [][]string // address ranges of the pools "public" and "second"
		needs   func(*Request)
		quota   int
		want    string
		reason  string
		message string
	}{
		"either, IPv4 first":               {pools: [][]string{{v6, v4}}, want: "192.0.2.0"},
		"either, IPv6 only":                {pools: [][]string{{v6}}, want: "fd00::"},
		"IPv6":                             {pools: [][]string{{v4, v6}}, needs: withFamilies(false, IPv6), want: "fd00::"},
		"IPv6, in the second pool":         {pools: [][]string{{v4}, {v6}}, needs: withFamilies(false, IPv6), want: "fd00::"},
		"IPv6, in no pool":                 {pools: [][]string{{v4}}, needs: withFamilies(false, IPv6), reason: clusterv1.ReasonFamilyNotInPool, message: "pool public has no IPv6"},
		"IPv6, in neither pool":            {pools: [][]string{{v4}, {"198.51.100.0/24"}}, needs: withFamilies(false, IPv6), reason: clusterv1.ReasonFamilyNotInPool, message: "public, second has IPv6"},
		"both preferred":                   {pools: [][]string{{v4, v6}}, needs: withFamilies(false, IPv6, IPv4), want: "fd00:: 192.0.2.0"},
		"both preferred, one in no pool":   {pools: [][]string{{v4}}, needs: withFamilies(false, IPv6, IPv4), want: "192.0.2.0"},
		"both preferred, no quota for two": {pools: [][]string{{v4, v6}}, needs: withFamilies(false, IPv4, IPv6), quota: 1, want: "192.0.2.0", reason: clusterv1.ReasonQuotaExceeded},
		"both required":                    {pools: [][]string{{v4}, {v6}}, needs: withFamilies(true, IPv4, IPv6), want: "192.0.2.0 fd00::"},
		"both required, one in no pool":    {pools: [][]string{{v4}}, needs: withFamilies(true, IPv4, IPv6), reason: clusterv1.ReasonFamilyNotInPool, message: "public has no IPv6"},
		"both required, no quota for two":  {pools: [][]string{{v4, v6}}, needs: withFamilies(true, IPv4, IPv6), quota: 1, reason: clusterv1.ReasonQuotaExceeded, message: "needs 2 more"},
		"requested address of another family": {pools: [][]string{{v4, v6}}, needs: func(n *Request) {
			n.Families, n.Addresses = []Family{IPv4}, []netip.Addr{netip.MustParseAddr("fd00::1")}
		}, reason: clusterv1.ReasonInvalid, message: "fd00::1 is of family IPv6"},
		"requested address for one of two families": {pools: [][]string{{v4, v6}}, needs: func(n *Request) {
			n.Families, n.Addresses = []Family{IPv4, IPv6}, []netip.Addr{netip.MustParseAddr("fd00::1")}
		}, want: "192.0.2.0 fd00::1"},
	} {
		t.Run(name, func(t *testing.T) {
			l, n := New(), newRequest("a", "x", 80)
			var pools []Pool
			n.Pools = nil
			for i, ranges := range c.pools {
				n.Pools = append(n.Pools, []string{"public", "second"}[i])
				pools = append(pools, pool(t, n.Pools[i], i, ranges...))
			}
			l.SetPools(pools)
			if c.needs != nil {
				c.needs(&n)
			}
			if c.quota > 0 {
				n.Owner.Quota.Addresses = c.quota
			}
			d := decideAndApply(l, n)
			if got := addressesOf(d); got != c.want || d.Reason != c.reason || !strings.Contains(d.Message, c.message) {
				t.Errorf("got %q, %s %q, want %q, %s", got, d.Reason, d.Message, c.want, c.reason)
			}
			if again := l.Decide(n, nil); c.want != "" && (!again.IsUnchanged() || addressesOf(again) != c.want || again.Reason != c.reason) {
				t.Errorf("second Decide() = %+v, want no change", again)
			}
		})
	}
}

// Two dual-stack LoadBalancers must not deadlock, with one holding an IPv4 address and the
// other the last IPv6 address.
func TestRequiredFamiliesAreAllocatedTogether(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/31", "fd00::/128")})
	both := func(name string) Request {
		n := newRequest("a", name, 80)
		withFamilies(true, IPv4, IPv6)(&n)
		return n
	}
	if d := decideAndApply(l, both("first")); addressesOf(d) != "192.0.2.0 fd00::" {
		t.Fatalf("unexpected decision: %+v", d)
	}
	d := decideAndApply(l, both("second"))
	if !d.IsPending() || d.Reason != clusterv1.ReasonPoolExhausted || !strings.Contains(d.Message, "pool public has no free IPv6 address") {
		t.Errorf("unexpected decision: %+v", d)
	}
	if c := l.CountsOf("public"); c.Allocated != 2 {
		t.Errorf("got %d allocated addresses, want 2", c.Allocated)
	}
	one := newRequest("a", "third", 80)
	withFamilies(false, IPv4)(&one)
	decideAndApply(l, one)
	withFamilies(true, IPv4, IPv6)(&one)
	if d := decideAndApply(l, one); addressesOf(d) != "192.0.2.1" || !d.MissingFamily || d.Reason != clusterv1.ReasonPoolExhausted || !strings.Contains(d.Message, "keeps 192.0.2.1") {
		t.Errorf("got %+v, want the current address to be kept", d)
	}
}

func TestFamiliesChange(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/31", "fd00::/126")})
	n := newRequest("a", "x", 80, 443)
	for _, c := range []struct {
		change      func(*Request)
		want, given string
	}{
		{withFamilies(false, IPv4), "192.0.2.0", ""},
		{withFamilies(true, IPv4, IPv6), "192.0.2.0 fd00::", ""},
		{withFamilies(false, IPv6), "fd00::", "192.0.2.0"},
		{withFamilies(false, IPv6, IPv4), "fd00:: 192.0.2.0", ""}, // The LoadBalancer immediately gets back the IPv4 address that it was releasing.
		{withFamilies(false, AnyFamily), "fd00::", "192.0.2.0"},
	} {
		c.change(&n)
		if n.Families[0] == AnyFamily {
			n.Families, n.Addresses = nil, []netip.Addr{netip.MustParseAddr("fd00::")}
		}
		d := decideAndApply(l, n)
		var given []string
		for _, e := range d.Surplus {
			given = append(given, e.Address.String())
		}
		if addressesOf(d) != c.want || strings.Join(given, " ") != c.given || d.Reason != "" {
			t.Errorf("%v: got %s, released %s, %s %s; want %s, released %s", n.Families, addressesOf(d), given, d.Reason, d.Message, c.want, c.given)
		}
		if u := l.UsageOf("a"); u.LoadBalancers != 1 || u.Ports != 2 {
			t.Errorf("%v: usage = %+v, want 1 LoadBalancer and 2 ports", n.Families, u)
		}
	}
}

func TestSharedAddressWaitsForProxies(t *testing.T) {
	l, p := New(), pool(t, "public", 1, "192.0.2.0/31")
	p.SharingPolicy = SharingAny
	l.SetPools([]Pool{p})
	holder, joins := newRequest("a", "x", 80), newRequest("b", "y", 443)
	joins.Ports = append(joins.Ports, Port{"UDP", 80})
	decideAndApply(l, holder)
	joins.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.0")}
	if d := l.Decide(joins, func(Entry) bool { return false }); !d.IsPending() || d.Reason != clusterv1.ReasonPending {
		t.Errorf("unexpected decision: %+v", d)
	}
	own := joins
	own.Addresses = nil
	decideAndApply(l, own)
	if d := l.Decide(joins, func(Entry) bool { return false }); !d.IsUnchanged() || addressesOf(d) != "192.0.2.1" || d.Reason != clusterv1.ReasonPending {
		t.Errorf("got %+v, want the current address to be kept", d)
	}
	d := decideAndApply(l, joins)
	if addressesOf(d) != "192.0.2.0" || len(d.Surplus) != 1 {
		t.Fatalf("unexpected decision: %+v", d)
	}
	e, _ := l.Get("192.0.2.0")
	got := ""
	for _, h := range e.Holders {
		got += fmt.Sprint(h.Ref, " ", h.Ports, " ")
	}
	if got != "a/x [TCP/80] b/y [UDP/80 TCP/443] " {
		t.Errorf("holders %s", got)
	}
}

// After any sequence of requests and releases, a LoadBalancer holds at most one address per
// requested family and has all required families, and the usage counters are correct.
func TestDualStackInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New()
		p := Pool{Name: "public", SharingPolicy: SharingNamespace, MaxPerTenant: rapid.IntRange(-1, 5).Draw(t, "maxPerTenant"), Requestable: true,
			Ranges: []Range{mustRangeRapid("192.0.2.0/30"), mustRangeRapid("fd00::/127")}}
		l.SetPools([]Pool{p})
		quota := Quota{rapid.IntRange(-1, 3).Draw(t, "lbs"), rapid.IntRange(-1, 5).Draw(t, "addresses"), rapid.IntRange(-1, 4).Draw(t, "ports")}
		choices := []func(*Request){withFamilies(false, IPv4), withFamilies(false, IPv6), withFamilies(false, IPv4, IPv6), withFamilies(true, IPv6, IPv4), withFamilies(false)}
		t.Repeat(map[string]func(*rapid.T){
			"request": func(*rapid.T) {
				n := newRequest(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "namespace"), rapid.SampledFrom([]string{"x", "y", "z"}).Draw(t, "name"))
				n.Owner.Quota = quota
				n.Ports = []Port{{rapid.SampledFrom([]string{"TCP", "UDP"}).Draw(t, "protocol"), rapid.Int32Range(80, 82).Draw(t, "port")}}
				choices[rapid.IntRange(0, len(choices)-1).Draw(t, "families")](&n)
				before, was := len(l.HeldBy(n.Ref)), l.UsageOf(n.Namespace)
				d := decideAndApply(l, n)
				if n.RequireAllFamilies && !d.MissingFamily && len(d.Steps) == 1 || d.IsPending() && before > len(l.HeldBy(n.Ref)) {
					t.Fatalf("incomplete allocation (required %t, families %v): %+v", n.RequireAllFamilies, n.Families, d)
				}
				seen := map[Family]bool{}
				for _, s := range d.Steps {
					f := FamilyOf(s.Entry.Address)
					if seen[f] || len(n.Families) > 0 && !slices.Contains(n.Families, f) && !d.MissingFamily {
						// An address in an IP family that is no longer requested is kept only until an address
						// in the new family is available.
						if d.Reason == "" {
							t.Fatalf("%v: %+v", n.Families, d)
						}
					}
					seen[f] = true
				}
				if u := l.UsageOf(n.Namespace); quota.Addresses >= 0 && u.Addresses > max(quota.Addresses, was.Addresses) ||
					quota.LoadBalancers >= 0 && u.LoadBalancers > max(quota.LoadBalancers, was.LoadBalancers) ||
					p.MaxPerTenant >= 0 && u.PerPool["public"] > max(p.MaxPerTenant, was.PerPool["public"]) {
					t.Fatalf("usage %+v exceeds quota %+v or per-tenant limit %d", u, quota, p.MaxPerTenant)
				}
			},
			"release": func(*rapid.T) {
				all := l.All()
				if len(all) == 0 {
					return
				}
				e := all[rapid.IntRange(0, len(all)-1).Draw(t, "entry")]
				if e.Phase == Releasing {
					l.Delete(e.Name)
					return
				}
				removeHolders(l, e, Entry{Holders: e.Holders[:1]})
			},
			"": func(*rapid.T) {
				rebuilt := New()
				rebuilt.SetPools([]Pool{p})
				for _, e := range l.All() {
					rebuilt.Set(e)
				}
				for _, ns := range []string{"a", "b"} {
					a, b := l.UsageOf(ns), rebuilt.UsageOf(ns)
					if a.LoadBalancers != b.LoadBalancers || a.Addresses != b.Addresses || a.Ports != b.Ports || a.Releasing != b.Releasing {
						t.Fatalf("%s: incremental usage = %+v, want %+v", ns, a, b)
					}
				}
			},
		})
	})
}
