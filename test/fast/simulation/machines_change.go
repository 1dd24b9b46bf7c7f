package simulation

import (
	"maps"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// resetMachineState updates the expectations about Machines when the hub is restored or replaced.
// next is the new API server.
func (w *World) resetMachineState(next *server) {
	if !w.Machines {
		return
	}
	w.toRestore = nil
	clear(w.nodeDrained)
	w.clusterDeletedAt = w.server.writes
	for _, o := range w.server.list(machineKind) {
		if w.removalRequested(o.(*unstructured.Unstructured)) {
			w.removalRequestedAt[o.GetUID()] = w.server.writes
		}
	}
	clear(w.unhooked)
	for _, o := range next.list(machineKind) {
		m := o.(*unstructured.Unstructured)
		w.trackRemoval(m)
		if a := addressOf(m); w.Checks && a != "" && w.machine(m.GetUID()) == nil {
			w.down[a] = true // The backup contains the Machine, but its host has since been destroyed.
		}
		for _, name := range controlNames {
			if p := (pair{name, string(m.GetUID())}); !targetstate.HasHook(m.GetAnnotations(), name) {
				w.unhooked[p] = true // The backup has no deletion hook on this Machine, so do not require one yet.
			}
		}
	}
	for _, o := range next.list(targetGroups) {
		g := o.(*v1alpha1.TargetGroup)
		for _, t := range g.Spec.Targets {
			if name := ownerOf(g); name != "" && t.State != v1alpha1.TargetDraining {
				delete(w.released, pair{name, t.UID}) // The Machine may receive traffic again.
			}
		}
	}
}

// planMachineRestore picks the Machines that the simulated operator will recreate after the hub is
// replaced. In some runs, it restores their TargetGroups before the Machines.
func (w *World) planMachineRestore() {
	if !w.Machines {
		return
	}
	last := w.past[len(w.past)-1]
	for _, o := range last.list(machineKind) {
		if o.GetDeletionTimestamp() == nil && w.n(4) > 0 {
			w.toRestore = append(w.toRestore, o.(*unstructured.Unstructured))
		}
	}
	whole := w.n(2) == 0
	for _, o := range last.list(targetGroups) {
		if g := o.(*v1alpha1.TargetGroup); whole && ownerOf(g) != "" {
			w.must(w.server.create(&v1alpha1.TargetGroup{ObjectMeta: metav1.ObjectMeta{Namespace: g.Namespace, Name: g.Name, Labels: maps.Clone(g.Labels)}, Spec: *g.Spec.DeepCopy()}))
		}
	}
}

// restoreMachine recreates one Machine of the replaced hub with a new UID, sometimes without its
// annotations.
func (w *World) restoreMachine() {
	m := w.toRestore[0].DeepCopy()
	w.toRestore = w.toRestore[1:]
	if !w.server.namespaceActive(operatorName) || w.server.objects[machineKind][keyOf(m)] != nil {
		return
	}
	m.SetResourceVersion("")
	if w.n(2) == 0 {
		m.SetAnnotations(nil)
	}
	w.must(w.server.create(m))
	w.trace("Machine %s is restored", m.GetName())
}

// untracked reports whether the manager cannot know which Machines proxy host h sends traffic to.
// That is so if h was unreachable or unregistered when the hub was restored or replaced, and has
// not resynced since.
func (w *World) untracked(h *host) bool {
	return w.change != nil && h.syncedHub != w.incarnation && w.change.untracked[h]
}
