package targetstate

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
//   - No Machine loses its deletion hook while it has traffic, unless mayReleaseEarly allows it.
//   - No Machine starts serving before it has the hook.
//   - An in-place update never drains the last active target.
//
// Once all proxies respond or are out of service, every removal must complete and writes must stop.
func TestInvariantsUnderRandomEvents(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := LoadBalancer{
			HooksEnabled: rapid.IntRange(0, 4).Draw(t, "hooked") > 0, MaxWait: 10 * time.Minute, ReleaseOnMaxWait: rapid.Bool().Draw(t, "release"),
		}
		w := newModel(l, rapid.IntRange(1, 4).Draw(t, "machines"), rapid.IntRange(1, 3).Draw(t, "proxies"))
		var history []string
		for range rapid.IntRange(0, 120).Draw(t, "events") {
			history = append(history, w.event(t))
			if len(w.violations) > 0 {
				t.Fatalf("%v\nafter %v", w.violations, history)
			}
		}
		w.settle()
		if len(w.violations) > 0 {
			t.Fatalf("at the end: %v\nafter %v", w.violations, history)
		}
	})
}

// event applies a random event and returns its description.
func (w *model) event(t *rapid.T) string {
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
		w.closeConnections(i)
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
		m.HasAddress = kind == "addresses"
	case "dead", "remediated":
		m.MachineUnhealthy = m.exists
		m.Deleting = m.Deleting || kind == "remediated"
	case "dropped": // A user deletes the Machine's entry from the TargetGroup.
		if was := m.GroupState; was != Absent {
			m.GroupState = Absent
			if w.mayHaveTraffic(m) && !m.HasHook && slices.Contains([]State{"", Waiting, Removed, Disabled}, m.PreviousState) {
				m.GroupState = was
			} else {
				w.version++
			}
		}
	case "unhooked": // A user removes the Machine's deletion hook.
		if !w.mayHaveTraffic(m) {
			m.HasHook = false
		}
	case "pass":
		w.advance(4 * time.Minute)
	case "clusterapi":
		w.clusterAPI()
	case "freeze", "unfreeze":
		w.l.FrozenReason = map[string]string{"freeze": "paused", "unfreeze": ""}[kind]
	case "rejectwrites", "acceptwrites":
		w.rejectGroupWrites = kind == "rejectwrites"
	case "unreachable", "back":
		w.proxies[i].unreachable = kind == "unreachable"
	case "fence":
		if w.proxies[i].unreachable {
			w.markOutOfService(i)
		}
	case "lost": // clusterctl move drops the status but keeps hooks, which are annotations.
		if w.l.HooksEnabled && m.GroupState != Absent {
			m.PreviousState, m.statusStale = "", true
		}
	case "leaving":
		w.l.Deleting = w.l.Deleting || rapid.IntRange(0, 9).Draw(t, "chance") == 0
	case "clusterleaving":
		w.l.ClusterDeleting = w.l.ClusterDeleting || rapid.IntRange(0, 9).Draw(t, "chance") == 0
	case "recreate": // A new Machine replaces a deleted one.
		if !m.exists && m.GroupState == Absent && !w.mayHaveTraffic(m) {
			m.exists, m.Target = true, Target{Name: m.Name, Selected: true, HasAddress: true}
		}
	}
	return fmt.Sprintf("%s(%s,%d)", kind, m.Name, i)
}

// settle runs the model without faults until it converges, and checks the final state.
func (w *model) settle() {
	w.l.FrozenReason, w.rejectGroupWrites = "", false
	for i, p := range w.proxies {
		if p.unreachable {
			w.markOutOfService(i)
		}
	}
	writes := 0
	for range 40 {
		writes = w.step(1 << 20)
		w.clusterAPI()
		for i := range w.proxies {
			w.apply(i)
			w.closeConnections(i)
			w.report(i)
		}
		w.advance(time.Minute)
	}
	if writes > 0 {
		w.addViolation("got %d writes in steady state, want 0", writes)
	}
	for _, m := range w.machines {
		switch leaves := m.shouldRemove(w.l); {
		case m.exists && m.Deleting:
			w.addViolation("%s is still being deleted: state %s, hook %v", m.Name, m.PreviousState, m.HasHook)
		case !m.exists && m.GroupState != Absent:
			w.addViolation("%s is deleted but still in the TargetGroup", m.Name)
		case m.exists && leaves && (m.HasHook || m.PreviousState != Removed):
			w.addViolation("%s should be removed, but has state %s, hook %v", m.Name, m.PreviousState, m.HasHook)
		case m.exists && leaves && !w.l.Deleting && m.GroupState != Absent:
			w.addViolation("%s is deselected but still in the TargetGroup", m.Name)
		case m.exists && !leaves && w.l.HooksEnabled && !w.l.ClusterDeleting && m.GroupState == serving && !m.HasHook:
			w.addViolation("%s serves without its hook", m.Name)
		}
	}
}

// An unreachable proxy cannot confirm a drain, so it blocks Machine deletion. If onMaxWait is
// Release, deletion continues after maxWait. If it is Block, deletion waits until the proxy is
// marked out of service.
func TestMaxWaitPolicyWithUnreachableProxy(t *testing.T) {
	for _, release := range []bool{true, false} {
		l := hooked
		l.ReleaseOnMaxWait = release
		w := newModel(l, 2, 2)
		round := func(n int) {
			for range n {
				w.step(1 << 20)
				w.clusterAPI()
				for i, p := range w.proxies {
					p.healthy[0], p.healthy[1] = true, true
					w.apply(i)
					w.closeConnections(i)
					w.report(i)
				}
			}
		}
		round(5)
		m := w.machines[0]
		if m.PreviousState != Active || !m.HasHook {
			t.Fatalf("release %v: got state %s, hook %v; want active with a hook", release, m.PreviousState, m.HasHook)
		}
		w.proxies[1].unreachable = true
		m.Deleting = true
		w.advance(9 * time.Minute)
		if round(5); !m.exists || !m.HasHook || m.PreviousState != Removing {
			t.Fatalf("release %v: got state %s, hook %v before maxWait; want removing with a hook", release, m.PreviousState, m.HasHook)
		}
		w.advance(time.Hour)
		if round(5); m.exists == release {
			t.Fatalf("release %v: Machine exists after maxWait = %v, want %v", release, m.exists, !release)
		}
		w.markOutOfService(1)
		if round(5); m.exists {
			t.Errorf("release %v: Machine still exists after the proxy was marked out of service", release)
		}
		if len(w.violations) > 0 {
			t.Error(w.violations)
		}
	}
}
