package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/diagnostic"
	"pgregory.net/rapid"
)

func TestFrozenPoolBlocksAllocation(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29"), pool(t, "other", 2, "198.51.100.0/29")})
	held := apply(l, decide(l, newRequest("a", "held", 80)))
	going := apply(l, decide(l, newRequest("a", "going", 80)))
	going.Entry.Phase = Releasing
	l.Set(going.Entry)
	l.SetFrozen(map[string]diagnostic.Problem{"public": {Reason: "HubChanged", Message: "why"}})

	more := newRequest("a", "held", 80, 81)
	specific := newRequest("b", "specific", 80)
	specific.Addresses = []netip.Addr{netip.MustParseAddr("192.0.2.5")}
	join := newRequest("a", "join", 90)
	join.Addresses = []netip.Addr{held.Entry.Address}
	elsewhere := newRequest("b", "new", 80)
	elsewhere.Pools = []string{"public", "other"}
	for name, c := range map[string]struct {
		n      Request
		want   Action
		reason string
	}{
		"new LoadBalancer waits":         {newRequest("b", "new", 80), wait, "HubChanged"},
		"requested address waits":        {specific, wait, "HubChanged"},
		"sharing waits":                  {join, wait, "HubChanged"},
		"holder keeps its address":       {newRequest("a", "held", 80), Keep, ""},
		"holder gets no new ports":       {more, Keep, "HubChanged"},
		"releasing address is reclaimed": {newRequest("a", "going", 80), Update, ""},
		"other pool still allocates":     {elsewhere, Create, ""},
	} {
		if got := decide(l, c.n); got.Action != c.want || got.Reason != c.reason {
			t.Errorf("%s: %+v", name, got)
		}
	}
	l.SetFrozen(nil)
	if got := decide(l, newRequest("b", "new", 80)); got.Action != Create {
		t.Errorf("after unfreezing: got %+v, want Create", got)
	}
}

func TestFrozenPoolKeepsSurplus(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29")})
	for i, a := range []string{"192.0.2.1", "192.0.2.2"} {
		l.Set(Entry{Name: a, Address: netip.MustParseAddr(a), Pool: "public", ProxyPool: "edge", Phase: Allocated, Created: pool(t, "", i+1).Created, Holders: []Holder{{Ref: Ref{"a", "x"}, Ports: []Port{{"TCP", 80}}}}})
	}
	l.SetFrozen(map[string]diagnostic.Problem{"public": {Reason: "HubChanged", Message: "why"}})
	if d := l.Decide(newRequest("a", "x", 80), nil); len(d.Surplus) != 0 {
		t.Errorf("surplus = %v, want none", d.Surplus)
	}
	l.SetFrozen(nil)
	if d := l.Decide(newRequest("a", "x", 80), nil); len(d.Surplus) != 1 || d.Surplus[0].Name != "192.0.2.2" {
		t.Errorf("surplus = %v, want only the newer address", d.Surplus)
	}
}

// While a pool is paused (frozen) after a hub restore, no request may allocate or release anything
// in it.
func TestFrozenPoolInvariants(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := New()
		l.SetPools([]Pool{pool(&testing.T{}, "public", 1, "192.0.2.0/30")})
		draw := func() Request {
			n := newRequest(rapid.SampledFrom([]string{"a", "b"}).Draw(t, "namespace"), fmt.Sprint(rapid.IntRange(0, 3).Draw(t, "name")))
			for _, p := range []int32{80, 81, 82} {
				if rapid.Bool().Draw(t, "port") {
					n.Ports = append(n.Ports, Port{"TCP", p})
				}
			}
			if rapid.Bool().Draw(t, "specific") {
				n.Addresses = []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(rapid.IntRange(0, 5).Draw(t, "wanted"))})}
			}
			return n
		}
		for range rapid.IntRange(0, 6).Draw(t, "before") {
			apply(l, decide(l, draw()))
		}
		l.SetFrozen(map[string]diagnostic.Problem{"public": {Reason: "HubChanged", Message: "why"}})
		for range 8 {
			n := draw()
			before := map[string]Entry{}
			for _, e := range l.All() {
				before[e.Name] = e
			}
			d := l.Decide(n, nil)
			if len(d.Surplus) > 0 {
				t.Fatalf("surplus = %v, want none", d.Surplus)
			}
			for _, s := range d.Steps {
				old, had := before[s.Entry.Name]
				holder, held := old.Holder(n.Ref)
				now, _ := s.Entry.Holder(n.Ref)
				if !had || !held || slices.ContainsFunc(now.Ports, func(p Port) bool { return !slices.Contains(holder.Ports, p) }) {
					t.Fatalf("%s got %+v, had %+v", n.Ref, s.Entry, old)
				}
			}
		}
	})
}
