package targetstate

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
)

// model simulates a LoadBalancer, its Machines, a manager that can crash between any two writes,
// and proxies that apply and report changes at arbitrary times. The real ack package evaluates the
// reports.
type model struct {
	l        LoadBalancer
	machines []*machine
	proxies  []*proxyStub
	version  proxystate.Version
	// rejectGroupWrites makes TargetGroup writes fail. Other writes succeed.
	rejectGroupWrites bool
	// violations lists the invariant violations found so far.
	violations []string
}

type machine struct {
	Target
	exists bool
	// groupStale is true if a failed write left the TargetGroup entry out of date.
	groupStale bool
	// statusStale is true if the simulated manager failed to record the Machine's latest state.
	statusStale bool
	// conns and applied are indexed by proxy.
	conns   []int
	applied []v1alpha1.TargetState
}

type proxyStub struct {
	status      *proxystate.Proxy
	applied     proxystate.Version
	healthy     []bool
	unreachable bool
}

func newModel(l LoadBalancer, machines, proxies int) *model {
	w := &model{l: l, version: 1}
	for i := range proxies {
		w.proxies = append(w.proxies, &proxyStub{
			status:  &proxystate.Proxy{Name: fmt.Sprintf("edge-%d", i), Live: true, Renewed: true, Reported: true, ReportsCurrent: true, Reports: map[string]*v1alpha1.ProxyReport{}},
			healthy: make([]bool, machines),
		})
	}
	for i := range machines {
		w.machines = append(w.machines, &machine{
			Target: Target{Name: fmt.Sprintf("m%d", i), Selected: true, HasAddress: true}, exists: true,
			conns: make([]int, proxies), applied: make([]v1alpha1.TargetState, proxies),
		})
	}
	return w
}

func (w *model) addViolation(format string, args ...any) {
	w.violations = append(w.violations, fmt.Sprintf(format, args...))
}

// mayHaveTraffic reports whether any in-service proxy routes to the Machine or has open connections
// to it.
func (w *model) mayHaveTraffic(m *machine) bool {
	for i, p := range w.proxies {
		if !p.status.OutOfService && (m.applied[i] == v1alpha1.TargetServing || m.conns[i] > 0) {
			return true
		}
	}
	return false
}

func (w *model) observe() {
	var statuses []*proxystate.Proxy
	for _, p := range w.proxies {
		statuses = append(statuses, p.status)
	}
	for _, m := range w.machines {
		query := TargetQuery{Removal: proxystate.Removal{Namespace: "ns", GroupUID: "g", TargetUID: m.Name, Address: "10.0.0.1", Version: w.version}, Draining: m.GroupState == draining}
		m.Observation = TargetObservation{}
		if m.GroupState != Absent {
			m.Observation = Observe(query, statuses)
		}
	}
}

// decide calls Decide and checks the invariants on its result.
func (w *model) decide() []Decision {
	w.observe()
	var in []Target
	for _, m := range w.machines {
		in = append(in, m.Target)
	}
	out := Decide(w.l, in)
	at := 0
	for _, m := range w.machines {
		d := out[at]
		at++
		if m.exists && w.l.FrozenReason == "" && (d.State == Removed || d.State == Disabled) && w.mayHaveTraffic(m) {
			w.addViolation("%s is %s while a proxy may send to it", m.Name, d.State)
		}
		if w.l.FrozenReason != "" && (d.DesiredGroupState != m.GroupState || d.Hook != m.HasHook) {
			w.addViolation("%s changed while target changes are paused", m.Name)
		}
		if d.DesiredGroupState == serving && m.GroupState != serving && (m.Deleting || w.l.HooksEnabled && !m.HasHook) {
			w.addViolation("%s begins to serve, deleting %v, hook %v", m.Name, m.Deleting, m.HasHook)
		}
		if m.Deleting && d.Hook && !m.HasHook {
			w.addViolation("%s gets a hook while it is being deleted", m.Name)
		}
		inferred := m.Cause != NoCause && m.Selected && !m.Deleting && !m.Disabled && !w.l.Deleting
		if inferred && d.DesiredGroupState == draining && d.Reason != ReasonWaitingForHook && w.l.FrozenReason == "" && !slices.ContainsFunc(w.machines, func(o *machine) bool {
			return o != m && o.exists && o.isActive() && o.Selected && !o.Deleting && !o.Disabled && o.Cause == NoCause
		}) {
			w.addViolation("%s is drained for %s although no other target is active", m.Name, m.Cause)
		}
	}
	return out
}

// step runs one reconcile and simulates a crash after the given number of writes. It returns the
// number of writes that a complete reconcile needs.
func (w *model) step(writes int) int {
	decisions := w.decide()
	served := map[*machine]bool{} // whether each Machine was serving before this step
	for _, m := range w.machines {
		served[m] = m.GroupState == serving
	}
	made := 0
	may := func() bool { made++; return made <= writes }
	exists := func(f func(m *machine, d Decision)) {
		for i, m := range w.machines {
			if m.exists {
				f(m, decisions[i])
			}
		}
	}
	exists(func(m *machine, d Decision) { // Add hooks.
		if d.Hook && !m.HasHook && may() {
			m.HasHook = true
		}
	})
	changed := false
	for i, m := range w.machines {
		changed = changed || m.exists && decisions[i].DesiredGroupState != m.GroupState || !m.exists && m.GroupState != Absent
	}
	if changed && may() && !w.rejectGroupWrites { // Update the TargetGroup in a single write.
		w.version++
		for i, m := range w.machines {
			m.GroupState = Absent
			if m.exists {
				m.GroupState = decisions[i].DesiredGroupState
			}
		}
	} else if changed {
		for i, m := range w.machines {
			m.groupStale = m.groupStale || m.GroupState != decisions[i].DesiredGroupState
		}
	}
	released := map[*machine]bool{}       // The patch that removes a hook also records the state; see Annotate.
	exists(func(m *machine, d Decision) { // Remove hooks.
		if d.Hook || !m.HasHook || !may() {
			return
		}
		m.HasHook = false
		released[m] = true
		if w.mayHaveTraffic(m) && !w.mayReleaseEarly(m, served[m]) {
			w.addViolation("hook of %s was removed too early: the Machine may still have traffic", m.Name)
		}
	})
	exists(func(m *machine, d Decision) { // Update the status.
		if m.PreviousState == d.State {
			m.statusStale = m.statusStale && w.l.FrozenReason != ""
			return
		}
		if !released[m] && !may() {
			m.statusStale = true
			return
		}
		if !m.statusStale && !m.groupStale && !validTransition(m.PreviousState, d.State) {
			w.addViolation("%s made an invalid transition from %q to %q", m.Name, m.PreviousState, d.State)
		}
		m.PreviousState, m.statusStale, m.groupStale = d.State, false, d.DesiredGroupState != m.GroupState
	})
	return made
}

// mayReleaseEarly reports whether Fairlead may remove the hook that blocks a Machine's deletion
// while the Machine still has traffic.
func (w *model) mayReleaseEarly(m *machine, served bool) bool {
	return !w.l.HooksEnabled || w.l.Deleting || w.l.ClusterDeleting || m.MachineUnhealthy && m.Deleting && served && m.Observation.Healthy == 0 ||
		!served && m.Waited >= w.l.MaxWait && (m.Deleting && w.l.ReleaseOnMaxWait || !m.Selected)
}

// validTransition reports whether a state change is allowed. A target can start draining in any
// state, and normally returns to service through Adding.
func validTransition(from, to State) bool {
	switch to {
	case Active:
		return from == Adding || from == Unhealthy || from == Active || from == Removing
	case Unhealthy:
		return from == Active
	case Waiting:
		return from == "" || from == Disabled || from == Removed
	}
	return true
}

// apply makes proxy i apply the current TargetGroup.
func (w *model) apply(i int) {
	p := w.proxies[i]
	if p.status.OutOfService || p.unreachable {
		return
	}
	p.applied = w.version
	for _, m := range w.machines {
		m.applied[i] = m.GroupState
		if m.GroupState == serving && p.healthy[slices.Index(w.machines, m)] {
			m.conns[i]++
		}
	}
}

// report makes proxy i report its applied version and its unhealthy and draining targets.
func (w *model) report(i int) {
	p := w.proxies[i]
	if p.status.OutOfService || p.unreachable {
		return
	}
	r := &v1alpha1.ProxyReport{}
	for n, m := range w.machines {
		e := v1alpha1.ReportedTarget{GroupUID: "g", TargetUID: m.Name, Address: "10.0.0.1"}
		switch {
		case m.applied[i] == draining && m.conns[i] > 0:
			e.State, e.OpenConnections = v1alpha1.ReportedDraining, int64(m.conns[i])
		case m.applied[i] == draining:
			e.State = v1alpha1.ReportedGone
		case m.applied[i] == serving && !p.healthy[n]:
			e.State = v1alpha1.ReportedUnhealthy
		default:
			continue
		}
		r.Targets = append(r.Targets, e)
	}
	next := *p.status
	next.Applied = proxystate.Vector{proxystate.TargetGroups: p.applied}
	next.Reports = maps.Clone(next.Reports)
	next.Reports["ns"] = r
	p.status = &next
}

// closeConnections closes the connections of proxy i to Machines that are draining or are no longer
// targets.
func (w *model) closeConnections(i int) {
	for _, m := range w.machines {
		if m.applied[i] != serving {
			m.conns[i] = 0
		}
	}
}

func (w *model) markOutOfService(i int) {
	next := *w.proxies[i].status
	next.OutOfService = true
	w.proxies[i].status = &next
}

// clusterAPI completes the deletion of Machines that have no hook.
func (w *model) clusterAPI() {
	for _, m := range w.machines {
		if m.exists && m.Deleting && !m.HasHook {
			m.exists = false
			m.Target = Target{Name: m.Name, GroupState: m.GroupState, Deleting: true}
		}
	}
}

func (w *model) advance(d time.Duration) {
	for _, m := range w.machines {
		if m.Deleting || !m.Selected {
			m.Waited = EffectiveWait(w.l, m.Waited+d, false, m.GroupState == serving)
		} else {
			m.Waited = 0
		}
	}
}
