package simulation

import (
	"fmt"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// unfinishedMachines returns the reason why the Machines have not converged, or "" if they have.
func (w *World) unfinishedMachines(live int) string {
	for _, m := range w.machines() {
		if m.GetDeletionTimestamp() != nil {
			return fmt.Sprintf("Machine %s is stuck in deletion; annotations: %v", m.GetName(), m.GetAnnotations())
		}
		for _, name := range controlNames {
			l, _ := w.server.objects[loadBalancers][controlKey(name)].(*clusterv1.LoadBalancer)
			state, hooked := targetstate.StateIn(m.GetAnnotations(), name), targetstate.HasHook(m.GetAnnotations(), name)
			wanted := l != nil && m.GetLabels()[poolLabel] != ""
			switch {
			case !wanted && hooked:
				return fmt.Sprintf("Machine %s has a hook of %s, which does not select it", m.GetName(), name)
			case l == nil && state != "":
				return fmt.Sprintf("Machine %s still has state %s for deleted LoadBalancer %s", m.GetName(), state, name)
			case wanted && w.hasServingTarget(name, string(m.GetUID())) && hooked != (machines.HookType(l) != clusterv1.HookNone):
				return fmt.Sprintf("Machine %s serves %s with hook present=%v, want the opposite", m.GetName(), name, hooked)
			case wanted && live > 0 && !disabled(m) && programmed(l) && w.fails(m, l):
				if state == targetstate.Active {
					return fmt.Sprintf("Machine %s fails its health check, but is active for %s", m.GetName(), name)
				}
			case wanted && live > 0 && !w.onlyUpdating(m) && !disabled(m) && programmed(l) && state != targetstate.Active:
				return fmt.Sprintf("Machine %s has state %q for %s, want active", m.GetName(), state, name)
			case wanted && live > 0 && disabled(m) && state != targetstate.Disabled:
				return fmt.Sprintf("Machine %s has state %q for %s, want disabled", m.GetName(), state, name)
			}
		}
	}
	return ""
}
