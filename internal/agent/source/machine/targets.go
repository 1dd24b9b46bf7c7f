package machine

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/retention"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// AnnotationOriginGeneration is set on a TargetGroup's copy in the hub. It holds the generation of
// the original in the management cluster.
const AnnotationOriginGeneration = "fairlead.dev/origin-generation"

// Pair is a TargetGroup in the management cluster (Local) and its copy in the hub (Hub).
type Pair struct {
	// Local and Hub are nil if the object does not exist.
	Local, Hub *v1alpha1.TargetGroup
	// Deleted is true if the agent received a delete event for the management cluster's TargetGroup.
	Deleted bool
	Now     time.Time
}

// HubAnnotations returns the annotations that link a TargetGroup in the hub to p.Local, its
// original in the management cluster. p.Local must not be nil.
func (p *Pair) HubAnnotations(origin string) map[string]string {
	return map[string]string{
		v1alpha1.AnnotationOrigin: origin, v1alpha1.AnnotationOriginUID: string(p.Local.UID),
		AnnotationOriginGeneration: strconv.FormatInt(p.Local.Generation, 10),
	}
}

// hubHasGeneration reports whether the hub's copy reflects at least the given generation of the original
// TargetGroup.
func (p *Pair) hubHasGeneration(generation int64) bool {
	g, err := strconv.ParseInt(p.Hub.Annotations[AnnotationOriginGeneration], 10, 64)
	return err == nil && p.Hub.Annotations[v1alpha1.AnnotationOriginUID] == string(p.Local.UID) && g >= generation
}

// localIsCurrent reports whether the management cluster's TargetGroup is the one that was copied to
// the hub, and is at least as new. If not, it may be from an old backup and lack live targets.
func (p *Pair) localIsCurrent() bool {
	if p.Hub == nil {
		return true
	}
	if p.Local == nil {
		return p.Deleted
	}
	g, err := strconv.ParseInt(p.Hub.Annotations[AnnotationOriginGeneration], 10, 64)
	return err == nil && p.Hub.Annotations[v1alpha1.AnnotationOriginUID] == string(p.Local.UID) && p.Local.Generation >= g
}

// DesiredTargets returns the targets for a TargetGroup's copy in the hub. They include all targets
// of the original in the management cluster.
//
// A target that exists only in the hub is drained and then dropped. If the original has a new
// target with the same name, the new one replaces it immediately.
//
// An original that was restored from an old backup can lack targets that are still needed. If a
// restore is suspected, hub-only targets therefore keep serving for 24 hours before they are
// drained. until is the end of that period, or zero.
func DesiredTargets(p Pair) (targets []v1alpha1.Target, until time.Time) {
	uids, names := map[string]bool{}, map[string]bool{}
	if p.Local != nil {
		for i := range p.Local.Spec.Targets {
			t := *p.Local.Spec.Targets[i].DeepCopy()
			if p.Local.IsDraining(i) {
				t.State = v1alpha1.TargetDraining
			}
			uids[t.UID], names[t.Name] = true, true
			targets = append(targets, t)
		}
	}
	if p.Hub == nil {
		return targets, until
	}
	current := p.localIsCurrent()
	period := retention.Evaluate(p.Hub.Annotations[v1alpha1.AnnotationRetainUntil], p.Now)
	for i := range p.Hub.Spec.Targets {
		t := *p.Hub.Spec.Targets[i].DeepCopy()
		if uids[t.UID] || names[t.Name] || len(targets) == targetstate.MaxTargets {
			continue
		}
		switch {
		case t.State == v1alpha1.TargetDraining:
			if drained(p.Hub, t.UID) {
				continue
			}
		case !current && !period.Expired:
			until = period.Until
		default:
			t.State = v1alpha1.TargetDraining
		}
		targets = append(targets, t)
	}
	slices.SortFunc(targets, func(a, b v1alpha1.Target) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.UID, b.UID)) })
	return targets, until
}

// CanDeleteHub reports whether the hub's copy of a TargetGroup can be deleted because the original
// is gone and no targets remain.
func (p *Pair) CanDeleteHub(targets []v1alpha1.Target) bool {
	return p.Local == nil && p.Hub != nil && p.Hub.DeletionTimestamp == nil && len(targets) == 0
}
