package simulation

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/ack"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
)

// targetRef identifies a target by its index in a snapshot of its TargetGroup.
type targetRef struct {
	group *v1alpha1.TargetGroup
	at    int
}

// healthyMachines returns, by UID, the Machines of the named LoadBalancer that at least one live
// proxy has reported to m as healthy.
func (m *manager) healthyMachines(name string) map[string]targetRef {
	out := map[string]targetRef{}
	for _, o := range m.w.server.list(targetGroups) {
		g := o.(*v1alpha1.TargetGroup)
		if ownerOf(g) != name {
			continue
		}
		for at := range g.Spec.Targets {
			if x := (targetRef{g, at}); m.seesHealthy(x) {
				out[g.Spec.Targets[at].UID] = x
			}
		}
	}
	return out
}

// seesHealthy reports whether m knows of a live proxy that finds the target healthy. It returns
// false after a hub restore or replacement, when reports may be stale.
func (m *manager) seesHealthy(x targetRef) bool {
	if m.w.change != nil {
		return false
	}
	all, err := m.proxiesFor(context.Background(), x.group)
	if err != nil {
		return false
	}
	t := &x.group.Spec.Targets[x.at]
	return lifecycle.Observe(lifecycle.TargetQuery{Removal: ack.Removal{
		Namespace: x.group.Namespace, GroupUID: string(x.group.UID), TargetUID: t.UID, Address: t.PrimaryAddress(), Version: ack.Version(versionOf(x.group)),
	}}, all).Healthy > 0
}

// invalidateHealth is called when a TargetGroup of the named LoadBalancer is written. It discards
// the health recorded for concurrent reconciles, which may now be stale.
func (w *World) invalidateHealth(name string) {
	for _, m := range w.mgrs {
		if d := m.snapshot; d != nil && d != w.origin && d.name == name {
			d.healthyTargets = nil
		}
	}
}

// healthyThroughout reports whether a proxy found the Machine healthy both when the current
// reconcile began and now. The manager must then drain it, even if its MachineHealthCheck failed.
func (w *World) healthyThroughout(uid string) bool {
	x, was := w.origin.healthyTargets[uid]
	return was && w.origin.m.seesHealthy(x)
}
