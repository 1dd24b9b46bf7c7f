package ipam

import (
	"fmt"
	"math/rand"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"pgregory.net/rapid"
)

// When a range is removed from a pool, LoadBalancers keep their addresses in that range and can
// still change ports. Those addresses count as out of range and are not reused.
func TestAllocationSurvivesRangeRemoval(t *testing.T) {
	at := netip.MustParseAddr("192.0.2.0")
	specific := func(name string, port int32) Request {
		n := newRequest("a", name, port)
		n.Addresses = []netip.Addr{at}
		return n
	}
	for name, byPort := range map[string]bool{"whole": false, "by port": true} {
		t.Run(name, func(t *testing.T) {
			l := New()
			set := func(ranges ...string) {
				p := pool(t, "public", 1, ranges...)
				p.ByPort = byPort
				if byPort {
					p.SharingPolicy = SharingAny
				}
				l.SetPools([]Pool{p})
			}
			outside := func(when string, want int64) {
				t.Helper()
				if c := l.CountsOf("public"); c.OutOfRange != want {
					t.Errorf("%s: got %+v, want %d out of range", when, c, want)
				}
			}
			set("192.0.2.0/31")
			if d := allocateAll(l, specific("x", 80)); addressesOf(d) != at.String() {
				t.Fatalf("unexpected decision: %+v", d)
			}
			outside("allocated", 0)

			set("192.0.2.1/32")
			outside("range removed", 1)
			for _, n := range []Request{newRequest("a", "x", 80), specific("x", 80)} {
				if d := l.Decide(n, nil); !d.IsUnchanged() || addressesOf(d) != at.String() || d.Reason != "" || len(d.Surplus) > 0 {
					t.Errorf("repeated request: got %+v, want no change", d)
				}
			}
			if d := allocateAll(l, newRequest("a", "x", 80, 443)); d.IsPending() || d.Steps[0].Entry.Address != at || d.Reason != "" {
				t.Errorf("after adding a port: got %+v, want the same address", d)
			}
			if d := allocateAll(l, newRequest("a", "x", 80)); d.IsPending() || d.Steps[0].Entry.Address != at {
				t.Errorf("after removing the port: got %+v, want the same address", d)
			}
			if d := l.Decide(specific("y", 443), nil); !d.IsPending() || d.Reason != clusterv1.ReasonAddressNotInPool {
				t.Errorf("request by another LoadBalancer: got %+v, want AddressNotInPool", d)
			}
			if d := allocateAll(l, newRequest("a", "z", 80)); addressesOf(d) != "192.0.2.1" {
				t.Errorf("unexpected decision for another LoadBalancer: %+v", d)
			}

			releaseAll(l, Ref{"a", "x"})
			wantOutside := int64(1)
			if byPort {
				wantOutside = 2
			}
			outside("being released", wantOutside)
			if d := l.Decide(specific("x", 80), nil); !d.IsPending() || d.Reason != clusterv1.ReasonAddressNotInPool {
				t.Errorf("recreated LoadBalancer: got %+v, want AddressNotInPool", d)
			}
			set("192.0.2.0/31")
			outside("range restored", 0)
			if d := l.Decide(specific("x", 80), nil); d.IsPending() || d.Steps[0].Action != Update || d.Steps[0].Entry.Address != at {
				t.Errorf("range restored: got %+v, want the address to be reclaimed", d)
			}
			set("192.0.2.1/32")
			freeReleasing(l)
			outside("released", 0)
			if d := allocateAll(l, newRequest("a", "x", 80)); !byPort && (!d.IsPending() || d.Reason != clusterv1.ReasonPoolExhausted) {
				t.Errorf("released: %+v", d)
			}
		})
	}
}

func releaseAll(l *Allocations, r Ref) {
	for _, e := range l.HeldBy(r) {
		if e.Phase == Allocated {
			removeHolders(l, e, Entry{Holders: []Holder{{Ref: r}}})
		}
	}
}

// freeReleasing deletes all Releasing entries, as if the proxies had acknowledged their release.
func freeReleasing(l *Allocations) {
	for _, e := range l.All() {
		if e.Phase == Releasing {
			l.Delete(e.Name)
		}
	}
}

// When an IP range moves to another pool, addresses that are already allocated stay in their
// original pool. LoadBalancers of the new pool can neither share nor get such an address until it
// is freed.
func TestRangeMovesToAnotherPool(t *testing.T) {
	l, at := New(), netip.MustParseAddr("192.0.2.0")
	set := func(public, second string) {
		l.SetPools([]Pool{pool(t, "public", 1, public), pool(t, "second", 2, second)})
	}
	set("192.0.2.0/32", "198.51.100.0/32")
	allocateAll(l, newRequest("a", "x", 80))
	set("203.0.113.0/32", "192.0.2.0/32")
	if p, s := l.CountsOf("public"), l.CountsOf("second"); p.OutOfRange != 1 || p.Allocated != 1 || p.Free != 1 || s.OutOfRange != 0 || s.Allocated != 0 || s.Free != 0 {
		t.Errorf("public %+v, second %+v", p, s)
	}
	if d := l.Decide(newRequest("a", "x", 80), nil); !d.IsUnchanged() || addressesOf(d) != at.String() {
		t.Errorf("holder: got %+v, want no change", d)
	}
	other := newRequest("a", "y", 443)
	other.Pools = []string{"second"}
	if d := l.Decide(other, nil); !d.IsPending() || d.Reason != clusterv1.ReasonPoolExhausted {
		t.Errorf("unexpected decision for another LoadBalancer: %+v", d)
	}
	other.Addresses = []netip.Addr{at}
	if d := l.Decide(other, nil); !d.IsPending() || d.Reason != clusterv1.ReasonAddressInUse || !strings.Contains(d.Message, "now belongs to pool second") {
		t.Errorf("request to share the address: got %+v, want AddressInUse", d)
	}
	releaseAll(l, Ref{"a", "x"})
	freeReleasing(l)
	if d := allocateAll(l, other); addressesOf(d) != at.String() || d.Steps[0].Entry.Pool != "second" {
		t.Errorf("after freeing: got %+v, want the address from pool second", d)
	}
	if p, s := l.CountsOf("public"), l.CountsOf("second"); p.Allocated != 0 || p.OutOfRange != 0 || s.Allocated != 1 || s.OutOfRange != 0 {
		t.Errorf("public %+v, second %+v", p, s)
	}
}

// Ranges move randomly between two pools. LoadBalancers must keep their addresses, new addresses
// must be within their pool, and the counters must stay correct.
func TestPoolChangeInvariants(t *testing.T) {
	for name, byPort := range map[string]bool{"whole": false, "by port": true} {
		t.Run(name, func(t *testing.T) { rapid.Check(t, func(t *rapid.T) { checkPoolChanges(t, byPort) }) })
	}
}

func checkPoolChanges(t *rapid.T, byPort bool) {
	blocks := []string{"192.0.2.0/31", "192.0.2.2/31", "192.0.2.4/31"}
	draw := func() (pools []Pool) {
		of := map[string][]Range{}
		for _, b := range blocks {
			p := rapid.SampledFrom([]string{"", "public", "second"}).Draw(t, b)
			of[p] = append(of[p], mustRangeRapid(b))
		}
		for i, name := range []string{"public", "second"} {
			p := Pool{Name: name, Created: time.Unix(int64(i), 0), ByPort: byPort, SharingPolicy: SharingNamespace, MaxPerTenant: Unlimited, Requestable: true, Ranges: of[name]}
			if byPort {
				p.SharingPolicy = SharingAny
			}
			pools = append(pools, p)
		}
		return pools
	}
	l, pools := New(), draw()
	l.SetPools(pools)
	held := map[Ref]netip.Addr{}
	drawRequest := func() Request {
		n := newRequest("a", rapid.SampledFrom([]string{"v", "w", "x", "y", "z"}).Draw(t, "name"), rapid.Int32Range(80, 81).Draw(t, "port"))
		n.Pools = []string{"public", "second"}
		return n
	}
	t.Repeat(map[string]func(*rapid.T){
		"pools": func(*rapid.T) {
			pools = draw()
			l.SetPools(pools)
		},
		"request": func(t *rapid.T) {
			n := drawRequest()
			if rapid.Bool().Draw(t, "specific") {
				n.Addresses = []netip.Addr{mustRangeRapid(rapid.SampledFrom(blocks).Draw(t, "wanted")).First}
			}
			before, had := held[n.Ref]
			d := allocateAll(l, n)
			if d.IsPending() {
				if had {
					t.Fatalf("%s lost %s: %s", n.Ref, before, d.Message)
				}
				return
			}
			now := d.Steps[0].Entry
			held[n.Ref] = now.Address
			if had && now.Address == before {
				return
			}
			if had && !byPort && !slices.Contains(n.Addresses, now.Address) {
				t.Fatalf("%s was moved from %s to %s", n.Ref, before, now.Address)
			}
			has := func(p Pool) bool {
				return p.Name == now.Pool && slices.ContainsFunc(p.Ranges, func(r Range) bool { return r.Contains(now.Address) })
			}
			if !slices.ContainsFunc(pools, has) {
				t.Fatalf("%s got %s, which pool %s doesn't have", n.Ref, now.Address, now.Pool)
			}
		},
		"release": func(*rapid.T) {
			r := drawRequest().Ref
			releaseAll(l, r)
			delete(held, r)
		},
		"free": func(t *rapid.T) {
			for _, e := range l.All() {
				if e.Phase == Releasing && rapid.Bool().Draw(t, "gone") {
					l.Delete(e.Name)
				}
			}
		},
		"": func(*rapid.T) {
			for r, at := range held {
				if got := allocatedAddresses(l, r); len(got) != 1 || got[0] != at {
					t.Fatalf("%s holds %v, had %s", r, got, at)
				}
			}
			rebuilt, entries := New(), l.All()
			rebuilt.SetPools(pools)
			rand.New(rand.NewSource(int64(len(entries)))).Shuffle(len(entries), func(i, j int) { entries[i], entries[j] = entries[j], entries[i] })
			for _, e := range entries {
				rebuilt.Set(e)
			}
			for _, p := range pools {
				outside := int64(0)
				for _, e := range entries {
					if e.Pool == p.Name && !slices.ContainsFunc(p.Ranges, func(r Range) bool { return r.Contains(e.Address) }) {
						outside++
					}
				}
				a, b := l.CountsOf(p.Name), rebuilt.CountsOf(p.Name)
				if a.OutOfRange != outside || fmt.Sprint(a) != fmt.Sprint(b) {
					t.Fatalf("%s: incremental counts = %+v, want %+v with %d out of range", p.Name, a, b, outside)
				}
			}
		},
	})
}
