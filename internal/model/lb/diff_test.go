package lb

import (
	"maps"
	"net/netip"
	"slices"
	"testing"
)

func TestDiffSkipsSharedValues(t *testing.T) {
	p, _ := largeConfig(10000)
	next := *p
	next.Tenants = maps.Clone(p.Tenants)
	s := *p.Tenants["t"]
	s.Groups = map[GroupID]*Group{"nodes": {ID: "nodes", Targets: []Target{{UID: "a", Weight: 1}}}}
	next.Tenants["t"] = &s
	c := Diff(p, &next)
	if len(c.Groups) != 1 || len(c.Frontends)+len(c.Pools)+len(c.Listeners) != 0 {
		t.Fatalf("got %+v, want only one group change", c)
	}
	if n := testing.AllocsPerRun(10, func() { Diff(p, &next) }); n > 20 {
		t.Fatalf("got %v allocations for one group change with 10,000 frontends, want at most 20", n)
	}
}

// largeConfig returns a Config with one tenant whose n frontends share a group.
func largeConfig(n int) (*Config, *Snapshot) {
	s := &Snapshot{Pools: map[PoolID]*Pool{}, Groups: map[GroupID]*Group{"nodes": {ID: "nodes"}}}
	p := &Config{Tenants: map[TenantID]*Snapshot{"t": s}}
	for i := range n {
		a := netip.AddrFrom4([4]byte{192, 0, byte(i >> 8), byte(i)})
		name := "lb-" + a.String()
		f := &Frontend{ID: FrontendID{"t", name, a, TCP, 80}, Pool: PoolID(name)}
		s.Frontends = append(s.Frontends, f)
		s.Pools[f.Pool] = &Pool{ID: f.Pool, Group: "nodes", Port: 80}
		p.Listeners = append(p.Listeners, &Listener{f.ID.Socket(), []FrontendID{f.ID}})
	}
	slices.SortFunc(s.Frontends, func(a, b *Frontend) int { return a.ID.Compare(b.ID) })
	return p, s
}

// BenchmarkDiff compares two Configs that differ in one of 10,000 frontends.
func BenchmarkDiff(b *testing.B) {
	p, s := largeConfig(10000)
	changed := *s
	changed.Frontends = slices.Clone(s.Frontends)
	f := *s.Frontends[5000]
	f.IdleTimeout = 1
	changed.Frontends[5000] = &f
	changed.Pools = maps.Clone(s.Pools)
	next := *p
	next.Listeners = slices.Clone(p.Listeners)
	next.Tenants = map[TenantID]*Snapshot{"t": &changed}
	b.ReportAllocs()
	for b.Loop() {
		if c := Diff(p, &next); len(c.Frontends) != 1 {
			b.Fatal(c)
		}
	}
}
