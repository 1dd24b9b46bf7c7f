package targetsync

import (
	"context"
	"fmt"
	"slices"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/internal/kube"
	"fairlead.dev/fairlead/internal/kube/conditions"
	"fairlead.dev/fairlead/internal/model/capi/machines"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/proxystate"
	"fairlead.dev/fairlead/internal/model/targetstate"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// maxTargets is the maximum length of status.targets.
const maxTargets = 1000

// updateStatus writes the targets and the TargetsSynced condition to the LoadBalancer's status. The
// target list is left unchanged while reconciliation is paused.
func (r *Reconciler) updateStatus(ctx context.Context, v *snapshot, plan *machines.Plan) error {
	l := v.LoadBalancer
	next := l.DeepCopy()
	if v.Shared.FrozenReason == "" {
		setTargetStatus(&next.Status, &l.Status, plan, metav1.NewTime(r.Now()))
		r.reportBlockedDrains(v, plan, l.Status.Targets, next.Status.Targets)
	}
	c := metav1.Condition{Type: clusterv1.ConditionTargetsSynced, Status: metav1.ConditionTrue, Reason: clusterv1.ReasonAsExpected, ObservedGeneration: l.Generation}
	if v.problem != nil {
		c.Status, c.Reason, c.Message = metav1.ConditionFalse, v.problem.Reason, diagnostic.Sentence(v.problem.Message)
	}
	conditions.Put(&next.Status.Conditions, c)
	if _, err := kube.PatchStatusWithLock(ctx, r.Client, l, next); err != nil {
		return fmt.Errorf("LoadBalancer %s/%s: %w", l.Namespace, l.Name, err)
	}
	return nil
}

// reportBlockedDrains records an event on each Machine or Node whose drain waits for an unreachable
// proxy, unless the LoadBalancer's status has said so before.
func (r *Reconciler) reportBlockedDrains(v *snapshot, plan *machines.Plan, before, after []clusterv1.TargetStatus) {
	if r.TargetEvents == nil {
		return
	}
	for i := range plan.Targets {
		m := &plan.Targets[i]
		object := v.objects[m.Machine.UID]
		if object == nil || m.Reason != targetstate.ReasonDraining || len(proxystate.UnreachableNames(m.Observed.Observation.PendingProxies)) == 0 {
			continue
		}
		hasMessage := func(t clusterv1.TargetStatus) bool {
			return t.Name == m.Machine.Name && t.Message == diagnostic.Sentence(m.Message)
		}
		if slices.ContainsFunc(after, hasMessage) && !slices.ContainsFunc(before, hasMessage) {
			r.TargetEvents.Event(object, "Warning", m.Reason, diagnostic.Sentence("LoadBalancer "+v.LoadBalancer.Name+": "+m.Message))
		}
	}
}

// setTargetStatus fills in s.Targets from plan. before is the previous status; a target whose state
// has not changed keeps its timestamp.
func setTargetStatus(s, before *clusterv1.LoadBalancerStatus, plan *machines.Plan, now metav1.Time) {
	old := map[string]clusterv1.TargetStatus{}
	for _, t := range before.Targets {
		old[t.Name] = t
	}
	s.Targets, s.ActiveTargets = nil, nil
	active, all := 0, 0
	for i := range plan.Targets {
		m := &plan.Targets[i]
		if m.Detached {
			continue
		}
		all++
		if m.State == targetstate.Active {
			active++
		}
		if len(s.Targets) == maxTargets {
			continue
		}
		t := clusterv1.TargetStatus{Name: m.Machine.Name, Address: m.Address, State: string(m.State), Reason: m.Reason, Message: diagnostic.Sentence(m.Message), Since: &now}
		if was, ok := old[t.Name]; ok && was.State == t.State && was.Since != nil {
			t.Since = was.Since
		}
		s.Targets = append(s.Targets, t)
		if m.State == targetstate.Active {
			s.ActiveTargets = append(s.ActiveTargets, m.Machine.Name)
		}
	}
	s.TargetSummary = fmt.Sprintf("%d/%d", active, all)
}
