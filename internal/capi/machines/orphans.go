package machines

import (
	"fmt"
	"slices"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/capi/lifecycle"
)

// ForEachTarget calls each with the group and index of every TargetGroup entry.
func (f *Facts) Targets(each func(g *Group, at int)) {
	for i := range f.Groups {
		if o := f.Groups[i].Object; o != nil {
			for at := range o.Spec.Targets {
				each(&f.Groups[i], at)
			}
		}
	}
}

// RecordedCluster returns the Cluster name from the labels of the non-empty TargetGroups, if any,
// and the total number of targets.
func (f *Facts) Noted() (cluster string, placed int) {
	f.Targets(func(g *Group, _ int) {
		placed++
		if cluster == "" {
			cluster = g.Object.Labels[v1alpha1.LabelCluster]
		}
	})
	return cluster, placed
}

// ServingUIDs returns the UIDs of the targets that are not draining.
func (f *Facts) Serving() map[string]bool {
	out := map[string]bool{}
	f.Targets(func(g *Group, at int) {
		if !g.Object.Drains(at) {
			out[g.Object.Spec.Targets[at].UID] = true
		}
	})
	return out
}

func (f *Facts) listed() map[string]bool {
	out := map[string]bool{}
	for i := range f.Machines {
		out[f.Machines[i].UID] = true
	}
	return out
}

// stays reports whether a Machine is selected and is not being deleted.
func (f *Facts) stays(m *Machine) bool { return !m.Deleting && f.Selects(m) }

// AllMissingMessage returns a message if there are serving targets but all Machines have
// disappeared, and "" otherwise. The caller should then leave the targets unchanged. A normal
// deletion would have drained them first, so the Machines are probably about to be restored.
func Missing(f Facts) string {
	there := f.listed()
	var missing []string
	found := f.Shared.ClusterLeaving || slices.ContainsFunc(f.Machines, func(m Machine) bool { return f.stays(&m) })
	f.Targets(func(g *Group, at int) {
		t := &g.Object.Spec.Targets[at]
		found = found || there[t.UID]
		if !g.Object.Drains(at) {
			missing = append(missing, t.Name)
		}
	})
	if found || len(missing) == 0 {
		return ""
	}
	l := f.LoadBalancer
	return fmt.Sprintf("keeping the current targets because all of their %ss are missing (for example, %s): restore or replace them, or delete TargetGroup %s to remove the targets", f.Noun(), missing[0], GroupName(l.Name, 0))
}

// orphanedTargets returns the entries to keep although their Machine no longer exists, for example
// after a forced deletion or during a restore from backup.
//
// An orphan keeps serving while other Machines exist but none is healthy, or while a new Machine
// with the same name waits for its hook. It then drains. It is dropped when the drain completes,
// maxWait elapses, the Cluster is deleted, or a Machine with the same name replaces it.
func (p *Plan) lost(f Facts) []lifecycle.Resolved {
	there := f.listed()
	serves, comes := false, false
	placing, waiting := map[string]bool{}, map[string]bool{}
	for i := range p.Members {
		x := &p.Members[i]
		serves = serves || x.Seen.Placed == v1alpha1.TargetServing && x.Seen.Sight.Healthy > 0
		comes = comes || f.stays(x.Machine)
		placing[x.Machine.Name] = placing[x.Machine.Name] || x.Want != lifecycle.Absent
		waiting[x.Machine.Name] = waiting[x.Machine.Name] || f.stays(x.Machine)
	}
	var out []lifecycle.Resolved
	f.Targets(func(g *Group, at int) {
		t := &g.Object.Spec.Targets[at]
		if there[t.UID] || placing[t.Name] {
			return
		}
		r := lifecycle.Resolved{Name: t.Name, UID: t.UID, Zone: t.Zone, State: v1alpha1.TargetDraining, Ready: t.Ready}
		switch {
		case g.Object.Drains(at):
			if f.Shared.ClusterLeaving || f.Waited(t.UID) >= f.Shared.MaxWait || g.Seen(at).Gone {
				return
			}
		case !f.Shared.ClusterLeaving && (waiting[t.Name] || comes && !serves):
			r.State = v1alpha1.TargetServing
		}
		out = append(out, r)
	})
	return out
}

// WasTarget reports whether the Machine's last recorded state shows a target that was not being
// removed.
func (f *Facts) Kept(m *Machine) bool {
	switch f.Kind.StateIn(m.Annotations, f.Key()) {
	case "", lifecycle.Removing, lifecycle.Removed:
		return false
	}
	return true
}
