package lifecycle

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// These invariants must hold for any sequence of events and manager crashes:
//
//   - No target is reported as removed while it may have traffic.
//   - No hook is released early, except in the documented cases.
//   - No Machine starts serving before it has the hook.
//   - An inferred cause never drains the last active target.
//
// Once all proxies respond or are fenced, every removal must complete and writes must stop.
func TestMembersUnderAnyEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := LoadBalancer{
			Hooked: rapid.IntRange(0, 4).Draw(t, "hooked") > 0, MaxWait: 10 * time.Minute, Release: rapid.Bool().Draw(t, "release"),
		}
		w := newWorld(l, rapid.IntRange(1, 4).Draw(t, "machines"), rapid.IntRange(1, 3).Draw(t, "proxies"))
		var history []string
		for range rapid.IntRange(0, 120).Draw(t, "events") {
			history = append(history, w.event(t))
			if len(w.breaches) > 0 {
				t.Fatalf("%v\nafter %v", w.breaches, history)
			}
		}
		w.settle()
		if len(w.breaches) > 0 {
			t.Fatalf("at the end: %v\nafter %v", w.breaches, history)
		}
	})
}

// event applies a random event and returns its description.
func (w *world) event(t *rapid.T) string {
	m := w.machines[rapid.IntRange(0, len(w.machines)-1).Draw(t, "machine")]
	i := rapid.IntRange(0, len(w.proxies)-1).Draw(t, "proxy")
	// Routine manager and proxy events are repeated to make them more likely.
	kind := rapid.SampledFrom([]string{
		"manager", "manager", "manager", "manager", "stops", "stops", "apply", "apply", "apply", "report", "report", "report", "end", "healthy", "healthy",
		"unhealthy", "delete", "disable", "enable", "updating", "updated", "deselect", "select", "addresses", "addressless", "dead", "remediated", "remediated", "dropped", "unhooked",
		"pass", "clusterapi", "clusterapi", "freeze", "unfreeze", "unreachable", "back", "fence", "lost", "leaving", "clusterleaving", "recreate", "rejectwrites", "acceptwrites",
	}).Draw(t, "event")
	switch kind {
	case "manager":
		w.step(1 << 20)
	case "stops":
		w.step(rapid.IntRange(0, 6).Draw(t, "writes"))
	case "apply":
		w.apply(i)
	case "report":
		w.report(i)
	case "end":
		w.end(i)
	case "healthy", "unhealthy":
		w.proxies[i].healthy[slices.Index(w.machines, m)] = kind == "healthy"
	case "delete":
		m.Deleting = true
	case "disable", "enable":
		m.Disabled = kind == "disable"
	case "updating", "updated":
		m.Cause = map[string]Cause{"updating": InPlaceUpdate, "updated": NoCause}[kind]
	case "deselect", "select":
		m.Selected = kind == "select"
	case "addresses", "addressless":
		m.Addressed = kind == "addresses"
	case "dead", "remediated":
		m.Dead = m.exists
		m.Deleting = m.Deleting || kind == "remediated"
	case "dropped": // A user removes the TargetGroup entry, unless it is the only remaining record of traffic.
		if was := m.Placed; was != Absent {
			if m.Placed = Absent; w.sends(m) && !m.Hook && slices.Contains([]State{"", Waiting, Removed, Disabled}, m.Was) {
				m.Placed = was
			} else {
				w.version++
			}
		}
	case "unhooked": // A user removes the hook.
		if !w.sends(m) {
			m.Hook = false
		}
	case "pass":
		w.pass(4 * time.Minute)
	case "clusterapi":
		w.clusterAPI()
	case "freeze", "unfreeze":
		w.l.Frozen = map[string]string{"freeze": "paused", "unfreeze": ""}[kind]
	case "rejectwrites", "acceptwrites":
		w.refuses = kind == "rejectwrites"
	case "unreachable", "back":
		w.proxies[i].silent = kind == "unreachable"
	case "fence":
		if w.proxies[i].silent {
			w.fence(i)
		}
	case "lost": // clusterctl move drops the status but keeps hooks, which are annotations.
		if w.l.Hooked && m.Placed != Absent {
			m.Was, m.untold = "", true
		}
	case "leaving":
		w.l.Leaving = w.l.Leaving || rapid.IntRange(0, 9).Draw(t, "chance") == 0
	case "clusterleaving":
		w.l.ClusterLeaving = w.l.ClusterLeaving || rapid.IntRange(0, 9).Draw(t, "chance") == 0
	case "recreate": // A new Machine replaces a deleted one.
		if !m.exists && m.Placed == Absent && !w.sends(m) {
			m.exists, m.Member = true, Member{Name: m.Name, Selected: true, Addressed: true}
		}
	}
	return fmt.Sprintf("%s(%s,%d)", kind, m.Name, i)
}

// settle runs the model without faults until it converges, and checks the final state.
func (w *world) settle() {
	w.l.Frozen, w.refuses = "", false
	for i, p := range w.proxies {
		if p.silent {
			w.fence(i)
		}
	}
	writes := 0
	for range 40 {
		writes = w.step(1 << 20)
		w.clusterAPI()
		for i := range w.proxies {
			w.apply(i)
			w.end(i)
			w.report(i)
		}
		w.pass(time.Minute)
	}
	if writes > 0 {
		w.breach("got %d writes in steady state, want 0", writes)
	}
	for _, m := range w.machines {
		switch leaves := m.leaves(w.l); {
		case m.exists && m.Deleting:
			w.breach("%s is still being deleted: state %s, hook %v", m.Name, m.Was, m.Hook)
		case !m.exists && m.Placed != Absent:
			w.breach("%s is deleted but still in the TargetGroup", m.Name)
		case m.exists && leaves && (m.Hook || m.Was != Removed):
			w.breach("%s should be removed, but has state %s, hook %v", m.Name, m.Was, m.Hook)
		case m.exists && leaves && !w.l.Leaving && m.Placed != Absent:
			w.breach("%s is deselected but still in the TargetGroup", m.Name)
		case m.exists && !leaves && w.l.Hooked && !w.l.ClusterLeaving && m.Placed == serving && !m.Hook:
			w.breach("%s serves without its hook", m.Name)
		}
	}
}

// An unreachable proxy blocks Machine deletion until maxWait with the Release policy, and until the
// proxy is fenced with the Block policy.
func TestASilentProxyHoldsAMachineNoLongerThanThePolicySays(t *testing.T) {
	for _, release := range []bool{true, false} {
		l := hooked
		l.Release = release
		w := newWorld(l, 2, 2)
		round := func(n int) {
			for range n {
				w.step(1 << 20)
				w.clusterAPI()
				for i, p := range w.proxies {
					p.healthy[0], p.healthy[1] = true, true
					w.apply(i)
					w.end(i)
					w.report(i)
				}
			}
		}
		round(5)
		m := w.machines[0]
		if m.Was != Active || !m.Hook {
			t.Fatalf("release %v: got state %s, hook %v; want active with a hook", release, m.Was, m.Hook)
		}
		w.proxies[1].silent = true
		m.Deleting = true
		w.pass(9 * time.Minute)
		if round(5); !m.exists || !m.Hook || m.Was != Removing {
			t.Fatalf("release %v: got state %s, hook %v before maxWait; want removing with a hook", release, m.Was, m.Hook)
		}
		w.pass(time.Hour)
		if round(5); m.exists == release {
			t.Fatalf("release %v: Machine exists after maxWait = %v, want %v", release, m.exists, !release)
		}
		w.fence(1)
		if round(5); m.exists {
			t.Errorf("release %v: Machine still exists after the proxy was fenced", release)
		}
		if len(w.breaches) > 0 {
			t.Error(w.breaches)
		}
	}
}
