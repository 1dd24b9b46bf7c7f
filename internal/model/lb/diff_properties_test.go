package lb_test

import (
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	"fairlead.dev/fairlead/test/framework/lbchanges"
	"pgregory.net/rapid"
)

// flatConfig is a Config without pointers, for comparing and printing.
type flatConfig struct {
	Listeners []lb.Listener
	Frontends map[lb.FrontendID]lb.Frontend
	Pools     map[lb.TenantID]map[lb.PoolID]lb.Pool
	Groups    map[lb.TenantID]map[lb.GroupID]lb.Group
	Health    map[lb.Probe]lb.HealthStatus
}

func flatten(p *lb.Config) flatConfig {
	s := flatConfig{
		Frontends: map[lb.FrontendID]lb.Frontend{}, Pools: map[lb.TenantID]map[lb.PoolID]lb.Pool{},
		Groups: map[lb.TenantID]map[lb.GroupID]lb.Group{}, Health: map[lb.Probe]lb.HealthStatus{},
	}
	for _, l := range p.Listeners {
		s.Listeners = append(s.Listeners, *l)
	}
	for id, t := range p.Tenants {
		s.Pools[id], s.Groups[id] = map[lb.PoolID]lb.Pool{}, map[lb.GroupID]lb.Group{}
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
			s.Health[lb.Probe{Check: c, Address: a}] = status
		}
	}
	return s
}

func TestDiffRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		old, next := lb.DrawConfig(t), lb.DrawConfig(t)
		before := flatten(old)
		c := lb.Diff(old, next)
		got := lbchanges.Apply(c, old)
		if want := flatten(next); !reflect.DeepEqual(flatten(got), want) {
			t.Fatalf("got %+v\nwant %+v", flatten(got), want)
		}
		if !reflect.DeepEqual(flatten(old), before) {
			t.Fatal("Apply modified the old Config")
		}
		if again := lb.Diff(got, next); !again.Empty() {
			t.Fatalf("got diff %+v after Apply, want none", again)
		}
		if c.Empty() != reflect.DeepEqual(before, flatten(next)) {
			t.Fatalf("Empty() = %v, which disagrees with a deep comparison", c.Empty())
		}
	})
}

func TestDiffIsSortedAndMinimal(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := lb.Diff(lb.DrawConfig(t), lb.DrawConfig(t))
		if !slices.IsSortedFunc(c.Frontends, func(a, b lb.FrontendChange) int { return a.ID.Compare(b.ID) }) ||
			!slices.IsSortedFunc(c.Listeners, func(a, b lb.ListenerChange) int { return a.Socket.Compare(b.Socket) }) ||
			!slices.IsSortedFunc(c.Health, func(a, b lb.HealthChange) int { return a.Probe.Compare(b.Probe) }) {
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
		p := lb.DrawConfig(t)
		if c := lb.Diff(p, p); !c.Empty() {
			t.Fatalf("Diff(p, p) = %+v, want no changes", c)
		}
		added := lb.Diff(nil, p)
		if got := lbchanges.Apply(added, nil); !reflect.DeepEqual(flatten(got), flatten(p)) {
			t.Fatalf("applying lb.Diff(nil, p): got %+v, want p", flatten(got))
		}
		gone := lb.Diff(p, nil)
		if got := lbchanges.Apply(gone, p); !reflect.DeepEqual(flatten(got), flatten(&lb.Config{})) {
			t.Fatalf("applying lb.Diff(p, nil): got %+v, want an empty lb.Config", flatten(got))
		}
	})
}
