package simulation

import (
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

type machineState struct {
	// hookTypes holds the type of Machine deletion hook that each LoadBalancer uses.
	hookTypes map[string]clusterv1.HookType
	// nodeDrained holds the Machines for which Cluster API has finished the Node drain.
	nodeDrained map[types.UID]bool
	// addressed counts the addresses assigned to Machines.
	addressed int
	// down holds the addresses of Machines whose server is down.
	down map[string]bool
	// released holds the Machines that the manager has marked as drained, which must get no traffic.
	// unhooked holds the Machines whose deletion hook was removed, whether or not they were drained.
	released, unhooked map[pair]bool
	// removals records the clock time at which each Machine was deleted or stopped matching the
	// LoadBalancer's selector. It is used to check that the manager does not time out a drain early.
	removals map[types.UID]removal
	// removalRequestedAt holds the API server's write count when each Machine was last seen deleted,
	// disabled or deselected. Unlike the clock times in removals, the count shows whether that was
	// before or after a reconcile started.
	removalRequestedAt map[types.UID]int
	// clusterDeletedAt is the last time that the Cluster was terminating or missing. Time is measured
	// as the number of API writes so far.
	clusterDeletedAt int
	// toRestore holds the Machines of a replaced hub that the operator has yet to recreate.
	toRestore []*unstructured.Unstructured
	// origin describes the Machine reconcile that issued the current API write. It is nil for other
	// writes.
	origin *reconcileSnapshot
}

// pair identifies a Machine as the target of one LoadBalancer.
type pair struct{ loadBalancer, uid string }

// removal records when a Machine's removal was requested and canceled. canceled is zero while the
// request stands.
type removal struct{ requested, canceled time.Time }

func newMachineState() machineState {
	return machineState{down: map[string]bool{}, nodeDrained: map[types.UID]bool{}, released: map[pair]bool{}, unhooked: map[pair]bool{}, removals: map[types.UID]removal{}, removalRequestedAt: map[types.UID]int{}}
}

// withOrigin wraps write so that World.origin names the reconcile that issued it, even if the write
// is delayed.
func (m *manager) withOrigin(write func() (client.Object, error)) func() (client.Object, error) {
	by := m.snapshot
	if by == nil {
		return write
	}
	return func() (client.Object, error) {
		before := m.w.origin
		m.w.origin = by
		defer func() { m.w.origin = before }()
		return write()
	}
}

func (w *World) checkMachine(old, now client.Object) {
	next, _ := now.(*unstructured.Unstructured)
	if next == nil {
		return
	}
	before, _ := old.(*unstructured.Unstructured)
	uid := string(next.GetUID())
	w.trackRemoval(next)
	w.checkNoWriteWhileFrozen(next.GetName())
	if before, ok := old.(*unstructured.Unstructured); ok && w.removalRequested(before) {
		w.removalRequestedAt[next.GetUID()] = w.server.writes
	}
	if before == nil || before.GetUID() != next.GetUID() {
		return
	}
	for _, name := range controlNames {
		p := pair{name, uid}
		had, has := targetstate.HasHook(before.GetAnnotations(), name), targetstate.HasHook(next.GetAnnotations(), name)
		was, state := targetstate.StateIn(before.GetAnnotations(), name), targetstate.StateIn(next.GetAnnotations(), name)
		out := state == targetstate.Removed || state == targetstate.Disabled
		switch {
		case has && !out:
			delete(w.unhooked, p)
			delete(w.released, p) // The Machine may receive traffic again.
		case has:
			delete(w.unhooked, p)
		case had:
			w.unhooked[p] = true
		}
		switch {
		case w.origin == nil: // Manual changes are always allowed.
		case w.checkState(next, name, was, state):
		case out && was != state:
			w.released[p] = true
			if had && !has {
				w.result.HooksRemoved++
			}
			w.checkReleased(p)
		case had && !has && !out && !w.mayForceUnhook(before, name):
			w.failf("the hook of %s was removed too early from Machine %s in state %q", name, next.GetName(), state)
		}
	}
}

// trackRemoval records when a Machine was deleted or deselected. If the Machine is selected again
// and then removed within a minute, the first time is kept, because the manager may not have
// noticed the interruption.
func (w *World) trackRemoval(m *unstructured.Unstructured) {
	uid := m.GetUID()
	since, known := w.removals[uid]
	switch leaves := m.GetDeletionTimestamp() != nil || m.GetLabels()[poolLabel] == ""; {
	case !leaves && known && since.canceled.IsZero():
		since.canceled = time.Now()
		w.removals[uid] = since
	case leaves && known && time.Since(since.canceled) < time.Minute:
		w.removals[uid] = removal{requested: since.requested}
	case leaves && (!known || !since.canceled.IsZero()):
		w.removals[uid] = removal{requested: time.Now()}
	}
}

// mayForceUnhook reports whether the manager may remove a Machine's deletion hook while proxies
// still use the Machine.
func (w *World) mayForceUnhook(m *unstructured.Unstructured, name string) bool {
	l := w.origin.lb
	if l == nil || l.DeletionTimestamp != nil {
		return true
	}
	deleting := m.GetDeletionTimestamp() != nil
	if c := w.server.objects[clusterKind][clusterKey]; c == nil || c.GetDeletionTimestamp() != nil || w.clusterDeletedAt >= w.origin.writes {
		return true
	}
	if deleting && conditionOf(m, "HealthCheckSucceeded") == "False" && !w.healthyThroughout(string(m.GetUID())) {
		return true
	}
	shared := machines.HookPolicy(targetstate.Machines, l)
	since, known := w.removals[m.GetUID()]
	return known && time.Since(since.requested) >= shared.MaxWait && (shared.ReleaseOnMaxWait || m.GetLabels()[poolLabel] == "") && !w.hasServingTarget(name, string(m.GetUID()))
}

// hasServingTarget reports whether a TargetGroup of the named LoadBalancer lists the target as not
// draining.
func (w *World) hasServingTarget(name, uid string) bool {
	for _, o := range w.server.objects[targetGroups] {
		if g := o.(*v1alpha1.TargetGroup); ownerOf(g) == name && serving(g, uid) {
			return true
		}
	}
	return false
}

func serving(g *v1alpha1.TargetGroup, uid string) bool {
	return slices.ContainsFunc(g.Spec.Targets, func(t v1alpha1.Target) bool { return t.UID == uid && t.State != v1alpha1.TargetDraining })
}

// checkReleased verifies that no proxy host has open connections to a Machine or opens new ones.
func (w *World) checkReleased(p pair) {
	for _, h := range w.hosts {
		if !h.on || h.fenced || h.duplicated || w.untracked(h) {
			continue
		}
		if px := w.proxyOf(h); px != nil && px.Spec.Fenced != nil {
			continue
		}
		if n := w.openTo(h, operatorName, p.loadBalancer, p.uid); n > 0 {
			w.failf("%s has removed Machine %s, but %s has %d connections to it", p.loadBalancer, p.uid, h.name, n)
		}
		if h.plane.sends(operatorName, p.loadBalancer, p.uid) {
			w.failf("%s has removed Machine %s, but %s sends it new connections", p.loadBalancer, p.uid, h.name)
		}
	}
}

// checkTargetChanges verifies that a TargetGroup write drains or reactivates Machines only when
// that is safe.
func (w *World) checkTargetChanges(before, g *v1alpha1.TargetGroup) {
	name := ownerOf(g)
	if name == "" {
		return
	}
	w.checkNoWriteWhileFrozen(g.Name)
	w.checkOrphanedTargets(name, before, g)
	w.invalidateHealth(name)
	for _, t := range g.Spec.Targets {
		m := w.machine(types.UID(t.UID))
		switch serves := t.State != v1alpha1.TargetDraining; {
		case serves && w.released[pair{name, t.UID}] && (m == nil || m.GetDeletionTimestamp() != nil):
			w.failf("%s reactivated Machine %s after its hook was removed", name, t.Name)
		case serves:
			delete(w.released, pair{name, t.UID})
		case before == nil || before.UID != g.UID || !serving(before, t.UID) || m == nil || w.origin == nil:
		case w.onlyUpdating(m) && w.removalRequestedAt[m.GetUID()] < w.origin.writes && !slices.ContainsFunc(g.Spec.Targets, w.origin.mayServe):
			w.failf("%s drained Machine %s for an in-place update while no other Machine is serving", name, t.Name)
		case w.origin.lastActive[t.UID] && w.healthView(w.origin.m, name, w.origin.lb, before).lastActive[t.UID]:
			w.failf("%s drained the last active Machine %s before its replacement was ready", name, t.Name)
		}
	}
}

// onlyUpdating reports whether an in-place update is the only reason to drain the Machine.
func (w *World) onlyUpdating(m *unstructured.Unstructured) bool {
	return conditionOf(m, "Updating") == "True" && !w.removalRequested(m)
}

// removalRequested reports whether the Machine is deleted, disabled or no longer selected.
func (w *World) removalRequested(m *unstructured.Unstructured) bool {
	return m.GetDeletionTimestamp() != nil || disabled(m) || m.GetLabels()[poolLabel] == ""
}

func disabled(m *unstructured.Unstructured) bool {
	_, is := m.GetAnnotations()[clusterv1.DisabledAnnotation]
	return is
}

// checkMachineTraffic verifies that no host sends traffic to a Machine that was removed or lacks
// its deletion hook.
func (w *World) checkMachineTraffic() {
	if !w.Machines {
		return
	}
	for p := range w.released {
		w.checkReleased(p)
	}
	for _, name := range controlNames {
		l, _ := w.server.objects[loadBalancers][controlKey(name)].(*clusterv1.LoadBalancer)
		if l == nil || l.DeletionTimestamp != nil || machines.HookType(l) == clusterv1.HookNone {
			continue
		}
		for _, o := range w.server.objects[machineKind] {
			p := pair{name, string(o.GetUID())}
			if w.unhooked[p] || targetstate.HasHook(o.GetAnnotations(), name) {
				continue
			}
			for _, h := range w.hosts {
				if h.on && !h.fenced && !h.duplicated && (w.change == nil || h.syncedHub == w.incarnation) && h.plane.sends(operatorName, name, p.uid) {
					w.failf("%s sends traffic to Machine %s, which lacks the deletion hook of %s", h.name, o.GetName(), name)
				}
			}
		}
	}
}
