package simulation

import (
	"maps"
	"slices"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/targetstate"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// maxWaits lists the possible limits on how long a hook blocks a Machine's deletion. Only the
// shorter one is likely to expire while a proxy is unreachable.
var maxWaits = []time.Duration{20 * time.Second, 2 * time.Minute}

func (w *World) drawHookTypes() {
	w.hookTypes = map[string]clusterv1.HookType{}
	for _, name := range controlNames {
		w.hookTypes[name] = []clusterv1.HookType{clusterv1.HookPreDrain, clusterv1.HookPreDrain, clusterv1.HookPreDrain, clusterv1.HookPreTerminate, clusterv1.HookNone}[w.n(5)]
	}
}

// operate makes one random change to the Cluster, its Machines or their LoadBalancers.
func (w *World) operate() {
	all := w.machines()
	c := w.server.objects[clusterKind][clusterKey]
	if c != nil && paused(c) && w.n(4) == 0 {
		w.editAsOperator(c, toggleAnnotation(clusterv1.PausedAnnotation))
		return
	}
	if len(w.toRestore) > 0 && w.n(3) == 0 {
		w.restoreMachine()
		return
	}
	if w.Checks && w.n(2) == 0 {
		w.injectHealthFault()
		return
	}
	switch w.n(16) {
	case 0, 1, 2:
		w.addMachine(maxMachines)
		return
	case 3:
		name := controlNames[w.n(len(controlNames))]
		if w.n(4) == 0 {
			w.dropControlPlane(name)
		} else {
			w.setControlPlane(name)
		}
		return
	case 4:
		if c != nil && (paused(c) || w.n(2) == 0) {
			w.editAsOperator(c, toggleAnnotation(clusterv1.PausedAnnotation))
			w.trace("Cluster pause is toggled")
		}
		return
	case 5:
		switch {
		case c == nil:
			w.ensureCluster()
		case c.GetDeletionTimestamp() == nil && w.n(8) == 0:
			w.must(nil, w.server.remove(clusterKind, clusterKey, nil))
			w.trace("Cluster is deleted")
		}
		return
	}
	if len(all) < 2 {
		w.addMachine(maxMachines)
		return
	}
	m := all[w.n(len(all))]
	if paused(m) && w.n(2) == 0 {
		w.editAsOperator(m, toggleAnnotation(clusterv1.PausedAnnotation))
		return
	}
	switch w.n(10) {
	case 0, 1, 2:
		if m.GetDeletionTimestamp() == nil {
			w.must(nil, w.server.remove(machineKind, keyOf(m), nil))
		}
	case 3, 4:
		w.editAsOperator(m, toggleAnnotation(clusterv1.DisabledAnnotation))
	case 5:
		w.editAsOperator(m, func(o *unstructured.Unstructured) {
			w.setCondition(o, "Updating", map[string]string{"": "True"}[conditionOf(o, "Updating")])
		})
	case 6:
		w.editAsOperator(m, toggleAnnotation(clusterv1.PausedAnnotation))
	case 7:
		if w.n(2) == 0 {
			w.injectMachineFault(m)
		}
	case 8:
		w.editAsOperator(m, func(o *unstructured.Unstructured) {
			labels := maps.Clone(o.GetLabels())
			if labels[poolLabel] == "" {
				labels[poolLabel] = "api"
			} else {
				delete(labels, poolLabel)
			}
			o.SetLabels(labels)
		})
	case 9:
		w.editAsOperator(m, w.assignAddress)
	}
}

// injectMachineFault removes a Machine's hooks manually, remediates it as unhealthy, or
// force-deletes it.
func (w *World) injectMachineFault(m *unstructured.Unstructured) {
	switch w.n(3) {
	case 0:
		w.editAsOperator(m, func(o *unstructured.Unstructured) {
			a := maps.Clone(o.GetAnnotations())
			for key, value := range a {
				if value == targetstate.HookValue {
					delete(a, key)
				}
			}
			o.SetAnnotations(a)
		})
	case 1:
		w.editAsOperator(m, func(o *unstructured.Unstructured) { w.setCondition(o, "HealthCheckSucceeded", "False") })
		if m.GetDeletionTimestamp() == nil {
			w.must(nil, w.server.remove(machineKind, keyOf(m), nil))
		}
	case 2:
		if m.GetDeletionTimestamp() == nil {
			w.must(nil, w.server.remove(machineKind, keyOf(m), nil))
			m = w.server.objects[machineKind][keyOf(m)].(*unstructured.Unstructured)
		}
		w.editAsOperator(m, func(o *unstructured.Unstructured) { o.SetFinalizers(nil) })
		w.trace("Machine %s is force-deleted", m.GetName())
	}
}

// unblockMachines acts as an operator who repairs stuck Machines after fault injection ends.
func (w *World) unblockMachines() {
	if !w.Machines || !w.faultsOff {
		return
	}
	w.ensureCluster()
	for len(w.toRestore) > 0 {
		w.restoreMachine()
	}
	if c := w.server.objects[clusterKind][clusterKey]; c != nil && paused(c) {
		w.editAsOperator(c, toggleAnnotation(clusterv1.PausedAnnotation))
	}
	stays := false
	for _, m := range w.machines() {
		if paused(m) {
			w.editAsOperator(m, toggleAnnotation(clusterv1.PausedAnnotation))
		}
		m = w.server.objects[machineKind][keyOf(m)].(*unstructured.Unstructured)
		if addresses, _, err := unstructured.NestedSlice(m.Object, "status", "addresses"); err != nil || len(addresses) == 0 {
			w.editAsOperator(m, w.assignAddress)
		}
		stays = stays || m.GetDeletionTimestamp() == nil
	}
	switch {
	case w.orphaned():
		w.addMachine(maxMachines + 1) // Exceed the limit, because the other Machines may be stuck in deletion until a new one exists.
	case !stays:
		w.addMachine(maxMachines)
	}
}

// orphaned reports whether any LoadBalancer has lost all its Machines and waits for a new one.
func (w *World) orphaned() bool { return slices.ContainsFunc(controlNames, w.isOrphaned) }

func paused(o interface{ GetAnnotations() map[string]string }) bool {
	_, is := o.GetAnnotations()[clusterv1.PausedAnnotation]
	return is
}

func (w *World) warmUpMachines() {
	if !w.Machines {
		return
	}
	for _, name := range controlNames[:1+w.n(2)] {
		w.setControlPlane(name)
	}
	for range 1 + w.n(maxMachines) {
		w.addMachine(maxMachines)
	}
}

// actMachines occasionally runs one action that concerns Machines, and reports whether it did.
func (w *World) actMachines() bool {
	switch x := w.n(1000); {
	case x < 2*w.profile.users:
		w.operate()
		return true
	case x < 2*w.profile.users+20:
		return w.stepClusterAPI()
	case x < 2*w.profile.users+70:
		if m := w.mgrs[w.n(2)]; !m.stalled() && (w.working == 0 || w.interleaving && m != w.writer) {
			before, had := w.writer, w.proxyView
			w.writer, w.proxyView = m, m.proxyView.clone()
			m.workTargetSync()
			w.writer, w.proxyView = before, had
		}
		return true
	}
	return false
}
