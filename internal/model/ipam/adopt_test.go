package ipam

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

var claimedAddress = netip.MustParseAddr("192.0.2.1")

func claim(proxy, holder string, ports ...int32) Claim {
	c := Claim{Proxy: proxy, ProxyPool: "edge", Key: Key{Address: claimedAddress}, Holder: Holder{Ref: Ref{"a", holder}}}
	for _, p := range ports {
		c.Holder.Ports = append(c.Holder.Ports, Port{"TCP", p})
	}
	return c
}

func newEntry(holder string, phase Phase, ports ...int32) Entry {
	c := claim("", holder, ports...)
	return Entry{Name: claimedAddress.String(), Address: claimedAddress, Pool: "public", ProxyPool: "edge", Phase: phase, Holders: []Holder{c.Holder}}
}

// During a hub restore, two proxies may disagree about which LoadBalancer owns an address. The
// allocator must not use the Address object to decide, because it comes from a backup and may be
// outdated.
func TestAdoptOverrulesNoClaimWhileRestoring(t *testing.T) {
	for _, restoring := range []bool{false, true} {
		l := New()
		p := pool(t, "public", 1, "192.0.2.0/29")
		p.Restoring = restoring
		l.SetPools([]Pool{p})
		l.Set(newEntry("y", Allocated, 80))
		got := l.Adopt(Key{Address: claimedAddress}, []Claim{claim("p", "x", 80)}, Peers{Confirming: []string{"u", "v", "z"}, Overruled: func(string) bool { return true }})
		if got.Action != Keep || restoring == (len(got.Stale) > 0) || restoring != slices.Equal(got.Conflicting, []string{"p", "u", "v", "z"}) {
			t.Errorf("restoring %v: %+v", restoring, got)
		}
	}
}

func TestAdopt(t *testing.T) {
	noPeers := Peers{}
	against := func(overruled bool) Peers {
		return Peers{Confirming: []string{"z"}, Overruled: func(string) bool { return overruled }}
	}
	for name, c := range map[string]struct {
		entries  []Entry
		claims   []Claim
		who      Peers
		want     Action
		holders  string
		stale    []string
		disagree []string
	}{
		"nothing is claimed":                        {want: Keep},
		"no Address object":                         {claims: []Claim{claim("p", "x", 80)}, want: Create, holders: "a/x TCP/80;"},
		"identical claims":                          {claims: []Claim{claim("p", "x", 80), claim("q", "x", 80)}, want: Create, holders: "a/x TCP/80;"},
		"one proxy claims an extra port":            {claims: []Claim{claim("p", "x", 80), claim("q", "x", 80, 81)}, want: Create, holders: "a/x TCP/80 TCP/81;"},
		"two holders share it":                      {claims: []Claim{claim("p", "x", 80), claim("p", "y", 81)}, want: Create, holders: "a/x TCP/80;a/y TCP/81;"},
		"proxies contradict each other":             {claims: []Claim{claim("p", "x", 80), claim("q", "y", 80)}, want: Keep, disagree: []string{"p", "q"}},
		"recorded holder is not served":             {entries: []Entry{newEntry("y", Allocated, 80)}, claims: []Claim{claim("p", "x", 80)}, want: Update, holders: "a/x TCP/80;"},
		"other holder on a different port":          {entries: []Entry{newEntry("y", Allocated, 81)}, claims: []Claim{claim("p", "x", 80)}, want: Update, holders: "a/x TCP/80;a/y TCP/81;"},
		"claim adds a port":                         {entries: []Entry{newEntry("x", Allocated, 80)}, claims: []Claim{claim("p", "x", 80, 81)}, want: Update, holders: "a/x TCP/80 TCP/81;"},
		"claim already recorded":                    {entries: []Entry{newEntry("x", Allocated, 80, 81)}, claims: []Claim{claim("p", "x", 80)}, want: Keep},
		"address is releasing":                      {entries: []Entry{newEntry("x", Releasing, 80)}, claims: []Claim{claim("p", "x", 80)}, want: Update, holders: "a/x TCP/80;"},
		"address is releasing from another holder":  {entries: []Entry{newEntry("y", Releasing, 81)}, claims: []Claim{claim("p", "x", 80)}, want: Update, holders: "a/x TCP/80;"},
		"moved address":                             {entries: []Entry{newEntry("x", Moved, 80)}, claims: []Claim{claim("p", "x", 80)}, want: Keep},
		"moved address of another holder":           {entries: []Entry{newEntry("y", Moved, 80)}, claims: []Claim{claim("p", "x", 80)}, want: Keep, disagree: []string{"p"}},
		"confirming peer overrules the claim":       {entries: []Entry{newEntry("y", Allocated, 80)}, claims: []Claim{claim("p", "x", 80)}, who: against(true), want: Keep, stale: []string{"p"}},
		"confirming peer cannot overrule the claim": {entries: []Entry{newEntry("y", Allocated, 80)}, claims: []Claim{claim("p", "x", 80)}, who: against(false), want: Keep, disagree: []string{"p", "z"}},
		"confirming peer and compatible claim":      {entries: []Entry{newEntry("x", Allocated, 80)}, claims: []Claim{claim("p", "x", 80, 81)}, who: against(true), want: Update, holders: "a/x TCP/80 TCP/81;"},
		"unverified peer":                           {entries: []Entry{newEntry("y", Allocated, 80)}, claims: []Claim{claim("p", "x", 80)}, who: Peers{Unverified: []string{"z"}}, want: Keep, disagree: []string{"p", "z"}},
		"unverified peer and compatible claim":      {entries: []Entry{newEntry("x", Allocated, 80)}, claims: []Claim{claim("p", "x", 80, 81)}, who: Peers{Unverified: []string{"z"}}, want: Update, holders: "a/x TCP/80 TCP/81;"},
		"unverified peer and releasing address":     {entries: []Entry{newEntry("y", Releasing, 80)}, claims: []Claim{claim("p", "x", 80)}, who: Peers{Unverified: []string{"z"}}, want: Update, holders: "a/x TCP/80;"},
		"already adopted from another proxy":        {entries: []Entry{newEntry("y", Allocated, 80)}, claims: []Claim{claim("p", "x", 80)}, who: Peers{PriorClaimants: []string{"q"}}, want: Keep, disagree: []string{"p", "q"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := New()
			l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29")})
			for _, e := range c.entries {
				l.Set(e)
			}
			if c.who.Overruled == nil {
				c.who.Overruled = noPeers.Overruled
			}
			got := l.Adopt(Key{Address: claimedAddress}, c.claims, c.who)
			holders := ""
			for _, h := range got.Entry.Holders {
				holders += h.Ref.String()
				for _, p := range h.Ports {
					holders += " " + p.String()
				}
				holders += ";"
			}
			if got.Action != c.want || c.want != Keep && (holders != c.holders || got.Entry.Phase != Allocated || got.Entry.Pool != "public") ||
				!slices.Equal(got.Stale, c.stale) || !slices.Equal(got.Conflicting, c.disagree) || got.NoPool {
				t.Errorf("%+v", got)
			}
		})
	}
	if got := New().Adopt(Key{Address: claimedAddress}, []Claim{claim("p", "x", 80)}, noPeers); !got.NoPool || got.Action != Keep {
		t.Errorf("Adopt() without pools = %+v, want NoPool and Keep", got)
	}
}

// Adoption merges the ports that a proxy serves into the Address. If the result would exceed
// MaxPorts, it drops the ports that this proxy does not serve, unless another proxy may still serve
// them.
func TestAdoptReplacesPortsAboveLimit(t *testing.T) {
	from := func(first, n int32) (out []int32) {
		for i := range n {
			out = append(out, first+i)
		}
		return out
	}
	old, now := from(1000, MaxPorts), from(2000, MaxPorts)
	for name, c := range map[string]struct {
		phase    Phase
		claims   []Claim
		who      Peers
		ports    []int32 // empty if no write is expected
		disagree []string
	}{
		"all":                                  {phase: Allocated, claims: []Claim{claim("p", "x", now...)}, ports: now},
		"some":                                 {phase: Allocated, claims: []Claim{claim("p", "x", now[:3]...)}, ports: now[:3]},
		"partial claims from two proxies":      {phase: Allocated, claims: []Claim{claim("p", "x", now[:60]...), claim("q", "x", now[40:]...)}, ports: now},
		"address is releasing":                 {phase: Releasing, claims: []Claim{claim("p", "x", now...)}, ports: now},
		"moved address":                        {phase: Moved, claims: []Claim{claim("p", "x", now...)}},
		"claims exceed MaxPorts":               {phase: Allocated, claims: []Claim{claim("p", "x", now...), claim("q", "x", 80), claim("r", "y", 81)}, disagree: []string{"p", "q"}},
		"confirming peer":                      {phase: Allocated, claims: []Claim{claim("p", "x", now...)}, who: Peers{Confirming: []string{"z"}}, disagree: []string{"p", "z"}},
		"unverified peer":                      {phase: Allocated, claims: []Claim{claim("p", "x", now...)}, who: Peers{Unverified: []string{"z"}}, disagree: []string{"p", "z"}},
		"old ports adopted from another proxy": {phase: Allocated, claims: []Claim{claim("p", "x", now...)}, who: Peers{PriorClaimants: []string{"q"}}, disagree: []string{"p", "q"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := New()
			l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29")})
			l.Set(newEntry("x", c.phase, old...))
			c.who.Overruled = func(string) bool { return false }
			got := l.Adopt(Key{Address: claimedAddress}, c.claims, c.who)
			if (got.Action == Update) != (len(c.ports) > 0) || !slices.Equal(got.Conflicting, c.disagree) || len(got.Stale) > 0 {
				t.Fatalf("unexpected adoption: action %s, conflicting %v, stale %v", got.Action, got.Conflicting, got.Stale)
			}
			if got.Action == Keep {
				return
			}
			want := claim("", "x", c.ports...)
			if !slices.EqualFunc(got.Entry.Holders, []Holder{want.Holder}, equalHolders) {
				t.Errorf("%+v", got.Entry.Holders)
			}
			l.Set(got.Entry)
			if again := l.Adopt(Key{Address: claimedAddress}, c.claims, c.who); again.Action != Keep || len(again.Conflicting) > 0 {
				t.Errorf("second Adopt() = %+v, want no change", again)
			}
		})
	}
}

// After an Address is rebuilt from proxy reports, it has every reported port, no port belongs to
// two LoadBalancers, and a second run changes nothing.
func TestAdoptConverges(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ports := func() []int32 {
			return rapid.SliceOfNDistinct(rapid.Int32Range(80, 82), 1, 3, rapid.ID).Draw(t, "ports")
		}
		name := rapid.SampledFrom([]string{"x", "y", "z"})
		l := New()
		p := pool(&testing.T{}, "public", 1, "192.0.2.0/29")
		p.SharingPolicy = rapid.SampledFrom([]SharingPolicy{SharingNone, SharingNamespace, SharingAny}).Draw(t, "share")
		l.SetPools([]Pool{p})
		if rapid.Bool().Draw(t, "held") {
			l.Set(newEntry(name.Draw(t, "holder"), rapid.SampledFrom([]Phase{Allocated, Releasing, Moved}).Draw(t, "phase"), ports()...))
		}
		var claims []Claim
		for _, proxy := range []string{"p", "q"} {
			for range rapid.IntRange(0, 2).Draw(t, "claims") {
				claims = append(claims, claim(proxy, name.Draw(t, "claimed"), ports()...))
			}
		}
		peers := Peers{Overruled: func(string) bool { return true }}
		if rapid.Bool().Draw(t, "against") {
			peers.Confirming = []string{"c"}
		}
		got := l.Adopt(Key{Address: claimedAddress}, claims, peers)
		if got.Action == Keep {
			return
		}
		l.Set(got.Entry)
		for i, a := range got.Entry.Holders {
			for _, b := range got.Entry.Holders[:i] {
				if both := intersect(a.Ports, b.Ports); len(both) > 0 {
					t.Fatalf("ports %v are held by both %v and %v", both, a.Ref, b.Ref)
				}
			}
		}
		for _, c := range claims {
			if h, _ := got.Entry.Holder(c.Holder.Ref); len(intersect(c.Holder.Ports, h.Ports)) != len(c.Holder.Ports) {
				t.Fatalf("claim %+v is not satisfied by %+v", c, got.Entry)
			}
		}
		if again := l.Adopt(Key{Address: claimedAddress}, claims, peers); again.Action != Keep || len(again.Stale)+len(again.Conflicting) > 0 {
			t.Fatalf("second Adopt() = %+v, want no change", again)
		}
	})
}

func TestAdoptReportsFullAddress(t *testing.T) {
	l := New()
	l.SetPools([]Pool{pool(t, "public", 1, "192.0.2.0/29")})
	e := newEntry("y", Allocated, 1000)
	for i := range MaxHolders - 1 {
		e = e.With(Ref{"a", fmt.Sprint("lb-", i)}, []Port{{"TCP", int32(1001 + i)}})
	}
	l.Set(e)
	got := l.Adopt(Key{Address: claimedAddress}, []Claim{claim("p", "x", 80)}, Peers{})
	if got.Action != Keep || !got.Full || len(got.Conflicting)+len(got.Stale) > 0 {
		t.Errorf("got action %v, full %v, conflicting %v; want Keep, true, none", got.Action, got.Full, got.Conflicting)
	}
	l.Set(e.Without(Ref{"a", "lb-0"}))
	if got := l.Adopt(Key{Address: claimedAddress}, []Claim{claim("p", "x", 80)}, Peers{}); got.Action != Update || got.Full {
		t.Errorf("after removing a holder: got action %v, full %v; want an update", got.Action, got.Full)
	}
}
