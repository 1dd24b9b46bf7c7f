package provider

import (
	"fmt"
	"slices"
	"testing"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/sdk/contract"
	"pgregory.net/rapid"
)

// fakeLoadBalancer applies target changes one at a time, under the control of the test.
type fakeLoadBalancer struct {
	desired []Target
	targets map[string]TargetHealth
	open    map[string]int64
}

func (w *fakeLoadBalancer) describe(counts bool) []TargetState {
	var out []TargetState
	for a, p := range w.targets {
		m := TargetState{Address: a, Health: p}
		if n := w.open[a]; counts {
			m.Connections = &n
		}
		out = append(out, m)
	}
	return out
}

func (w *fakeLoadBalancer) apply(a string) {
	i := slices.IndexFunc(w.desired, func(m Target) bool { return m.Address == a })
	switch {
	case i < 0:
		delete(w.targets, a)
		w.open[a] = 0
	case w.desired[i].Draining:
		w.targets[a] = TargetDraining
	default:
		w.targets[a] = TargetActive
	}
}

// For any order of events, a target must not be reported as removed or disabled while the load
// balancer can still send it connections. Open connections must survive until the drain timeout,
// and the load balancer must end up with the desired targets.
func TestPlanRemovesTargetsOnlyAfterDrain(t *testing.T) {
	const settle, drain = 10 * time.Second, time.Minute
	rapid.Check(t, func(t *rapid.T) {
		addresses := []string{"10.0.0.1", "10.0.0.2"}
		w := &fakeLoadBalancer{targets: map[string]TargetHealth{}, open: map[string]int64{}}
		counts := rapid.Bool().Draw(t, "counts")
		now := time.Unix(1000, 0)
		stopped := map[string]time.Time{}
		lastNew := map[string]time.Time{}
		var before []clusterv1.TargetStatus
		targets := map[string]desiredTarget{}
		step := func() targetPlan {
			var list []desiredTarget
			for _, a := range addresses {
				if x, ok := targets[a]; ok {
					list = append(list, x)
				}
			}
			seen := w.describe(counts)
			p := plan(planInput{targets: list, complete: true, registered: seen, previousStatus: before, stopped: stopped, now: now, settle: settle, drainTimeout: drain})
			for _, s := range p.targets {
				if s.State != contract.StateRemoved && s.State != contract.StateDisabled {
					continue
				}
				if phase, present := w.targets[s.Address]; present {
					t.Fatalf("%s is reported as %s, but is %s at the provider", s.Address, s.State, phase)
				}
				if last, ok := lastNew[s.Address]; ok && now.Sub(last) < settle {
					t.Fatalf("%s is reported as %s only %s after it was last active", s.Address, s.State, now.Sub(last))
				}
			}
			for a, phase := range w.targets {
				desired := slices.ContainsFunc(p.want, func(m Target) bool { return m.Address == a })
				if !desired && (phase != TargetDraining || now.Sub(stopped[a]) < settle) {
					t.Fatalf("%s was deregistered too early, while %s", a, phase)
				}
				if !desired && w.open[a] > 0 && now.Sub(stopped[a]) < drain {
					t.Fatalf("%s was deregistered with %d open connections", a, w.open[a])
				}
			}
			w.desired, before = p.want, p.targets
			return p
		}
		for range 150 {
			a := rapid.SampledFrom(addresses).Draw(t, "address")
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 4:
				targets[a] = desiredTarget{Target: Target{Name: "m-" + a, Address: a, Weight: 1}, drainTimeout: drain}
			case 3:
				targets[a] = desiredTarget{Target: Target{Name: "m-" + a, Address: a, Weight: 1, Draining: true}, drainTimeout: drain, disabled: rapid.Bool().Draw(t, "disabled")}
			case 5:
				delete(targets, a)
			case 2:
				w.targets[a] = TargetActive // Simulate a manual change at the provider.
			case 7:
				w.open[a] = rapid.Int64Range(0, 2).Draw(t, "open")
			case 8:
				stopped = map[string]time.Time{} // Simulate a controller restart.
			case 6:
				now = now.Add(time.Duration(rapid.IntRange(1, 8).Draw(t, "seconds")) * time.Second)
			default:
				w.apply(a)
			}
			for a, p := range w.targets {
				if p == TargetActive {
					lastNew[a] = now
				}
			}
			step()
		}
		// Apply all changes and advance the clock so that the plan converges.
		var p targetPlan
		for range 10 {
			for _, a := range addresses {
				w.apply(a)
			}
			now = now.Add(drain)
			p = step()
		}
		if p.inProgress || targetsDiffer(p.want, w.describe(counts)) {
			t.Fatalf("plan did not converge: %+v with registered targets %v", p, w.targets)
		}
		for _, a := range addresses {
			x, ok := targets[a]
			if _, present := w.targets[a]; present != (ok && !x.Draining) {
				t.Fatalf("registered targets %v do not match desired target %s: %+v", w.targets, a, x)
			}
		}
	})
}

func TestPlan(t *testing.T) {
	serving := func(name, address string) desiredTarget {
		return desiredTarget{Target: Target{Name: name, Address: address, Weight: 1}}
	}
	leaving := func(name, address string) desiredTarget {
		x := serving(name, address)
		x.Draining = true
		return x
	}
	overQuota := func(x desiredTarget) desiredTarget {
		x.overQuota = true
		return x
	}
	for name, tc := range map[string]struct {
		input planInput
		// states holds name=state pairs. want holds addresses, prefixed with "-" if draining.
		states, want, unexpected []string
	}{
		"incomplete target list removes nothing": {
			input:  planInput{registered: []TargetState{{Address: "10.0.0.9", Health: TargetActive}}},
			want:   []string{"10.0.0.9"},
			states: nil,
		},
		"unknown address is kept while a target has no address": {
			input:  planInput{complete: true, targets: []desiredTarget{serving("a", "")}, registered: []TargetState{{Address: "10.0.0.9", Health: TargetActive}}},
			states: []string{"a=waiting"}, want: []string{"10.0.0.9"},
		},
		"unexpected target is drained": {
			input:  planInput{complete: true, targets: []desiredTarget{serving("a", "10.0.0.1")}, registered: []TargetState{{Address: "10.0.0.1", Health: TargetActive}, {Address: "10.0.0.9", Health: TargetActive}}},
			states: []string{"a=active", "10.0.0.9=removing"}, want: []string{"10.0.0.1", "-10.0.0.9"}, unexpected: []string{"10.0.0.9"},
		},
		"former target is not unexpected": {
			input: planInput{complete: true, previousStatus: []clusterv1.TargetStatus{{Name: "b", Address: "10.0.0.9", State: contract.StateActive}},
				registered: []TargetState{{Address: "10.0.0.9", Health: TargetActive}}},
			states: []string{"b=removing"}, want: []string{"-10.0.0.9"},
		},
		"duplicate address is registered once": {
			input:  planInput{complete: true, targets: []desiredTarget{leaving("old", "10.0.0.1"), serving("new", "10.0.0.1"), serving("twin", "10.0.0.1")}, registered: []TargetState{{Address: "10.0.0.1", Health: TargetUnhealthy}}},
			states: []string{"old=removing", "new=unhealthy", "twin=waiting"}, want: []string{"10.0.0.1"},
		},
		"unregistered target is removed immediately without settle time": {
			input:  planInput{complete: true, targets: []desiredTarget{leaving("a", "10.0.0.1")}},
			states: []string{"a=removed"},
		},
		"removed state survives a restart": {
			input: planInput{complete: true, settle: time.Hour, targets: []desiredTarget{leaving("a", "10.0.0.1")},
				previousStatus: []clusterv1.TargetStatus{{Name: "a", Address: "10.0.0.1", State: contract.StateRemoved}}},
			states: []string{"a=removed"},
		},
		"over-quota target is not added and does not block removals": {
			input:  planInput{complete: true, targets: []desiredTarget{serving("a", "10.0.0.1"), overQuota(serving("b", "10.0.0.2"))}, registered: []TargetState{{Address: "10.0.0.1", Health: TargetActive}, {Address: "10.0.0.9", Health: TargetActive}}},
			states: []string{"a=active", "b=waiting", "10.0.0.9=removing"}, want: []string{"10.0.0.1", "-10.0.0.9"}, unexpected: []string{"10.0.0.9"},
		},
		"registered over-quota target stays": {
			input:  planInput{complete: true, targets: []desiredTarget{serving("a", "10.0.0.1"), overQuota(serving("b", "10.0.0.2"))}, registered: []TargetState{{Address: "10.0.0.1", Health: TargetActive}, {Address: "10.0.0.2", Health: TargetUnhealthy}}},
			states: []string{"a=active", "b=unhealthy"}, want: []string{"10.0.0.1", "10.0.0.2"},
		},
		"over-quota target finishes draining": {
			input:  planInput{complete: true, targets: []desiredTarget{overQuota(serving("b", "10.0.0.2"))}, settle: time.Hour, registered: []TargetState{{Address: "10.0.0.2", Health: TargetDraining}}},
			states: []string{"b=removing"}, want: []string{"-10.0.0.2"},
		},
		"removal ignores an over-quota target with the same address": {
			input:  planInput{complete: true, targets: []desiredTarget{leaving("old", "10.0.0.1"), overQuota(serving("new", "10.0.0.1"))}},
			states: []string{"old=removed", "new=waiting"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			tc.input.stopped, tc.input.now = map[string]time.Time{}, time.Unix(1000, 0)
			p := plan(tc.input)
			var states, want []string
			for _, s := range p.targets {
				states = append(states, s.Name+"="+s.State)
			}
			for _, m := range p.want {
				if m.Draining {
					m.Address = "-" + m.Address
				}
				want = append(want, m.Address)
			}
			for what, x := range map[string][2][]string{"states": {states, tc.states}, "wanted": {want, tc.want}, "unexpected": {p.unexpected, tc.unexpected}} {
				if fmt.Sprint(x[0]) != fmt.Sprint(x[1]) {
					t.Errorf("%s = %v, want %v", what, x[0], x[1])
				}
			}
		})
	}
}

func TestMachineThatIsNotReadyServesOnlyWithoutAlternative(t *testing.T) {
	first := desiredTarget{Target: Target{Name: "first", Address: "10.0.0.1", Weight: 1}}
	second := desiredTarget{Target: Target{Name: "second", Address: "10.0.0.2", Weight: 1}, notReady: true}
	for name, c := range map[string]struct {
		first, second TargetHealth // "" if the target is not registered
		want          string
	}{
		"joins":                 {first: TargetActive, want: "absent"},
		"still works":           {first: TargetActive, second: TargetActive, want: "serving"},
		"restarts":              {first: TargetActive, second: TargetUnhealthy, want: "draining"},
		"the other one failed":  {first: TargetUnhealthy, want: "serving"},
		"is the first to start": {want: "serving"},
	} {
		in := planInput{targets: []desiredTarget{first, second}, complete: true, stopped: map[string]time.Time{}}
		for address, health := range map[string]TargetHealth{first.Address: c.first, second.Address: c.second} {
			if health != "" {
				in.registered = append(in.registered, TargetState{Address: address, Health: health})
			}
		}

		got := "absent"
		if want := plan(in).want; len(want) == 2 {
			got = "serving"
			if want[1].Draining {
				got = "draining"
			}
		}
		if got != c.want {
			t.Errorf("%s: the Machine is %s, want %s", name, got, c.want)
		}
	}
}

func TestPlanReportsWhyTargetIsUnhealthy(t *testing.T) {
	const cause = "The zone is not enabled."
	p := plan(planInput{
		targets:    []desiredTarget{{Target: Target{Name: "a", Address: "10.0.0.1"}}},
		registered: []TargetState{{Address: "10.0.0.1", Health: TargetUnhealthy, Message: cause}},
	})
	if len(p.targets) != 1 || p.targets[0].Message != cause {
		t.Errorf("got %+v, want one target with the message %q", p.targets, cause)
	}
}
