package translate

import (
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"testing"

	"fairlead.dev/fairlead/internal/model/lb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"
)

// flatConfig is a Config without pointers, for comparison and printing.
type flatConfig struct {
	Listeners  []lb.Listener
	Frontends  map[string][]lb.Frontend
	Pools      map[string]lb.Pool
	Groups     map[string]lb.Group
	Problems   map[string][]lb.Problem
	Rejected   map[string][]lb.Problem
	Unresolved map[string][]lb.UnresolvedTarget
	Forbidden  map[string][]lb.ForbiddenTarget
}

func flatten(p *lb.Config) flatConfig {
	s := flatConfig{
		Frontends: map[string][]lb.Frontend{}, Pools: map[string]lb.Pool{},
		Groups: map[string]lb.Group{}, Problems: map[string][]lb.Problem{}, Rejected: map[string][]lb.Problem{}, Unresolved: map[string][]lb.UnresolvedTarget{},
		Forbidden: map[string][]lb.ForbiddenTarget{},
	}
	for _, l := range p.Listeners {
		s.Listeners = append(s.Listeners, *l)
	}
	for id, x := range p.Tenants {
		n := string(id)
		s.Frontends[n] = []lb.Frontend{}
		for _, f := range x.Frontends {
			s.Frontends[n] = append(s.Frontends[n], *f)
		}
		for k, v := range x.Pools {
			s.Pools[fmt.Sprint(id, " ", k)] = *v
		}
		for k, v := range x.Groups {
			s.Groups[fmt.Sprint(id, " ", k)] = *v
		}
		s.Problems[n] = append([]lb.Problem{}, x.Problems...)
		s.Rejected[n] = append([]lb.Problem{}, x.Rejected...)
		s.Unresolved[n] = append([]lb.UnresolvedTarget{}, x.Unresolved...)
		s.Forbidden[n] = append([]lb.ForbiddenTarget{}, x.Forbidden...)
	}
	return s
}

// checkInvariants fails the test if p violates an invariant of lb.Config.
func checkInvariants(t rapid.TB, p *lb.Config) {
	frontends := 0
	for id, s := range p.Tenants {
		if len(s.Frontends)+len(s.Problems)+len(s.Rejected) == 0 {
			t.Fatalf("an empty Snapshot of %s", id)
		}
		if !slices.IsSortedFunc(s.Frontends, func(a, b *lb.Frontend) int { return a.ID.Compare(b.ID) }) {
			t.Fatalf("frontends of %s are not sorted", id)
		}
		if !slices.IsSortedFunc(s.Problems, lb.Problem.Compare) || !slices.IsSortedFunc(s.Rejected, lb.Problem.Compare) {
			t.Fatalf("problems of %s are not sorted", id)
		}
		frontends += len(s.Frontends)
		pools, groups := map[lb.PoolID]bool{}, map[lb.GroupID]bool{}
		if !slices.IsSortedFunc(s.Unresolved, lb.UnresolvedTarget.Compare) {
			t.Fatalf("unresolved targets of %s are not sorted", id)
		}
		for _, f := range s.Frontends {
			pool := s.Pools[f.Pool]
			checkSources(t, f)
			if family, _, ok := parseGroupID(pool.Group); !ok || family != familyOf(f.ID.Address) {
				t.Fatalf("%s: %+v sends to another family: %+v", id, f, pool)
			}
			if f.ID.Tenant != id || pool == nil || s.Groups[pool.Group] == nil {
				t.Fatalf("%s: %+v with pool %+v", id, f, pool)
			}
			pools[f.Pool], groups[pool.Group] = true, true
		}
		if len(pools) != len(s.Pools) || len(groups) != len(s.Groups) {
			t.Fatalf("%s has %d pools and %d groups, its frontends need %d and %d", id, len(s.Pools), len(s.Groups), len(pools), len(groups))
		}
		for gid, g := range s.Groups {
			keys := map[lb.TargetKey]bool{}
			family, _, _ := parseGroupID(gid)
			for _, m := range g.Targets {
				if keys[m.Key()] || familyOf(m.Address) != family || m.Address.Is4In6() {
					t.Fatalf("%s: duplicate or invalid target %+v in %s", id, m, gid)
				}
				keys[m.Key()] = true
			}
			if !slices.IsSortedFunc(g.Targets, func(a, b lb.Target) int { return a.Key().Compare(b.Key()) }) {
				t.Fatalf("%s: targets of %s are not sorted", id, gid)
			}
		}
	}
	sockets := map[lb.Socket]bool{}
	for i, l := range p.Listeners {
		if sockets[l.Socket] {
			t.Fatalf("duplicate listener %s", l.Socket)
		}
		sockets[l.Socket] = true
		if i > 0 && p.Listeners[i-1].Socket.Compare(l.Socket) >= 0 {
			t.Fatal("listeners are not sorted")
		}
		for _, id := range l.Frontends {
			s := p.Tenants[id.Tenant]
			if s == nil {
				t.Fatalf("listener %s refers to an unknown tenant", l.Socket)
			}
			if _, ok := findFrontend(s, id); !ok || id.Socket() != l.Socket {
				t.Fatalf("listener %s refers to missing or mismatched frontend %v", l.Socket, id)
			}
			frontends--
		}
	}
	if frontends != 0 {
		t.Fatalf("%d frontends without a listener", frontends)
	}
}

// checkSources verifies that the source ranges match the frontend's IP family and are masked,
// sorted and disjoint.
func checkSources(t rapid.TB, f *lb.Frontend) {
	for i, p := range f.Sources {
		if p != p.Masked() || familyOf(p.Addr()) != familyOf(f.ID.Address) || p.Bits() == 0 {
			t.Fatalf("sources of %v: %v", f.ID, f.Sources)
		}
		if i > 0 && (f.Sources[i-1].Overlaps(p) || f.Sources[i-1].Addr().Compare(p.Addr()) >= 0) {
			t.Fatalf("sources of %v: %v", f.ID, f.Sources)
		}
	}
}

func drawHub(t *rapid.T, upper int) hub {
	h := hub{}
	if rapid.Bool().Draw(t, "start valid") {
		h = validHub()
	}
	for range rapid.IntRange(0, upper).Draw(t, "objects") {
		o := drawObject(t)
		h[keyOf(o)] = o
	}
	return h
}

func TestBuildIgnoresInputOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := drawHub(t, 30)
		opts := Options{ProxyPool: "edge", Zone: "east", Check: drawCheck(t)}
		keys := slices.Sorted(maps.Keys(h))
		names := drawNames(t)
		whole := func(keys []string) *lb.Config {
			o := h.objects(keys)
			o.Names = names
			return Build(o, opts)
		}
		a := whole(keys)
		checkInvariants(t, a)
		b := whole(rapid.Permutation(keys).Draw(t, "permuted"))
		if x, y := flatten(a), flatten(b); !reflect.DeepEqual(x, y) {
			t.Fatalf("got  %+v\nthen %+v", x, y)
		}
	})
}

func TestIncrementalBuildMatchesFullBuild(t *testing.T) { rapid.Check(t, checkIncrementalBuild) }

func checkIncrementalBuild(t *rapid.T) {
	opts := Options{ProxyPool: "edge", Check: drawCheck(t)}
	b := New(opts)
	h := drawHub(t, 0)
	for _, o := range h {
		b.Set(o)
	}
	last := b.Config()
	var names map[string][]netip.Addr
	for range rapid.IntRange(0, 40).Draw(t, "steps") {
		o := drawObject(t)
		switch n := rapid.IntRange(0, 10).Draw(t, "step"); {
		case n == 10:
			names = drawNames(t)
			b.SetNames(names)
		case n < 7:
			h[keyOf(o)] = o
			b.Set(o)
		case n < 9:
			delete(h, keyOf(o))
			b.Delete(o)
		default: // Simulate applying the current configuration.
			opts.LastGood = b.Config()
			b.SetLastGood(opts.LastGood)
			last = opts.LastGood
		}
		if !rapid.Bool().Draw(t, "build") {
			continue
		}
		p := b.Config()
		checkInvariants(t, p)
		objects := h.objects(slices.Sorted(maps.Keys(h)))
		objects.Names = names
		whole := New(opts)
		want := whole.setAll(objects)
		if x, y := b.Names(), whole.Names(); !maps.EqualFunc(x, y, slices.Equal[[]string]) {
			t.Fatalf("got DNS names %v from the incremental build, want %v", x, y)
		}
		if x, y := flatten(p), flatten(want); !reflect.DeepEqual(x, y) {
			t.Fatalf("incremental build: %+v\nfull build:        %+v", x, y)
		}
		if c := lb.Diff(p, want); len(c.Permissions) > 0 {
			t.Fatalf("permissions differ from those of the full build: %+v", c.Permissions)
		}
		if c := lb.Diff(last, p); p != last && c.Empty() && reflect.DeepEqual(flatten(last), flatten(p)) {
			t.Fatal("got a new Config with identical contents, want the same pointer")
		}
		if b.Config() != p {
			t.Fatal("got a new Config without any update, want the same pointer")
		}
		last = p
	}
}

// lb.Diff relies on pointer equality to skip unchanged parts.
func TestUnchangedPartsKeepPointers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := New(Options{ProxyPool: "edge"})
		for _, o := range drawHub(t, 30) {
			b.Set(o)
		}
		old := b.Config()
		b.Set(drawObject(t))
		next := b.Config()
		for id, s := range next.Tenants {
			previous := old.Tenants[id]
			if previous == nil {
				continue
			}
			for _, f := range s.Frontends {
				if at, ok := findFrontend(previous, f.ID); ok && previous.Frontends[at] != f && previous.Frontends[at].Equal(f) {
					t.Fatalf("%v is unchanged but has a new pointer", f.ID)
				}
			}
			for k, p := range s.Pools {
				if o := previous.Pools[k]; o != nil && o != p && o.Equal(p) {
					t.Fatalf("%v is unchanged but has a new pointer", k)
				}
			}
			for k, g := range s.Groups {
				if o := previous.Groups[k]; o != nil && o != g && o.Equal(g) {
					t.Fatalf("%v is unchanged but has a new pointer", k)
				}
			}
		}
	})
}

// Adding a LoadBalancer, even an invalid one, must not change the frontends of the others.
func TestInvalidLoadBalancerDoesNotAffectOthers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		h := drawHub(t, 30)
		opts := Options{ProxyPool: "edge"}
		before := Build(h.objects(slices.Sorted(maps.Keys(h))), opts)
		var o metav1.Object = drawLoadBalancer(t)
		h[keyOf(o)] = o
		after := Build(h.objects(slices.Sorted(maps.Keys(h))), opts)
		others := func(p *lb.Config) map[lb.FrontendID]lb.Frontend {
			out := map[lb.FrontendID]lb.Frontend{}
			for _, s := range p.Tenants {
				for _, f := range s.Frontends {
					if string(f.ID.Tenant) != o.GetNamespace() || f.ID.LoadBalancer != o.GetName() {
						out[f.ID] = *f
					}
				}
			}
			return out
		}
		if a, b := others(before), others(after); !reflect.DeepEqual(a, b) {
			t.Fatalf("before %+v\nafter  %+v", a, b)
		}
	})
}
