package machine

import (
	"slices"
	"strings"

	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/targetstate"
)

// ObserverName identifies the hub in target status messages.
const ObserverName = "the hub"

// States of targets in a TargetGroup's status.
const (
	stateUnhealthy = "unhealthy"
	stateDrained   = "drained"
)

// statusIsCurrent reports whether a TargetGroup's status reflects its current generation.
func statusIsCurrent(g *v1alpha1.TargetGroup) bool {
	return conditions.Current(g.Status.Conditions, v1alpha1.ConditionAccepted, g.Generation) != nil
}

// targetStatus returns a target's status entry. It returns nil for active targets, which are not
// listed.
func targetStatus(g *v1alpha1.TargetGroup, uid string) *v1alpha1.TargetStatus {
	i := slices.IndexFunc(g.Status.Targets, func(m v1alpha1.TargetStatus) bool { return m.UID == uid })
	if i < 0 {
		return nil
	}
	return &g.Status.Targets[i]
}

// drained reports whether all of the hub's proxies have confirmed that a target is drained.
func drained(g *v1alpha1.TargetGroup, uid string) bool {
	m := targetStatus(g, uid)
	return statusIsCurrent(g) && m != nil && m.State == stateDrained
}

// Observe returns the health or drain progress that the hub reports for a target. local is the
// TargetGroup in the management cluster, and hub is its copy in the hub, or nil. If unverified is
// not empty, it is given as the reason to keep waiting even if the hub reports a completed drain.
//
// since is the generation of local in which the target last changed. Older copies are ignored,
// because they could show a serving target as drained.
func Observe(local *v1alpha1.TargetGroup, index int, hub *v1alpha1.TargetGroup, since int64, unverified string) targetstate.TargetObservation {
	s := targetstate.TargetObservation{Observer: ObserverName}
	t := &local.Spec.Targets[index]
	if hub == nil {
		s.WaitReason = "the target has not been synced to the hub yet"
		return s
	}
	i := slices.IndexFunc(hub.Spec.Targets, func(h v1alpha1.Target) bool { return h.UID == t.UID && slices.Equal(h.Addresses, t.Addresses) })
	if p := (Pair{Local: local, Hub: hub}); i < 0 || hub.IsDraining(i) != local.IsDraining(index) || !p.hubHasGeneration(since) {
		s.WaitReason = "the latest change to the target has not been synced to the hub yet"
		return s
	}
	if !statusIsCurrent(hub) {
		s.WaitReason = "the hub's manager has not reconciled the target yet"
		return s
	}
	m := targetStatus(hub, t.UID)
	if local.IsDraining(index) {
		switch {
		case m == nil || m.State != stateDrained:
			if m != nil && m.Message != "" {
				s.WaitReason = toClause(m.Message)
			} else {
				s.WaitReason = "the proxies have not finished draining the target"
			}
		case unverified != "":
			s.WaitReason = unverified
		default:
			s.Drained = true
		}
		return s
	}
	s.Live = 1
	switch {
	case m == nil:
		s.Healthy = 1
	case m.State == stateUnhealthy:
		s.Unhealthy, s.UnhealthyReason = 1, toClause(m.Message)
	}
	return s
}

// toClause lowercases the first letter of a sentence and removes its final period.
func toClause(message string) string {
	message = strings.TrimSuffix(message, ".")
	return strings.ToLower(message[:min(len(message), 1)]) + message[min(len(message), 1):]
}
