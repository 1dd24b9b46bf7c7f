package simulation

import (
	"context"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// targetRef identifies a target by its index in one version of its TargetGroup.
type targetRef struct {
	group *v1alpha1.TargetGroup
	at    int
}

// healthyMachines returns the named LoadBalancer's Machines, by UID, that manager m considers
// healthy because at least one live proxy reported so.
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

// seesHealthy reports whether manager m knows of a live proxy that finds the target healthy. It
// returns false after a hub restore or replacement, when the proxies' reports may be stale.
func (m *manager) seesHealthy(x targetRef) bool {
	if m.w.change != nil {
		return false
	}
	all, err := m.proxiesFor(context.Background(), x.group)
	if err != nil {
		return false
	}
	t := &x.group.Spec.Targets[x.at]
	return targetstate.Observe(targetstate.TargetQuery{Removal: proxystate.Removal{
		Namespace: x.group.Namespace, GroupUID: string(x.group.UID), TargetUID: t.UID, Address: t.PrimaryAddress(), Version: proxystate.Version(versionOf(x.group)),
	}}, all).Healthy > 0
}

// invalidateHealth forgets which targets were healthy when other running reconciles of the named
// LoadBalancer began. It is called after a write to one of that LoadBalancer's TargetGroups, which
// can make that information stale.
func (w *World) invalidateHealth(name string) {
	for _, m := range w.mgrs {
		if d := m.snapshot; d != nil && d != w.origin && d.name == name {
			d.healthyTargets = nil
		}
	}
}

// healthyThroughout reports whether a proxy found the Machine healthy both when the current
// reconcile began and now. The manager must drain such a Machine before allowing its deletion, even
// if the Machine failed its MachineHealthCheck.
func (w *World) healthyThroughout(uid string) bool {
	x, was := w.origin.healthyTargets[uid]
	return was && w.origin.m.seesHealthy(x)
}
