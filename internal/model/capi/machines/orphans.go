package machines

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// ForEachTarget calls each with the group and index of every TargetGroup entry.
func (f *Input) ForEachTarget(each func(g *Group, index int)) {
	for i := range f.Groups {
		if o := f.Groups[i].Object; o != nil {
			for index := range o.Spec.Targets {
				each(&f.Groups[i], index)
			}
		}
	}
}

// RecordedCluster returns the Cluster name from the labels of the non-empty TargetGroups, if any,
// and the total number of targets.
func (f *Input) RecordedCluster() (cluster string, placed int) {
	f.ForEachTarget(func(g *Group, _ int) {
		placed++
		if cluster == "" {
			cluster = g.Object.Labels[v1alpha1.LabelCluster]
		}
	})
	return cluster, placed
}

// ServingUIDs returns the UIDs of the targets that are not draining.
func (f *Input) ServingUIDs() map[string]bool {
	out := map[string]bool{}
	f.ForEachTarget(func(g *Group, index int) {
		if !g.Object.IsDraining(index) {
			out[g.Object.Spec.Targets[index].UID] = true
		}
	})
	return out
}

func (f *Input) machineUIDs() map[string]bool {
	out := map[string]bool{}
	for i := range f.Machines {
		out[f.Machines[i].UID] = true
	}
	return out
}

// stays reports whether a Machine is selected and is not being deleted.
func (f *Input) stays(m *Machine) bool { return !m.Deleting && f.Selects(m) }

// AllMissingMessage returns a message if targets are serving but all of their Machines have
// disappeared, and "" otherwise. The caller should then keep the targets. Machines that are deleted
// normally are drained first, so these were probably lost and may be restored from a backup.
func AllMissingMessage(f Input) string {
	exists := f.machineUIDs()
	var missing []string
	found := f.Shared.ClusterDeleting || slices.ContainsFunc(f.Machines, func(m Machine) bool { return f.stays(&m) })
	f.ForEachTarget(func(g *Group, index int) {
		t := &g.Object.Spec.Targets[index]
		found = found || exists[t.UID]
		if !g.Object.IsDraining(index) {
			missing = append(missing, t.Name)
		}
	})
	if found || len(missing) == 0 {
		return ""
	}
	l := f.LoadBalancer
	return fmt.Sprintf("keeping the current targets because all of their %ss are missing (for example, %s): restore or replace the missing objects, or delete TargetGroup %s to remove the targets", f.KindName(), missing[0], GroupName(l.Name, 0))
}

// orphanedTargets returns the TargetGroup entries to keep although their Machine no longer exists,
// for example after a forced deletion.
//
// Such an entry keeps serving while other Machines exist but none is healthy, or while a Machine
// with the same name is about to replace it. Otherwise it drains. It is dropped when it is drained
// or replaced, when the drain takes longer than maxWait, or when the Cluster is deleted.
func (p *Plan) orphanedTargets(f Input) []targetstate.Resolved {
	exists := f.machineUIDs()
	anyHealthy, anyRemaining := false, false
	placing, waiting := map[string]bool{}, map[string]bool{}
	for i := range p.Targets {
		x := &p.Targets[i]
		anyHealthy = anyHealthy || x.Observed.GroupState == v1alpha1.TargetServing && x.Observed.Observation.Healthy > 0
		anyRemaining = anyRemaining || f.stays(x.Machine)
		placing[x.Machine.Name] = placing[x.Machine.Name] || x.DesiredGroupState != targetstate.Absent
		waiting[x.Machine.Name] = waiting[x.Machine.Name] || f.stays(x.Machine)
	}
	var out []targetstate.Resolved
	f.ForEachTarget(func(g *Group, index int) {
		t := &g.Object.Spec.Targets[index]
		if exists[t.UID] || placing[t.Name] {
			return
		}
		r := targetstate.Resolved{Name: t.Name, UID: t.UID, Zone: t.Zone, State: v1alpha1.TargetDraining, Ready: t.Ready}
		switch {
		case g.Object.IsDraining(index):
			if f.Shared.ClusterDeleting || f.Waited(t.UID) >= f.Shared.MaxWait || g.Observe(index).Drained {
				return
			}
		case !f.Shared.ClusterDeleting && (waiting[t.Name] || anyRemaining && !anyHealthy):
			r.State = v1alpha1.TargetServing
		}
		out = append(out, r)
	})
	return out
}

// WasTarget reports whether, according to its annotations, the Machine is a target of the
// LoadBalancer and its removal has not started.
func (f *Input) WasTarget(m *Machine) bool {
	switch f.Kind.StateIn(m.Annotations, f.Key()) {
	case "", targetstate.Removing, targetstate.Removed:
		return false
	}
	return true
}
