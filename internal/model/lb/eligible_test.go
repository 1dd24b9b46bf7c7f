package lb

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func TestEligible(t *testing.T) {
	check := Check{Kind: CheckTCP, Port: 80, Interval: time.Second, Timeout: time.Second, Rise: 2, Fall: 2}
	a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
	bad := func(addrs ...netip.Addr) Health {
		v := HealthStatuses{}
		for _, x := range addrs {
			v[x] = Unhealthy
		}
		return Health{check: v}
	}
	serving := func(addr netip.Addr, w int) Target { return Target{UID: addr.String(), Address: addr, Weight: w} }
	draining := func(addr netip.Addr) Target {
		return Target{UID: addr.String(), Address: addr, Weight: 1, Draining: true}
	}
	for name, tt := range map[string]struct {
		targets []Target
		check   Check
		open    bool
		health  Health
		want    []netip.Addr
	}{
		"all":                             {[]Target{serving(a, 1), serving(b, 1)}, check, true, nil, []netip.Addr{a, b}},
		"none":                            {nil, check, true, nil, nil},
		"unhealthy is excluded":           {[]Target{serving(a, 1), serving(b, 1)}, check, true, bad(a), []netip.Addr{b}},
		"all unhealthy, fails open":       {[]Target{serving(a, 1), serving(b, 1)}, check, true, bad(a, b), []netip.Addr{a, b}},
		"all unhealthy, fails closed":     {[]Target{serving(a, 1), serving(b, 1)}, check, false, bad(a, b), nil},
		"draining is excluded":            {[]Target{draining(a), serving(b, 1)}, check, true, nil, []netip.Addr{b}},
		"fail-open excludes draining":     {[]Target{draining(a), serving(b, 1)}, check, true, bad(b), []netip.Addr{b}},
		"all draining":                    {[]Target{draining(a), draining(b)}, check, true, nil, nil},
		"weight 0 is excluded":            {[]Target{serving(a, 0), serving(b, 1)}, check, true, nil, []netip.Addr{b}},
		"fail-open excludes weight 0":     {[]Target{serving(a, 0), serving(b, 1)}, check, true, bad(b), []netip.Addr{b}},
		"all have weight 0":               {[]Target{serving(a, 0), serving(b, 0)}, check, true, nil, []netip.Addr{a, b}},
		"all non-draining have weight 0":  {[]Target{serving(a, 0), draining(b)}, check, true, nil, []netip.Addr{a}},
		"health check disabled":           {[]Target{serving(a, 1)}, Check{Kind: CheckNone}, false, bad(a), []netip.Addr{a}},
		"other check's status is ignored": {[]Target{serving(a, 1)}, Check{Kind: CheckTCP, Port: 81}, false, bad(a), []netip.Addr{a}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []netip.Addr
			for _, m := range Eligible(&Group{Targets: tt.targets}, &Pool{Check: tt.check, FailOpen: tt.open}, tt.health) {
				got = append(got, m.Address)
			}
			if !slices.Equal(got, tt.want) {
				t.Errorf("got %v, want %v", got, tt.want)
			}
		})
	}
}

func TestEligibleByZone(t *testing.T) {
	check := Check{Kind: CheckTCP, Port: 80, Interval: time.Second, Timeout: time.Second, Rise: 2, Fall: 2}
	target := func(n byte, zone string, weight int) Target {
		a := netip.AddrFrom4([4]byte{10, 0, 0, n})
		return Target{UID: a.String(), Address: a, Zone: zone, Weight: weight}
	}
	draining := target(2, "near", 1)
	draining.Draining = true
	for name, tt := range map[string]struct {
		targets   []Target
		zone      string
		closed    bool
		unhealthy string // last octets of the unhealthy addresses
		want      string
	}{
		"no zone":                     {[]Target{target(1, "far", 1), target(2, "near", 1), target(3, "", 1)}, "", false, "", "123"},
		"local zone is preferred":     {[]Target{target(1, "far", 1), target(2, "near", 1), target(3, "", 1), target(4, "near", 1)}, "near", false, "", "24"},
		"none in the zone":            {[]Target{target(1, "far", 1), target(3, "", 1)}, "near", false, "", "13"},
		"one local target unhealthy":  {[]Target{target(1, "far", 1), target(2, "near", 1), target(4, "near", 1)}, "near", false, "2", "4"},
		"all local targets unhealthy": {[]Target{target(1, "far", 1), target(2, "near", 1)}, "near", false, "2", "1"},
		"local target draining":       {[]Target{target(1, "far", 1), draining}, "near", false, "", "1"},
		"local target has weight 0":   {[]Target{target(1, "far", 1), target(2, "near", 0)}, "near", false, "", "1"},
		"all have weight 0":           {[]Target{target(1, "far", 0), target(2, "near", 0)}, "near", false, "", "2"},
		"fail-open ignores zones":     {[]Target{target(1, "far", 1), target(2, "near", 1)}, "near", false, "12", "12"},
		"all unhealthy, fails closed": {[]Target{target(1, "far", 1), target(2, "near", 1)}, "near", true, "12", ""},
	} {
		t.Run(name, func(t *testing.T) {
			h := Health{check: {}}
			for _, c := range tt.unhealthy {
				h[check][netip.AddrFrom4([4]byte{10, 0, 0, byte(c - '0')})] = Unhealthy
			}
			got := ""
			for _, m := range Eligible(&Group{Targets: tt.targets}, &Pool{Check: check, FailOpen: !tt.closed, Zone: tt.zone}, h) {
				got += m.UID[len(m.UID)-1:]
			}
			if got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
		})
	}
}

func TestEligibleExcludesDrainingTargets(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		g := &Group{Targets: drawTargets(t, 6)}
		p := &Pool{Check: drawCheck(t), FailOpen: rapid.Bool().Draw(t, "open")}
		health := Health{p.Check: {}}
		for _, m := range g.Targets {
			health[p.Check][m.Address] = rapid.SampledFrom([]HealthStatus{Unchecked, Healthy, Unhealthy}).Draw(t, "status")
		}
		got := Eligible(g, p, health)
		at := 0
		for _, m := range got {
			if m.Draining {
				t.Fatalf("Eligible returned draining target %v", m)
			}
			i := slices.Index(g.Targets[at:], m)
			if i < 0 {
				t.Fatalf("Eligible returned target %v out of order", m)
			}
			at += i + 1
		}
		serving := slices.ContainsFunc(g.Targets, func(m Target) bool { return !m.Draining })
		if p.FailOpen && serving && len(got) == 0 {
			t.Fatal("got no eligible targets although the pool fails open")
		}
	})
}
