package podtargets

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/agent/syncer"
	"fairlead.dev/fairlead/internal/model/diagnostic"
	"fairlead.dev/fairlead/internal/model/source/hubname"
	"fairlead.dev/fairlead/internal/model/source/nodetargets"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// tunnelCheckInterval is longer than the default, because each check through a tunnel costs several times as much.
const tunnelCheckInterval = 10 * time.Second

// GroupOwner returns the Service that owns g, if g is a TargetGroup of Pods.
func GroupOwner(g metav1.Object) (types.NamespacedName, bool) {
	origin := v1alpha1.OriginOf(g)
	return origin.Key(), origin.Kind == v1alpha1.OriginService && g.GetLabels()[v1alpha1.LabelPods] != ""
}

// InSet returns the TargetGroups named "<set>-0", "<set>-1" and so on, keyed by the numeric
// suffix.
func InSet(groups []v1alpha1.TargetGroup, set string) map[int]*v1alpha1.TargetGroup {
	out := map[int]*v1alpha1.TargetGroup{}
	for i := range groups {
		g := &groups[i]
		if index, err := strconv.Atoi(strings.TrimPrefix(g.Name, set+"-")); err == nil && g.Labels[v1alpha1.LabelPods] == set {
			out[index] = g
		}
	}
	return out
}

// Groups returns the desired Pod TargetGroups, and how long to wait for the cache to show
// earlier writes. Pods never move between TargetGroups, so a change to one Pod updates only one
// TargetGroup.
//
// With a tunnel, Groups first stores an alias for each target. The problem gives the cause and fix if that fails.
// It is not an error, which would hold back changes that restrict access.
func Groups(
	ctx context.Context, env *syncer.Env, w *syncer.Writer, set syncer.TargetSet, have map[int]*v1alpha1.TargetGroup,
) (changes []syncer.Change, wait time.Duration, problem *diagnostic.Problem) {
	check := &clusterv1.HealthCheck{Type: clusterv1.HealthCheckTCP}
	if env.Tunneled() {
		if set.FromHub {
			return nil, 0, nil
		}
		var err error
		set.Targets, problem, err = env.Aliases.Publish(ctx, set)
		if err != nil {
			return nil, syncer.ErrorRetry, diagnostic.Problemf(clusterv1.ReasonPending,
				"the agent cannot update the tunnel's targets; if this lasts, repeat the join with --tunnel (%v)", err)
		}
		check.Interval = &metav1.Duration{Duration: tunnelCheckInterval}
	}
	changes, wait = groupChanges(w, set.Origin, set.Name, set.Targets, check, have)
	return changes, wait, problem
}

// RejectionRemedy returns the advice for Pods that the hub has rejected. The hub's message follows it.
func RejectionRemedy(g *v1alpha1.TargetGroup) string {
	if len(g.Spec.Targets) > 0 && g.Spec.Targets[0].TunneledAddress != "" {
		return "fix the cause"
	}
	return "set the annotation " + v1alpha1.AnnotationTargetType + " to NodePort, or fix the cause"
}

// groupChanges returns the writes that make the TargetGroups of one set hold exactly pods. have holds the existing
// groups by index. wait is positive while the cache lacks an earlier write, so the changes may be outdated.
func groupChanges(
	w *syncer.Writer, origin, set string, pods []v1alpha1.Target, check *clusterv1.HealthCheck, have map[int]*v1alpha1.TargetGroup,
) (changes []syncer.Change, wait time.Duration) {
	name := func(index int) string { return hubname.PodGroup(set, index) }
	placed := map[int][]v1alpha1.Target{}
	for index, g := range have {
		placed[index] = g.Spec.Targets
	}
	specs := nodetargets.AssignGroups(placed, pods, check)
	for _, index := range slices.Sorted(maps.Keys(specs)) {
		groupLabels := map[string]string{v1alpha1.LabelPods: set}
		annotations := map[string]string{v1alpha1.AnnotationOrigin: origin}
		g := syncer.TargetGroup(name(index), groupLabels, annotations, specs[index])
		changes = append(changes, syncer.Change{Desired: g, Current: have[index], Frequent: len(have) > 0})
	}
	for index, g := range have {
		if _, needed := specs[index]; !needed {
			changes = append(changes, syncer.Change{Current: g, Frequent: true})
		}
		_, pending := syncer.Pending(w, g.Name, g)
		wait = max(wait, pending, w.PendingDeletion(g))
	}
	// The agent may have just created a TargetGroup that is not cached yet, so wait for that write
	// too. Its name would end in the lowest unused index.
	free := 0
	for have[free] != nil {
		free++
	}
	_, pending := syncer.Pending(w, name(free), have[free])
	return changes, max(wait, pending)
}
