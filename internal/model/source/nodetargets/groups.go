package nodetargets

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	clusterv1 "fairlead.dev/fairlead/api/cluster/v1beta1"
	"fairlead.dev/fairlead/api/fairlead/v1alpha1"
	"fairlead.dev/fairlead/internal/model/source/clusterid"
)

const (
	// groupSize is the maximum number of targets in a TargetGroup.
	groupSize = 100
	// DefaultHealthPort and HealthPath locate kube-proxy's health endpoint.
	DefaultHealthPort = 10256
	HealthPath        = "/healthz"
)

// GroupName returns the name of a cluster's Node TargetGroup with the given index.
func GroupName(cluster clusterid.ID, index int) string {
	return fmt.Sprintf("%s-%d", cluster.Qualify(v1alpha1.TargetsNodes), index)
}

// Index returns the number in a TargetGroup name that GroupName produced for the cluster. It returns false for
// any other name.
func Index(cluster clusterid.ID, name string) (int, bool) {
	i, err := strconv.Atoi(name[strings.LastIndex(name, "-")+1:])
	return i, err == nil && GroupName(cluster, i) == name
}

// Labels returns the labels of a cluster's Node TargetGroups, which are also the selector for them.
func Labels(cluster clusterid.ID) map[string]string {
	return map[string]string{v1alpha1.LabelTargets: cluster.Qualify(v1alpha1.TargetsNodes)}
}

// AssignGroups distributes targets over TargetGroups, keyed by index. Existing targets stay in
// their group, and new ones fill the lowest groups first. Empty groups are omitted, except group 0,
// so that selectors always match a group. Targets are sorted by name.
func AssignGroups(have map[int][]v1alpha1.Target, targets []v1alpha1.Target, check *clusterv1.HealthCheck) map[int]v1alpha1.TargetGroupSpec {
	at := map[string]int{}
	for _, index := range slices.Sorted(maps.Keys(have)) {
		for _, t := range have[index] {
			if _, twice := at[t.Name]; !twice {
				at[t.Name] = index
			}
		}
	}
	placed := map[int][]v1alpha1.Target{0: nil}
	var fresh []v1alpha1.Target
	for _, t := range targets {
		if index, ok := at[t.Name]; ok && len(placed[index]) < groupSize {
			placed[index] = append(placed[index], t)
		} else {
			fresh = append(fresh, t)
		}
	}
	slices.SortFunc(fresh, byName)
	index := 0
	for _, t := range fresh {
		for len(placed[index]) >= groupSize {
			index++
		}
		placed[index] = append(placed[index], t)
	}
	out := map[int]v1alpha1.TargetGroupSpec{}
	for index, targets := range placed {
		slices.SortFunc(targets, byName)
		out[index] = v1alpha1.TargetGroupSpec{
			HealthCheck: check.DeepCopy(),
			Targets:     targets,
		}
	}
	return out
}

func byName(a, b v1alpha1.Target) int { return cmp.Compare(a.Name, b.Name) }
