package simulation

import (
	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
)

func (w *World) snapshotReconcile(m *manager, name string, l *clusterv1.LoadBalancer) *reconcileSnapshot {
	return &reconcileSnapshot{healthView: w.healthView(m, name, l, nil), name: name, lb: l, writes: w.server.writes, m: m, frozen: m.frozenProxy(), orphaned: w.isOrphaned(name), healthyTargets: m.healthyMachines(name)}
}

// frozenProxy returns a proxy that m knows to be still recovering from a hub restore or
// replacement, or "".
func (m *manager) frozenProxy() string {
	for _, name := range sortedNames(m.proxyView.frozen) {
		if m.proxyView.frozen[name] {
			return name
		}
	}
	return ""
}

// checkNoWriteWhileFrozen verifies that a manager leaves Machines and their TargetGroups alone
// while it knows that a proxy is recovering from a hub restore or replacement.
func (w *World) checkNoWriteWhileFrozen(what string) {
	if by := w.origin; by != nil && by.frozen != "" && by.m.frozenProxy() != "" {
		w.failf("%s wrote %s while proxy %s is frozen after a hub change", by.m.name, what, by.frozen)
	}
}

// checkOrphanedTargets verifies that targets are kept while all Machines of a LoadBalancer are
// missing, because the Machines may still be restored.
func (w *World) checkOrphanedTargets(name string, before, g *v1alpha1.TargetGroup) {
	by := w.origin
	if by == nil || !by.orphaned || before == nil || before.UID != g.UID || by.lb == nil || by.lb.DeletionTimestamp != nil {
		return
	}
	if c := w.server.objects[clusterKind][clusterKey]; c == nil || c.GetDeletionTimestamp() != nil || w.clusterDeletedAt >= by.writes {
		return
	}
	if w.selectsAny() || w.anyMachineExists(before) {
		return
	}
	for _, t := range before.Spec.Targets {
		if t.State != v1alpha1.TargetDraining && !serving(g, t.UID) {
			w.failf("%s removed target %s while all of its Machines are missing", name, t.Name)
		}
	}
}

// selectsAny reports whether any Machine has poolLabel and is not being deleted.
func (w *World) selectsAny() bool {
	for _, o := range w.server.objects[machineKind] {
		if m := o.(*unstructured.Unstructured); m.GetDeletionTimestamp() == nil && m.GetLabels()[poolLabel] != "" {
			return true
		}
	}
	return false
}

func (w *World) anyMachineExists(g *v1alpha1.TargetGroup) bool {
	for _, t := range g.Spec.Targets {
		if w.machine(types.UID(t.UID)) != nil {
			return true
		}
	}
	return false
}

// isOrphaned reports whether the named LoadBalancer still has serving targets but no Machines: the
// targets' Machines are gone, and the selector matches no others. The manager leaves such targets
// unchanged until a Machine appears.
func (w *World) isOrphaned(name string) bool {
	if l := w.server.objects[loadBalancers][controlKey(name)]; l == nil || l.GetDeletionTimestamp() != nil || w.selectsAny() {
		return false
	}
	serves := false
	for _, o := range w.server.objects[targetGroups] {
		if g := o.(*v1alpha1.TargetGroup); ownerOf(g) == name {
			if w.anyMachineExists(g) {
				return false
			}
			for _, t := range g.Spec.Targets {
				serves = serves || t.State != v1alpha1.TargetDraining
			}
		}
	}
	return serves
}
