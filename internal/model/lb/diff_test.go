package lb

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// flatConfig is a Config without pointers, for comparing and printing.
type flatConfig struct {
	Listeners []Listener
	Frontends map[FrontendID]Frontend
	Pools     map[TenantID]map[PoolID]Pool
	Groups    map[TenantID]map[GroupID]Group
	Health    map[Probe]HealthStatus
}

func flatten(p *Config) flatConfig {
	s := flatConfig{
		Frontends: map[FrontendID]Frontend{}, Pools: map[TenantID]map[PoolID]Pool{},
		Groups: map[TenantID]map[GroupID]Group{}, Health: map[Probe]HealthStatus{},
	}
	for _, l := range p.Listeners {
		s.Listeners = append(s.Listeners, *l)
	}
	for id, t := range p.Tenants {
		s.Pools[id], s.Groups[id] = map[PoolID]Pool{}, map[GroupID]Group{}
		for _, f := range t.Frontends {
			s.Frontends[f.ID] = *f
		}
		for k, v := range t.Pools {
			s.Pools[id][k] = *v
		}
		for k, v := range t.Groups {
			s.Groups[id][k] = *v
		}
	}
	for c, v := range p.Health {
		for a, status := range v {
			s.Health[Probe{c, a}] = status
		}
	}
	return s
}

func TestDiffRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		old, next := drawConfig(t), drawConfig(t)
		before := flatten(old)
		c := Diff(old, next)
		got := c.ApplyTo(old)
		if want := flatten(next); !reflect.DeepEqual(flatten(got), want) {
			t.Fatalf("got %+v\nwant %+v", flatten(got), want)
		}
		if !reflect.DeepEqual(flatten(old), before) {
			t.Fatal("ApplyTo modified the old Config")
		}
		if again := Diff(got, next); !again.Empty() {
			t.Fatalf("got diff %+v after ApplyTo, want none", again)
		}
		if c.Empty() != reflect.DeepEqual(before, flatten(next)) {
			t.Fatalf("Empty() = %v, which disagrees with a deep comparison", c.Empty())
		}
	})
}

func TestDiffIsSortedAndMinimal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Diff(drawConfig(t), drawConfig(t))
		if !slices.IsSortedFunc(c.Frontends, func(a, b FrontendChange) int { return a.ID.Compare(b.ID) }) ||
			!slices.IsSortedFunc(c.Listeners, func(a, b ListenerChange) int { return a.Socket.Compare(b.Socket) }) ||
			!slices.IsSortedFunc(c.Health, func(a, b HealthChange) int { return a.Probe.Compare(b.Probe) }) {
			t.Fatalf("changes are not sorted: %+v", c)
		}
		for _, g := range c.Groups {
			if g.Old != nil && g.New != nil && len(g.Targets) == 0 {
				t.Fatalf("diff lists group %s without a target change: %+v", g.ID, g)
			}
			for _, m := range g.Targets {
				if m.Old != nil && m.New != nil && *m.Old == *m.New {
					t.Fatalf("diff lists unchanged target %v", m.Key)
				}
			}
		}
		for _, h := range c.Health {
			if h.Old == h.New {
				t.Fatalf("diff lists an unchanged health status: %+v", h)
			}
		}
	})
}

func TestDiffWithNilOrIdenticalConfig(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := drawConfig(t)
		if c := Diff(p, p); !c.Empty() {
			t.Fatalf("Diff(p, p) = %+v, want no changes", c)
		}
		added := Diff(nil, p)
		if got := added.ApplyTo(nil); !reflect.DeepEqual(flatten(got), flatten(p)) {
			t.Fatalf("applying Diff(nil, p): got %+v, want p", flatten(got))
		}
		gone := Diff(p, nil)
		if got := gone.ApplyTo(p); !reflect.DeepEqual(flatten(got), flatten(&Config{})) {
			t.Fatalf("applying Diff(p, nil): got %+v, want an empty Config", flatten(got))
		}
	})
}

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
