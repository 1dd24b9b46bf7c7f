package simulation

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
)

// targetRef identifies a target by its index in a snapshot of its TargetGroup.
type finding struct {
	group *v1alpha1.TargetGroup
	at    int
}

// healthyMachines returns, by UID, the Machines of the named LoadBalancer that at least one live
// proxy has reported to m as healthy.
func (m *manager) finds(name string) map[string]finding {
	out := map[string]finding{}
	for _, o := range m.w.server.list(targetGroups) {
		g := o.(*v1alpha1.TargetGroup)
		if madeFor(g) != name {
			continue
		}
		for at := range g.Spec.Targets {
			if x := (finding{g, at}); m.confirms(x) {
				out[g.Spec.Targets[at].UID] = x
			}
		}
	}
	return out
}

// seesHealthy reports whether m knows of a live proxy that finds the target healthy. It returns
// false after a hub change, when reports may be stale.
func (m *manager) confirms(x finding) bool {
	if m.w.change != nil {
		return false
	}
	all, err := m.asked(context.Background(), x.group)
	if err != nil {
		return false
	}
	t := &x.group.Spec.Targets[x.at]
	return lifecycle.Look(lifecycle.Asked{Removal: ack.Removal{
		Namespace: x.group.Namespace, GroupUID: string(x.group.UID), TargetUID: t.UID, Address: t.ServedAddress(), Version: ack.Version(versionOf(x.group)),
	}}, all).Healthy > 0
}

// invalidateHealth is called when a TargetGroup of the named LoadBalancer is written. It discards
// the health recorded for concurrent reconciles, which may now be stale.
func (w *World) disturb(name string) {
	for _, m := range w.mgrs {
		if d := m.deciding; d != nil && d != w.by && d.name == name {
			d.found = nil
		}
	}
}

// healthyThroughout reports whether a live proxy found the Machine healthy both at the start of the
// writing reconcile and now. That overrides a failed MachineHealthCheck.
func (w *World) wellThroughout(uid string) bool {
	x, was := w.by.found[uid]
	return was && w.by.m.confirms(x)
}
